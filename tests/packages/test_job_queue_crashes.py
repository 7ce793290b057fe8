"""Job queues finish their jobs at a Redis port, although a crash disconnects their subscribers."""

import asyncio
from contextlib import closing, contextmanager
from typing import Any

import bullmq
import pytest
from packages.programs import queues
from packages.programs.runner import Runs
from proxy.clusters import HOST, proxied_cluster
from support.waiting import WAIT_TIMEOUT_S


@contextmanager
def bullmq_worker(url):
    async def start():
        return bullmq.Queue("sums", {"connection": url}), bullmq.Worker("sums", process, {"connection": url})

    async def process(job, _token):
        done.put_nowait(job.data)

    async def step(number):
        await queue.add("job", number, {})
        assert await done.get() == number

    with asyncio.Runner() as runner:
        done = asyncio.Queue[Any]()
        queue, worker = runner.run(start())
        yield lambda number: runner.run(asyncio.wait_for(step(number), WAIT_TIMEOUT_S))
        runner.run(worker.close())
        runner.run(queue.close())


WORKERS = {"Celery": queues.celery_worker, "RQ": queues.rq_worker, "BullMQ": bullmq_worker}


@pytest.mark.extended
def test_workers_finish_every_job_while_primaries_crash():
    with proxied_cluster(nodes=2, replicas=1, settings={"consistency": "acknowledged"}) as cluster:
        url = f"redis://{HOST}:{cluster.open_port('--redis-port')}?socket_timeout=120"
        with closing(Runs()) as runs:
            for name, worker in WORKERS.items():
                runs.start(name, worker(url))
            for number in range(3):
                runs.require_progress(f"the time before crash {number}")
                cluster.kill(cluster.plain_primary())
            runs.require_progress("the last crash")
    for name in WORKERS:
        runs.check(name)
