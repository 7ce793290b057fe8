"""Huey: immediate and scheduled tasks, priority queues and locks."""

import datetime

import pytest
from huey import PriorityRedisExpireHuey, RedisExpireHuey, RedisHuey
from huey.exceptions import TaskLockedException


@pytest.mark.extended
@pytest.mark.parametrize("kind", [RedisHuey, RedisExpireHuey, PriorityRedisExpireHuey])
def test_immediate_and_scheduled_tasks_run(url, kind):
    huey = kind("shop", url=url)

    @huey.task()
    def add(first, second):
        return first + second

    now = add(1, 2)
    later = add.schedule((3, 4), eta=datetime.datetime.now() + datetime.timedelta(seconds=60))
    assert huey.execute(huey.dequeue()) == 3
    assert now.get() == 3

    huey.execute(huey.dequeue())  # not due yet, so it is moved to the schedule
    assert huey.scheduled_count() == 1
    due = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) + datetime.timedelta(seconds=61)
    (task,) = huey.read_schedule(due)
    assert huey.execute(task, due) == 7
    assert later.get() == 7


def test_task_lock_is_exclusive(url):
    huey = RedisHuey("shop", url=url)
    with huey.lock_task("nightly"), pytest.raises(TaskLockedException), huey.lock_task("nightly"):
        pass
