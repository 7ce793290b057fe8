"""Job queues keep working through repeated failovers of a plain port, and the server loses no job."""

import contextlib
import threading
from functools import partial

import dramatiq
import pytest
import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from dramatiq.brokers.redis import RedisBroker
from kombu.transport.redis import Transport
from packages import jobs
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, SimpleWorker
from rq.timeouts import TimerDeathPenalty
from support.waiting import wait_until

JOBS = 300
FAILOVERS = 3

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("server", ["plain port"], indirect=True)]


@pytest.fixture
def client(url):
    """A client that retries after a lost connection. redis-py does so by default, except with `from_url`."""
    retry = Retry(ConstantBackoff(0.05), 100)
    with redis.Redis.from_url(url, retry=retry, decode_responses=True) as client:
        yield client


@pytest.fixture
def processed():
    jobs.processed.clear()
    return jobs.processed


def produce(send):
    """Send all jobs, retrying after a lost connection. A retried job may run twice."""
    for number in range(JOBS):
        while True:
            try:
                send(number)
            except redis.ConnectionError, dramatiq.errors.BrokerConnectionError:
                continue
            break


def has_done(processed, count):
    return len(set(processed)) > count


def kill_primaries(server, processed, send):
    """Kill the primary repeatedly while jobs are being sent and processed."""
    producer = threading.Thread(target=produce, args=(send,), daemon=True)
    producer.start()
    for failover in range(FAILOVERS):
        threshold = failover * JOBS // FAILOVERS
        wait_until(partial(has_done, processed, threshold), "enough jobs to finish before the next kill")
        server.kill_primary()
    producer.join()


def test_celery_loses_at_most_one_in_flight_job_per_failover(server, url, client, processed, monkeypatch):
    # redis-py reloads a missing script only once. A failover between its SCRIPT LOAD and its EVALSHA
    # would stop the worker for good, so the worker reconnects after that error too.
    errors = (*Transport.connection_errors, redis.exceptions.NoScriptError)
    monkeypatch.setattr(Transport, "connection_errors", errors)
    app = Celery("shop", broker=url)
    app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, task_ignore_result=True)
    task = app.task(shared=False)(jobs.record)
    with start_worker(app, perform_ping_check=False, pool="threads", concurrency=2, shutdown_timeout=30):
        kill_primaries(server, processed, task.delay)
        # Celery pops a job and then records it on the server as unacknowledged. If the connection is lost
        # between the two steps, Celery drops the job.
        wait_until(
            lambda: len(set(processed)) >= JOBS - FAILOVERS and not client.llen("celery"),
            "the jobs to finish",
        )
    app.close()


def test_dramatiq_loses_no_job_during_failovers(server, url, client, processed):
    broker = RedisBroker(url=url)
    task = dramatiq.actor(broker=broker)(jobs.record)
    worker = dramatiq.Worker(broker, worker_timeout=100, worker_threads=2)
    worker.start()

    def count_unacknowledged():
        """Count jobs that were delivered to this worker but never received. Another worker will run them."""
        return sum(client.scard(key) for key in client.scan_iter("dramatiq:__acks__*"))

    kill_primaries(server, processed, task.send)
    wait_until(lambda: len(set(processed)) + count_unacknowledged() >= JOBS, "the jobs to finish")
    worker.stop()
    broker.close()


def test_rq_loses_no_job_during_failovers_if_its_worker_is_restarted(server, url, client, processed):
    class Worker(SimpleWorker):
        death_penalty_class = TimerDeathPenalty  # the signal-based class needs the main thread

        def subscribe(self):
            """Skip the worker command subscription, as in test_rq.py."""

        def _install_signal_handlers(self):
            """Do nothing: signal handlers can only be installed in the main thread."""

    stop = threading.Event()

    def work():
        while not stop.is_set():
            with contextlib.suppress(redis.RedisError), redis.Redis.from_url(url) as connection:
                Worker(["default"], connection=connection).work(burst=True, logging_level="CRITICAL")

    def abandoned_jobs():
        """Return the jobs in progress when a worker lost its connection. RQ recovers them after a few
        minutes. If the lost reply was for the start of a job, RQ marks the job as failed without running it.
        """
        fetched = client.lrange("rq:queue:default:intermediate", 0, -1)
        started = client.zrange("rq:wip:default", 0, -1)
        failed = client.zrange("rq:failed:default", 0, -1)
        return {int(name.split(":")[0]) for name in fetched + started + failed}

    worker = threading.Thread(target=work, daemon=True)
    worker.start()
    try:
        with redis.Redis.from_url(url) as connection:
            queue = Queue(connection=connection)
            kill_primaries(
                server, processed, lambda number: queue.enqueue(jobs.record, number, job_id=str(number))
            )
        wait_until(lambda: len({*processed} | abandoned_jobs()) == JOBS, "the jobs to finish")
    finally:
        stop.set()
    worker.join()
