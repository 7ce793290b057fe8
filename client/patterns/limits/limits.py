# Generated from async_limits.py by scripts/generate blocking. Do not edit.
"""Rate limiters shared by all processes. Each check is one round trip."""

from typing import Any

from pycluster.client.cluster import Cluster
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.limits.algorithms import Limiter, Permit, sliding_window, token_bucket
from pycluster.client.patterns.steps.durations import Duration
from pycluster.client.patterns.steps.outages import InOutage


class _Limit:
    def __init__(self, cluster: Cluster[Any], limit: Limiter) -> None:
        self._driver, self._limiter = BlockingDriver(cluster), limit

    def allow(self, key: str = "", cost: int = 1) -> Permit:
        """Try to consume ``cost`` from the limit: ``if limit.allow(user): ...``.

        Rejected attempts do not count against the limit.
        """
        return self._driver.run(self._limiter.try_acquire(key, cost))

    def require(self, key: str = "", cost: int = 1) -> Permit:
        """Like :meth:`allow`, but raise RateLimitedError, which has the retry delay, if the limit is
        exceeded.
        """
        return self._driver.run(self._limiter.acquire_or_raise(key, cost))


class SlidingWindow(_Limit):
    """An exact sliding window rate limiter: at most ``limit`` requests in any ``period``.

    It stores a timestamp per request, so it suits limits of up to a few thousand.

    Args:
        cluster: The client to use.
        name: The limit's name. Each key has its own window.
        limit: The number of requests allowed per window.
        period: The window length, in seconds or as a timedelta.
        outage: The behaviour while the cluster is unavailable: "allow" or "refuse" all requests, or "raise"
            the error.
    """

    def __init__(
        self,
        cluster: Cluster[Any],
        name: str,
        *,
        limit: int,
        period: Duration,
        outage: InOutage = "raise",
    ) -> None:
        super().__init__(cluster, sliding_window(cluster, name, limit, period, outage))


class TokenBucket(_Limit):
    """A token bucket rate limiter: ``rate`` requests per second on average, with bursts of up to ``size``.

    It stores one number per key.

    Args:
        cluster: The client to use.
        name: The limit's name. Each key has its own bucket.
        rate: The number of tokens added per second.
        size: The bucket's capacity. The bucket starts full.
        outage: The behaviour while the cluster is unavailable: "allow" or "refuse" all requests, or "raise"
            the error.
    """

    def __init__(
        self,
        cluster: Cluster[Any],
        name: str,
        *,
        rate: float,
        size: int,
        outage: InOutage = "raise",
    ) -> None:
        super().__init__(cluster, token_bucket(cluster, name, size, rate, outage))
