"""The workers of job queues drain a Redis port that their producers have filled, and lose no job."""

import asyncio
import itertools
import os
from collections import Counter
from contextlib import closing, suppress
from datetime import timedelta

import bullmq
import dramatiq
import pytest
import redis
import rq
from celery import Celery
from celery.contrib.testing.worker import start_worker
from dramatiq.brokers.redis import RedisBroker
from kombu.exceptions import OperationalError
from packages import jobs
from packages.test_rq import work as run_rq_worker
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

PAYLOAD = os.urandom(50_000).hex()
JOBS_MAX = 1_000
REFUSAL = "reserved for the workers"


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=1, replicas=0, maxmemory="12mb", redis_port=0, settings={"save": ""}) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    jobs.processed.clear()
    with redis.Redis.from_url(cluster.redis_url) as client:
        client.flushall()
        yield client


def fill(enqueue):
    """Enqueue numbered jobs until the port refuses one, and return the numbers of the others."""
    accepted = []

    def enqueue_all():
        for number in range(JOBS_MAX):
            enqueue(number)
            accepted.append(number)

    with pytest.raises((redis.ResponseError, OperationalError), match=REFUSAL):
        enqueue_all()
    assert len(accepted) > 20
    return accepted


def test_popped_job_is_recorded_although_producers_and_other_writers_keep_the_port_full(client):
    keys = itertools.count()

    def refill():
        with suppress(redis.OutOfMemoryError):
            for _ in range(JOBS_MAX):
                client.lpush("celery", PAYLOAD)
        with suppress(redis.OutOfMemoryError):
            for key in itertools.islice(keys, JOBS_MAX):
                client.set(key, PAYLOAD[:10_000])

    fill(lambda _: client.lpush("celery", PAYLOAD))
    for tag in range(10):
        _, job = client.brpop("celery", 1)
        refill()
        assert client.pipeline().zadd("unacked_index", {tag: 1}).hset("unacked", tag, job).execute() == [1, 1]
        client.pipeline().zrem("unacked_index", tag).hdel("unacked", tag).execute()


def test_follow_up_jobs_are_refused_after_new_jobs_and_before_other_writes(client):
    follow_up = f'{{"body": "{PAYLOAD[:5_000]}", "headers": {{"parent_id": "1"}}}}'
    fill(lambda _: client.lpush("celery", PAYLOAD[:20_000]))
    fill(lambda _: client.lpush("celery", follow_up))
    assert client.set("result", PAYLOAD)


def test_port_that_evicts_keeps_accepting_jobs(client):
    client.config_set("maxmemory-policy", "allkeys-lru")
    try:
        for number in range(200):
            client.lpush(f"queue:{number}", PAYLOAD)
    finally:
        client.config_set("maxmemory-policy", "noeviction")
    assert client.dbsize() < 200


def test_status_reports_a_port_that_refuses_new_jobs(cluster, client):
    fill(lambda _: client.lpush("celery", PAYLOAD[:20_000]))
    assert any("refuses new jobs from 94 %" in node.memory_warning for node in cluster.status().nodes)


@pytest.mark.extended
def test_celery_drains_a_full_port_and_retries_a_task(cluster, client):
    with Celery("shop", broker=cluster.redis_url, backend=cluster.redis_url) as app:

        @app.task(shared=False, bind=True)
        def task(self, number, payload):
            if number == 0 and not self.request.retries:
                raise self.retry(countdown=0)
            jobs.record(number)

        accepted = fill(lambda number: task.delay(number, PAYLOAD))
        with start_worker(app, perform_ping_check=False, pool="threads", shutdown_timeout=WAIT_TIMEOUT_S):
            wait_until(lambda: len(jobs.processed) >= len(accepted), "the jobs to finish")
    assert sorted(jobs.processed) == accepted


@pytest.mark.extended
def test_dramatiq_drains_a_full_port_and_retries_a_message(cluster, client):
    attempts = Counter[int]()

    def task(number, payload):
        attempts[number] += 1
        if number == 0 and attempts[number] == 1:
            raise ValueError("once more")
        jobs.record(number)

    with closing(RedisBroker(url=cluster.redis_url)) as broker:
        actor = dramatiq.actor(broker=broker, min_backoff=1)(task)
        accepted = fill(lambda number: actor.send(number, PAYLOAD))
        worker = dramatiq.Worker(broker, worker_timeout=100, worker_threads=1)
        worker.start()
        try:
            wait_until(lambda: len(jobs.processed) >= len(accepted), "the jobs to finish")
        finally:
            worker.stop()
    assert sorted(jobs.processed) == accepted


@pytest.mark.extended
def test_rq_drains_a_full_port_and_retries_a_job(client):
    queue = rq.Queue(connection=client)
    failing = queue.enqueue(jobs.fail, retry=rq.Retry(max=1), meta={"payload": PAYLOAD})
    accepted = fill(lambda number: queue.enqueue(jobs.record, number, meta={"payload": PAYLOAD}))
    with pytest.raises(redis.ResponseError, match=REFUSAL):
        queue.enqueue_in(timedelta(hours=1), jobs.record, -1, meta={"payload": PAYLOAD})
    run_rq_worker(client)
    assert jobs.processed == accepted
    assert (queue.finished_job_registry.count, queue.failed_job_registry.get_job_ids()) == (
        len(accepted),
        [failing.id],
    )


@pytest.mark.extended
def test_bullmq_drains_a_full_port(cluster, client):
    async def drain():
        finished = asyncio.Event()

        async def process(job, _token):
            jobs.record(job.data["number"])
            if len(jobs.processed) == len(accepted):
                finished.set()

        worker = bullmq.Worker("sums", process, {"connection": cluster.redis_url})
        await asyncio.wait_for(finished.wait(), WAIT_TIMEOUT_S)
        await worker.close()

    with asyncio.Runner() as runner:
        queue = bullmq.Queue("sums", {"connection": cluster.redis_url})

        def add(number, **options):
            runner.run(queue.add("add", {"number": number, "payload": PAYLOAD}, options))

        accepted = fill(add)
        for options in ({"delay": 1}, {"priority": 1}):
            with pytest.raises(redis.ResponseError, match=REFUSAL):
                add(-1, **options)
        runner.run(drain())
        assert runner.run(queue.getJobCounts("completed")) == {"completed": len(accepted)}
        runner.run(queue.close())
    assert jobs.processed == accepted
