"""Job queues lose no jobs while a cache evicts constantly, on the same server or on a separate one."""

import asyncio
import itertools
import threading

import pytest
import redis
from bullmq import Queue, Worker
from celery import Celery
from celery.contrib.testing.worker import start_worker
from packages import jobs
from support.command_line import CommandLine
from support.ports import free_port
from support.tiers import RUN_ALL
from support.waiting import wait_until

from pycluster.supervisor.testing.local_server import LocalServer

pytestmark = pytest.mark.extended

JOBS = 300 if RUN_ALL else 100
VALUE = b"v" * 10_000


@pytest.fixture
def ports(tmp_path):
    """Two plain ports of one cluster: one for the job queue and one for the cache."""
    command_line = CommandLine(tmp_path / "data")
    queue, cache = free_port(), free_port()
    port_options = (
        "--plain-port",
        str(queue),
        "--plain-port",
        f"{cache},maxmemory=24mb,maxmemory-policy=allkeys-lru",
    )
    command_line.succeed(
        "up", "-d", "--nodes", "1", "--replicas", "0", "--port", str(free_port()), *port_options
    )
    yield queue, cache
    command_line.run("down")


class EvictionPressure:
    """A context manager that keeps writing to a cache, to force continuous eviction."""

    def __init__(self, port):
        self._client = redis.Redis(port=port)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write)
        self.errors = []

    def _write(self):
        pages = itertools.count()
        # Without a pause, this thread would hold the GIL that the job queue needs.
        while not self._stop.wait(0.02):
            with self._client.pipeline(transaction=False) as pipeline:
                for number in itertools.islice(pages, 100):
                    pipeline.set(f"page:{number}", VALUE)
                self.errors += [
                    reply for reply in pipeline.execute(raise_on_error=False) if reply is not True
                ]

    def __enter__(self):
        self._thread.start()
        wait_until(lambda: self.evicted > 1_000, "1,000 evictions")
        return self

    def __exit__(self, *exc_info):
        self._stop.set()
        self._thread.join()
        self._client.close()

    @property
    def evicted(self):
        return self._client.info("stats")["evicted_keys"]


def test_celery_loses_no_job_while_another_plain_port_evicts(ports):
    queue, cache = ports
    jobs.processed.clear()
    with Celery("shop", broker=f"redis://localhost:{queue}/0") as app, EvictionPressure(cache) as pressure:
        app.conf.update(task_ignore_result=True)
        task = app.task(shared=False)(jobs.record)
        # Enqueue all jobs before the worker starts.
        for number in range(JOBS):
            task.delay(number)
        before = pressure.evicted
        wait_until(lambda: pressure.evicted > before + 5_000, "5,000 more evictions")
        with start_worker(app, perform_ping_check=False, pool="threads", concurrency=2, shutdown_timeout=30):
            wait_until(lambda: len(jobs.processed) == JOBS, "the jobs to finish")
    assert sorted(jobs.processed) == list(range(JOBS))
    assert pressure.errors == []


def test_bullmq_loses_no_job_if_its_keys_are_protected_from_eviction():
    async def work(url, pressure):
        done, finished = [], asyncio.Event()

        async def process(job, _token):
            done.append(job.data["number"])
            if len(done) == JOBS:
                finished.set()

        queue = Queue("sums", {"connection": url})
        for number in range(JOBS):
            await queue.add("add", {"number": number}, {})
        before = pressure.evicted
        await asyncio.to_thread(wait_until, lambda: pressure.evicted > before + 5_000, "5,000 more evictions")
        worker = Worker("sums", process, {"connection": url})
        await finished.wait()
        await worker.close()
        await queue.close()
        assert sorted(done) == list(range(JOBS))

    settings = {"maxmemory": "24mb", "maxmemory-policy": "allkeys-lru", "eviction-protect": "bull:*"}
    with LocalServer(settings=settings) as server, EvictionPressure(server.address[1]) as pressure:
        asyncio.run(asyncio.wait_for(work(server.url, pressure), 60))
    assert pressure.errors == []
