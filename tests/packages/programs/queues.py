"""Workloads of job queues. Each round enqueues a batch, and waits until a worker has run all of it."""

import asyncio
import operator
import sys
from contextlib import closing, contextmanager

import dramatiq
import redis
import rq
from celery import Celery
from celery.contrib.testing.worker import start_worker
from channels_redis.core import RedisChannelLayer
from dramatiq.brokers.redis import RedisBroker
from huey import RedisHuey
from support.processes import running
from support.waiting import WAIT_TIMEOUT_S, wait_until

BATCH = 3


class Jobs:
    """Checks that every job runs exactly once, or with `may_repeat` at least once."""

    def __init__(self, *, may_repeat=False):
        self._done = list[int]()
        self._may_repeat = may_repeat

        def record(number):
            self._done.append(number)

        self.function = record

    def step_with(self, enqueue):
        def step(number):
            for job in range((number - 1) * BATCH, number * BATCH):
                enqueue(job)
            wait_until(lambda: len(set(self._done)) >= number * BATCH, "the jobs to finish")
            assert sorted(set(self._done) if self._may_repeat else self._done) == [*range(number * BATCH)]

        return step


@contextmanager
def celery_worker(url):
    # A crash disconnects the worker's control channel, and Celery then requeues its unacknowledged tasks.
    jobs = Jobs(may_repeat=True)
    with Celery("shop", broker=url.partition("?")[0]) as app:
        task = app.task(shared=False)(jobs.function)
        with start_worker(app, perform_ping_check=False, pool="threads", shutdown_timeout=WAIT_TIMEOUT_S):
            yield jobs.step_with(task.delay)


@contextmanager
def dramatiq_worker(url):
    jobs = Jobs()
    with closing(RedisBroker(url=url)) as broker:
        actor = dramatiq.actor(broker=broker)(jobs.function)
        worker = dramatiq.Worker(broker)
        worker.start()
        try:
            yield jobs.step_with(actor.send)
        finally:
            worker.stop()


@contextmanager
def huey_worker(url):
    huey = RedisHuey("shop", url=url)
    add = huey.task()(lambda first, second: first + second)

    def step(number):
        results = [add(number, job) for job in range(BATCH)]
        for _ in results:
            huey.execute(huey.dequeue())
        assert [each.get() for each in results] == [number + job for job in range(BATCH)]
        assert huey.pending_count() == 0

    yield step


@contextmanager
def rq_worker(url):
    command = [sys.executable, "-m", "rq.cli", "worker", "--quiet", "--url", url]
    with redis.Redis.from_url(url) as connection, running(command) as worker:
        queue = rq.Queue(connection=connection)

        def step(number):
            job = queue.enqueue(operator.neg, number)
            wait_until(lambda: job.is_finished or worker.poll() is not None, "the job to finish")
            assert (worker.poll(), [each.return_value for each in job.results()]) == (None, [-number])

        yield step


@contextmanager
def channel_layer(url):
    layer = RedisChannelLayer(hosts=[url])

    async def step(number):
        await layer.group_add("all", channel)
        await layer.send(channel, {"to": "one", "round": number})
        assert await layer.receive(channel) == {"to": "one", "round": number}
        await layer.group_send("all", {"to": "all", "round": number})
        assert await layer.receive(channel) == {"to": "all", "round": number}

    with asyncio.Runner() as runner:
        channel = runner.run(layer.new_channel())
        yield lambda number: runner.run(asyncio.wait_for(step(number), WAIT_TIMEOUT_S))
        runner.run(layer.close_pools())
