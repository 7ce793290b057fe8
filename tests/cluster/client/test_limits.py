"""Rate limiters against real servers."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest
from support.waiting import attempts_until_timeout

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import (
    AsyncSlidingWindow,
    AsyncTokenBucket,
    RateLimitedError,
    SlidingWindow,
    TokenBucket,
)


def test_sliding_window_allows_its_limit_and_reports_retry_after(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        logins = SlidingWindow(cluster, "login", limit=3, period=60)
        permits = [logins.allow("ada") for _ in range(5)]
        assert [permit.allowed for permit in permits] == [True, True, True, False, False]
        assert [permit.remaining for permit in permits] == [2, 1, 0, 0, 0]
        assert 55 < permits[-1].retry_after_s <= 60
        assert logins.allow("grace", cost=3)
        assert not logins.allow("grace")
        with pytest.raises(
            RateLimitedError, match=rf"{describe_key('login:ada')} exceeded; try again in (5\d|60)"
        ):
            logins.require("ada")


def test_sliding_window_never_exceeds_its_limit(scripted: tuple[str, int]) -> None:
    period_s, limit = 0.1, 5
    with Cluster(*scripted) as cluster:
        window = SlidingWindow(cluster, "busy", limit=limit, period=period_s)
        allowed = []
        for _ in attempts_until_timeout("the permits of several periods"):
            before_s = time.monotonic()
            if window.allow():
                allowed.append((before_s, time.monotonic()))
            if len(allowed) == 6 * limit:
                break
        # Any six consecutive permits must span at least one period, or the limit was exceeded.
        for first, last in zip(allowed, allowed[limit:], strict=False):
            assert last[1] - first[0] >= period_s


def test_concurrent_threads_cannot_exceed_the_limit(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster, ThreadPoolExecutor(10) as pool:
        for limit in (
            SlidingWindow(cluster, "threads", limit=20, period=60),
            TokenBucket(cluster, "threads-bucket", rate=0.01, size=20),
        ):
            take: Any = limit.allow
            assert sum(map(bool, pool.map(lambda _, take=take: take("x"), range(100)))) == 20


def test_token_bucket_refills_at_its_rate(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        bucket = TokenBucket(cluster, "mail", rate=50, size=10)
        rng, started_s, taken = random.Random(1), time.monotonic(), 0
        while taken < 30:
            cost = rng.randrange(1, 4)
            if bucket.allow(cost=cost):
                taken += cost
        assert taken <= 10 + 50 * (time.monotonic() - started_s) + 1


def test_empty_token_bucket_reports_retry_after(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        bucket = TokenBucket(cluster, "slow", rate=0.1, size=10)
        assert bucket.allow(cost=10)
        permit = bucket.allow(cost=10)
        assert not permit
        assert 0 < permit.retry_after_s <= 100


def test_token_bucket_keeps_a_rate_that_does_not_divide_a_second(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        bucket = TokenBucket(cluster, "bytes", rate=700_000, size=700_000_000)
        assert bucket.allow(cost=700_000_000).remaining == 0
        assert 900 < bucket.allow(cost=700_000_000).retry_after_s <= 1_000.001


def test_limiter_keys_expire_once_they_have_no_effect(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        SlidingWindow(cluster, "gone", limit=3, period=100).allow("k")
        TokenBucket(cluster, "gone2", rate=0.01, size=5).allow("k", cost=2)
        assert 0 < cluster.pttl("limit:gone:k") <= 100_001
        assert 0 < cluster.pttl("limit:gone2:k") <= 200_001


def test_invalid_limiter_arguments_are_rejected(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        with pytest.raises(UsageError, match="limit of 3, got 4"):
            SlidingWindow(cluster, "a", limit=3, period=1).allow(cost=4)
        with pytest.raises(UsageError, match="limit must be a positive integer, got 0"):
            SlidingWindow(cluster, "a", limit=0, period=1)
        with pytest.raises(UsageError, match="period"):
            SlidingWindow(cluster, "a", limit=1, period=-1)
        with pytest.raises(UsageError, match="rate"):
            TokenBucket(cluster, "a", rate=0, size=1)


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_limiters_enforce_their_limits(scripted: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*scripted) as cluster:
            window = AsyncSlidingWindow(cluster, backend, limit=1, period=60)
            bucket = AsyncTokenBucket(cluster, backend + "bucket", rate=0.01, size=1)
            assert [bool(await window.allow()), bool(await window.allow())] == [True, False]
            assert await bucket.allow()
            with pytest.raises(RateLimitedError):
                await bucket.require()

    anyio.run(main, backend=backend)
