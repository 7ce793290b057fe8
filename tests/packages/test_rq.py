"""RQ: jobs, results, failures and scheduled jobs."""

import datetime

import pytest
import redis
from packages import jobs
from rq import Queue, Retry, SimpleWorker
from rq.job import JobStatus
from rq.scheduler import RQScheduler


@pytest.fixture
def connection(url):
    with redis.Redis.from_url(url) as connection:
        yield connection


class Worker(SimpleWorker):
    def subscribe(self):
        """Skip the worker command subscription. With redis-py 8.2, its thread often takes a minute to
        stop.
        """


def work(connection):
    Worker(["default"], connection=connection).work(burst=True, logging_level="WARNING")


def test_dependent_job_runs_after_its_dependency(connection):
    queue = Queue(connection=connection)
    first = queue.enqueue(jobs.add, 1, 2)
    second = queue.enqueue(jobs.add, 3, 4, depends_on=first)
    work(connection)
    assert (first.return_value(), second.return_value()) == (3, 7)


def test_failing_job_is_retried_and_moved_to_the_failed_registry(connection):
    job = Queue(connection=connection).enqueue(jobs.fail, retry=Retry(max=2))
    work(connection)
    assert job.get_status() == JobStatus.FAILED
    assert job.id in Queue(connection=connection).failed_job_registry


def test_scheduled_job_is_enqueued_when_due(connection):
    queue = Queue(connection=connection)
    job = queue.enqueue_in(datetime.timedelta(seconds=-1), jobs.add, 5, 6)
    scheduler = RQScheduler([queue], connection=connection)
    scheduler.acquire_locks()
    scheduler.enqueue_scheduled_jobs()
    work(connection)
    assert job.return_value() == 11
