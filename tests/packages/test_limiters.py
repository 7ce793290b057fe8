"""Rate limiting libraries: limits, pyrate-limiter and cashews."""

import asyncio

import pytest
import redis
from cashews import Cache
from cashews.exceptions import RateLimitError
from limits import parse, storage, strategies
from pyrate_limiter import Duration, Limiter, Rate, RedisBucket


@pytest.mark.parametrize(
    "strategy",
    [
        strategies.FixedWindowRateLimiter,
        strategies.MovingWindowRateLimiter,
        strategies.SlidingWindowCounterRateLimiter,
    ],
)
def test_limits_library_enforces_the_limit_with_every_strategy(url, strategy):
    limiter, limit = strategy(storage.storage_from_string(url)), parse("3/hour")
    assert [limiter.hit(limit, "ada") for _ in range(5)] == [True, True, True, False, False]
    assert limiter.hit(limit, "grace")
    assert limiter.get_window_stats(limit, "ada").remaining == 0
    limiter.clear(limit, "ada")
    assert limiter.test(limit, "ada")


def test_pyrate_limiter_enforces_the_limit(url):
    with redis.Redis.from_url(url) as client:
        limiter = Limiter(RedisBucket.init([Rate(2, Duration.HOUR)], client, "calls"))
        assert [bool(limiter.try_acquire("ada", blocking=False)) for _ in range(3)] == [True, True, False]


def test_cashews_caches_and_rate_limits(url):
    async def main():
        cache = Cache()
        cache.setup(url)
        calls = []

        @cache(ttl="1m", key="square:{number}", lock=True)
        async def square(number):
            calls.append(number)
            await asyncio.sleep(0)
            return number * number

        @cache.rate_limit(limit=2, period="1m", key="mail")
        async def mail():
            return "sent"

        assert await asyncio.gather(*(square(7) for _ in range(10))) == [49] * 10
        assert calls == [7]
        assert [await mail(), await mail()] == ["sent", "sent"]
        with pytest.raises(RateLimitError):
            await mail()
        await cache.delete_match("square:*")
        await square(7)
        assert calls == [7, 7]
        await cache.close()

    asyncio.run(asyncio.wait_for(main(), 20))
