"""Dramatiq: results, groups, retries, delayed messages and a concurrency limiter."""

import dramatiq
import pytest
from dramatiq.brokers.redis import RedisBroker
from dramatiq.rate_limits import ConcurrentRateLimiter
from dramatiq.rate_limits.backends import RedisBackend as LimitBackend
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend


@pytest.fixture
def broker(url):
    broker = RedisBroker(url=url)
    broker.add_middleware(Results(backend=RedisBackend(url=url)))
    dramatiq.set_broker(broker)
    worker = dramatiq.Worker(broker, worker_timeout=100, worker_threads=2)
    worker.start()
    yield broker
    worker.stop()
    broker.close()


def test_dramatiq_runs_actors_groups_and_retries(broker):
    attempts = []

    @dramatiq.actor(store_results=True)
    def add(first, second):
        return first + second

    @dramatiq.actor(store_results=True, max_retries=3, min_backoff=1)
    def flaky():
        attempts.append(1)
        if len(attempts) < 2:
            raise ValueError("once more")
        return "done"

    assert add.send(1, 2).get_result(block=True, timeout=60_000) == 3
    assert list(
        dramatiq.group([add.message(number, 1) for number in range(5)]).run().get_results(block=True)
    ) == [
        1,
        2,
        3,
        4,
        5,
    ]
    assert add.send_with_options(args=(3, 4), delay=10).get_result(block=True, timeout=60_000) == 7
    assert flaky.send().get_result(block=True, timeout=60_000) == "done"
    broker.join(add.queue_name)


def test_concurrent_rate_limiter_admits_one_caller(url):
    limiter = ConcurrentRateLimiter(LimitBackend(url=url), "printer", limit=1)
    with limiter.acquire(raise_on_failure=False) as first, limiter.acquire(raise_on_failure=False) as second:
        assert (first, second) == (True, False)
