"""The rate limiting algorithms, as server-side Lua scripts. Both clients run the same steps.

A pycluster node recognises the limiters' keys, and does not evict them
(``crates/store/src/evict/coordination.rs``).
"""

from typing import Final

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.errors import RateLimitedError
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.keys import bytes_as_text, same_slot_key
from pycluster.client.patterns.steps.outages import AnyCluster, InOutage, OutagePolicy
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Steps

OUTAGE_RETRY_AFTER_S: Final = 1.0
"""The retry delay reported when a request is refused because the cluster is unavailable."""

# A window and a bucket may share a name. The limiter that comes second uses the alternate key.
_SELECT_KEY_LUA: Final = """
local kind, mine = redis.call('TYPE', KEYS[1]).ok, '%s'
local key = KEYS[redis.call('EXISTS', KEYS[2]) == 0 and (kind == 'none' or kind == mine) and 1 or 2]
"""
# Uses the server's clock, because client clocks may differ. Each timestamp in the list takes 9 bytes.
_SLIDING_WINDOW_SCRIPT: Final = Script(
    _SELECT_KEY_LUA % "list"
    + """
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local limit, period, cost = tonumber(ARGV[1]), tonumber(ARGV[2]) * 1000, tonumber(ARGV[3])
local first = redis.call('LINDEX', key, 0)
while first and tonumber(first) <= now - period do
    redis.call('LPOP', key)
    first = redis.call('LINDEX', key, 0)
end
local used = redis.call('LLEN', key)
if used + cost > limit then
    local blocking = redis.call('LINDEX', key, used + cost - limit - 1)
    return {0, math.max(limit - used, 0), blocking + period - now}
end
for _ = 1, cost do
    redis.call('RPUSH', key, string.format('%.0f', now))
end
redis.call('PEXPIREAT', key, math.ceil((now + period) / 1000))
return {1, limit - used - cost, 0}
""",
    repeatable=True,  # without a token, counting twice after a lost reply is harmless
)

# The generic cell rate algorithm (GCRA): stores only the time at which the bucket will be full again.
_TOKEN_BUCKET_SCRIPT: Final = Script(
    _SELECT_KEY_LUA % "string"
    + """
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local size, interval, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local full = math.max(tonumber(redis.call('GET', key) or 0), now)
local tokens = size - (full - now) / interval
if tokens < cost then
    return {0, math.max(math.floor(tokens), 0), math.ceil((cost - tokens) * interval)}
end
local after = full + cost * interval
redis.call('SET', key, string.format('%.0f', after), 'PXAT', math.ceil(after / 1000))
return {1, math.floor(tokens - cost), 0}
""",
    repeatable=True,
)


@attrs.frozen
class Permit:
    """The result of a rate limit check. Truthy if the request is allowed.

    Attributes:
        allowed: Whether the request was allowed and counted.
        remaining: How many more requests would be allowed right now.
        retry_after_s: Seconds until a retry can succeed, or 0 if this request was allowed.
    """

    allowed: bool
    remaining: int
    retry_after_s: float

    def __bool__(self) -> bool:
        return self.allowed


@attrs.frozen(eq=False)
class Limiter:
    """A rate limiting script with its parameters."""

    name: str
    script: Script
    size: int
    interval: float
    outage: OutagePolicy

    def try_acquire(self, key: str, cost: int) -> Steps[Permit]:
        if not 0 < cost <= self.size:
            raise UsageError(f"cost must be between 1 and the limit of {self.size}, got {cost}")
        name = f"limit:{self.name}:{bytes_as_text(key)}"
        steps = self._run_script(name, cost)
        return (yield from self.outage.run_with_fallback(name, steps, self._outage_permit, is_admission=True))

    def _run_script(self, name: str, cost: int) -> Steps[Permit]:
        keys = [name, same_slot_key(name, ":window" if self.script is _SLIDING_WINDOW_SCRIPT else ":bucket")]
        allowed, remaining, retry_us = yield from self.script.call(keys, self.size, self.interval, cost)
        return Permit(bool(allowed), int(remaining), int(retry_us) / 1e6)

    def _outage_permit(self, allowed: bool) -> Permit:
        return Permit(allowed, 0, 0.0 if allowed else OUTAGE_RETRY_AFTER_S)

    def acquire_or_raise(self, key: str, cost: int) -> Steps[Permit]:
        permit = yield from self.try_acquire(key, cost)
        if not permit:
            raise RateLimitedError(f"{self.name}:{key}", permit.retry_after_s)
        return permit


def sliding_window(client: AnyCluster, name: str, limit: int, period: Duration, outage: InOutage) -> Limiter:
    interval = to_milliseconds(period, "period")
    return Limiter(
        name,
        _SLIDING_WINDOW_SCRIPT,
        _check_positive_int(limit, "limit"),
        interval,
        OutagePolicy.from_mode(client, outage),
    )


def token_bucket(client: AnyCluster, name: str, size: int, rate: float, outage: InOutage) -> Limiter:
    if not 0 < rate <= 1e6:
        raise UsageError(f"rate must be greater than 0 and at most 1,000,000 per second, got {rate}")
    return Limiter(
        name,
        _TOKEN_BUCKET_SCRIPT,
        _check_positive_int(size, "size"),
        1e6 / rate,
        OutagePolicy.from_mode(client, outage),
    )


def _check_positive_int(value: int, name: str) -> int:
    if type(value) is not int or value < 1:
        raise UsageError(f"{name} must be a positive integer, got {value!r}")
    return value
