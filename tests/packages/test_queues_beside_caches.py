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
from support.waiting import wait_until

from pycluster.supervisor.testing.local_server import LocalServer

JOBS = 300
VALUE = b"v" * 10_000


@pytest.fixture
def ports(tmp_path):
    """Two plain ports of one cluster: one for the job queue and one for the cache."""
    line = CommandLine(tmp_path / "data")
    queue, cache = free_port(), free_port()
    places = (
        "--plain-port",
        str(queue),
        "--plain-port",
        f"{cache},maxmemory=24mb,maxmemory-policy=allkeys-lru",
    )
    line.succeed("up", "-d", "--nodes", "1", "--replicas", "0", "--port", str(free_port()), *places)
    yield queue, cache
    line.run("down")


class Overflow:
    """A context manager that keeps writing to a cache, to force continuous eviction."""

    def __init__(self, port):
        self._client = redis.Redis(port=port)
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._write)
        self.refused = []

    def _write(self):
        pages = itertools.count()
        while not self._is_over.is_set():
            with self._client.pipeline(transaction=False) as many:
                for number in itertools.islice(pages, 100):
                    many.set(f"page:{number}", VALUE)
                self.refused += [reply for reply in many.execute(raise_on_error=False) if reply is not True]

    def __enter__(self):
        self._thread.start()
        wait_until(lambda: self.evicted > 1_000, "1,000 evictions")
        return self

    def __exit__(self, *exc_info):
        self._is_over.set()
        self._thread.join()
        self._client.close()

    @property
    def evicted(self):
        return self._client.info("stats")["evicted_keys"]


def test_celery_loses_no_job_while_another_plain_port_evicts(ports):
    queue, cache = ports
    jobs.noted.clear()
    with Celery("shop", broker=f"redis://localhost:{queue}/0") as app, Overflow(cache) as overflow:
        app.conf.update(task_ignore_result=True)
        note = app.task(shared=False)(jobs.note)
        # Enqueue all jobs before the worker starts.
        for number in range(JOBS):
            note.delay(number)
        before = overflow.evicted
        wait_until(lambda: overflow.evicted > before + 5_000, "5,000 more evictions")
        with start_worker(app, perform_ping_check=False, pool="threads", concurrency=2, shutdown_timeout=30):
            wait_until(lambda: len(jobs.noted) == JOBS, "the jobs to finish")
    assert sorted(jobs.noted) == list(range(JOBS))
    assert overflow.refused == []


def test_bullmq_loses_no_job_if_its_keys_are_protected_from_eviction():
    async def work(url, overflow):
        done, is_over = [], asyncio.Event()

        async def process(job, _token):
            done.append(job.data["number"])
            if len(done) == JOBS:
                is_over.set()

        queue = Queue("sums", {"connection": url})
        for number in range(JOBS):
            await queue.add("add", {"number": number}, {})
        before = overflow.evicted
        await asyncio.to_thread(wait_until, lambda: overflow.evicted > before + 5_000, "5,000 more evictions")
        worker = Worker("sums", process, {"connection": url})
        await is_over.wait()
        await worker.close()
        await queue.close()
        assert sorted(done) == list(range(JOBS))

    settings = {"maxmemory": "24mb", "maxmemory-policy": "allkeys-lru", "eviction-protect": "bull:*"}
    with LocalServer(settings=settings) as server, Overflow(server.address[1]) as overflow:
        asyncio.run(asyncio.wait_for(work(server.url, overflow), 60))
    assert overflow.refused == []
