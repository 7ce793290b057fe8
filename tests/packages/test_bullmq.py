"""BullMQ for Python, whose scripts use cjson and cmsgpack."""

import asyncio

import pytest
from bullmq import Queue, Worker


@pytest.mark.extended
def test_bullmq_runs_immediate_delayed_retried_and_prioritized_jobs(url):
    async def work():
        results, done, attempts = {}, asyncio.Event(), []

        async def process(job, token):
            if job.name == "flaky":
                attempts.append(job.id)
                if len(attempts) < 2:
                    raise ValueError("once more")
            results[job.name] = job.data["number"] * 2
            if len(results) == 4:
                done.set()
            return results[job.name]

        queue = Queue("sums", {"connection": url})
        await queue.add("now", {"number": 1}, {})
        await queue.add("later", {"number": 2}, {"delay": 50})
        await queue.add("flaky", {"number": 3}, {"attempts": 3})
        await queue.add("urgent", {"number": 4}, {"priority": 1})
        worker = Worker("sums", process, {"connection": url})
        await done.wait()
        await worker.close()
        assert results == {"now": 2, "later": 4, "flaky": 6, "urgent": 8}
        await queue.obliterate(True)
        await queue.close()

    asyncio.run(asyncio.wait_for(work(), 30))
