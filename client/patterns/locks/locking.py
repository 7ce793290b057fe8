"""The distributed lock algorithm. Acquiring, renewing and releasing each take one round trip.

A lease-based lock can be lost while its holder is working: the process is suspended, the network is
partitioned, or a primary fails before the lock is replicated. Each holder therefore gets a fencing token that
is higher than all earlier tokens. The store of the protected data should reject lower tokens.

A pycluster node recognises the owner and fencing tokens, and does not evict them
(``crates/store/src/evict/coordination.rs``).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import attrs

from pycluster.client.errors import ClusterError, maybe_executed
from pycluster.client.patterns.errors import LockLostError, LockTimeoutError
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, same_slot_key
from pycluster.client.patterns.steps.outages import OutagePolicy
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, blocking_request, read_request
from pycluster.runtime import clock

log = logging.getLogger(__name__)

FOREVER_MS: Final = 2**63

# The lock's name is its key, and deleting that key releases the lock. A cached value may have the same name,
# so the owner is also written to a second key, which becomes authoritative once other data is stored under
# the name. A trailing asterisk records that the second key is authoritative, in case that data is later
# removed.
_HOLDER_PRELUDE_LUA: Final = """
local kind = redis.call('TYPE', KEYS[1]).ok
local there = kind == 'string' and redis.call('GET', KEYS[1])
local holder, aside = there, kind ~= 'none' and (not there or string.byte(there) == 252)
local beside = redis.call('GET', KEYS[2])
if beside and string.sub(beside, -1) == '*' then holder, aside = string.sub(beside, 1, -2), true
elseif aside then holder = beside end
local function hold(owner, ttl)
    redis.call('SET', KEYS[2], aside and owner .. '*' or owner, 'PX', ttl)
    if not aside then redis.call('SET', KEYS[1], owner, 'PX', ttl) end
end
"""
# A token is the time in microseconds, or the previous token plus one if that is higher. Tokens therefore
# increase even if the previous token expired or was lost in a failover, without a permanent counter per lock.
# A server enforces its memory limits only on a script's first write, and never on PEXPIRE. Starting with
# PEXPIRE therefore exempts a renewal, and an acquisition with ARGV[3] set.
_ACQUIRE_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + """
if holder and holder ~= ARGV[1] then return {0, redis.call('PTTL', KEYS[aside and 2 or 1])} end
if ARGV[3] == '1' then redis.call('PEXPIRE', KEYS[2], ARGV[2]) end
local token = redis.call('GET', KEYS[3])
if not holder then
    local time = redis.call('TIME')
    token = math.max(time[1] * 1000000 + time[2], (tonumber(token) or 0) + 1)
    redis.call('SET', KEYS[3], string.format('%.0f', token), 'PX', 86400000)
end
hold(ARGV[1], ARGV[2])
return {1, string.format('%.0f', token)}
""",
    repeatable=True,
)
_RENEW_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + """
if holder ~= ARGV[1] then return 0 end
redis.call('PEXPIRE', KEYS[2], ARGV[2])
hold(ARGV[1], ARGV[2])
return 1
""",
    repeatable=True,
)
_IS_HELD_SCRIPT: Final = Script(_HOLDER_PRELUDE_LUA + "return beside and holder", repeatable=True)
# Wakes one waiter. If there is no waiter, the wakeup message expires after the lock's TTL, and causes at most
# one spurious check.
_RELEASE_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + """
if holder ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[2])
if not aside then redis.call('DEL', KEYS[1]) end
if redis.call('EXISTS', KEYS[3]) == 0 then
    redis.call('RPUSH', KEYS[3], 1)
    redis.call('PEXPIRE', KEYS[3], ARGV[2])
end
return 1
"""
)


@attrs.define(eq=False)
class Held:
    """A lock held by this process.

    Attributes:
        name: The lock's name.
        token: The fencing token, which is higher than that of any earlier holder. 0 means that the cluster
            was unavailable and no lock was acquired.
        until_ms: When the lock expires unless it is renewed, on this machine's monotonic clock.
        lost: Whether the lock is known to have been lost.
    """

    name: str
    token: int
    owner: str = attrs.field(repr=False)
    until_ms: int = attrs.field(repr=False)
    lost: bool = False

    def check(self) -> None:
        """Raise LockLostError if the lock has expired or is known to be lost.

        The check is local and cheap, so call it before each step of your work. A deleted lock is only
        detected at the next renewal. Call ``lock.renew(held)`` to check with the server immediately.
        """
        if self.lost or clock.monotonic_ms() >= self.until_ms:
            raise LockLostError(self.name, "expired while it was held; another caller may have acquired it")


class LockSteps:
    """The steps of a lock.

    Args:
        name: The lock's key.
        ttl: How long the lock is held without renewal.
        wait: How long to wait for the lock.
        wait_slice_s: How long one blocking command may wait.
        outage: The behaviour during an outage.
        ignores_memory_limits: Whether the lock can be acquired on a server whose memory is full.
    """

    def __init__(
        self,
        name: str,
        ttl: Duration,
        wait: Duration,
        wait_slice_s: float,
        outage: OutagePolicy | None = None,
        *,
        ignores_memory_limits: bool = False,
    ) -> None:
        self.name, self._wakeup_key = name, same_slot_key(name, ":free")
        self._keys = [name, same_slot_key(name, ":held")]
        self._fence_key = same_slot_key(name, ":fence")
        self.ttl_ms = to_milliseconds(ttl, "ttl")
        self._wait_ms = to_milliseconds(wait, "wait", allow_zero=True)
        self._wait_slice_ms = round(wait_slice_s * 1_000)
        self._outage, self._ignores_memory_limits = outage, ignores_memory_limits

    def acquire(self, wait_ms: int | None = None) -> Steps[Held]:
        """Acquire the lock, waiting up to ``wait_ms`` (default: ``wait``). Raises LockTimeoutError."""
        steps = self._acquire(self._wait_ms if wait_ms is None else wait_ms, clock.monotonic_ms)
        if self._outage is None:
            return (yield from steps)
        return (yield from self._outage.run_with_fallback(self.name, steps, self._acquire_in_outage))

    def _acquire_in_outage(self, allowed: bool) -> Held:
        if not allowed:
            raise LockTimeoutError(
                self.name, "cannot be acquired because the cluster is unavailable or refuses writes"
            )
        log.info("continuing without lock %r because the cluster is unavailable", self.name)
        return Held(self.name, 0, "", FOREVER_MS)

    def _acquire(self, wait_ms: int, now_ms: Callable[[], int]) -> Steps[Held]:
        owner = LOCK_OWNER_PREFIX + clock.new_token()
        end_ms = now_ms() + wait_ms
        while True:
            sent_ms = now_ms()
            acquired, detail = yield from self._try_acquire(owner)
            if acquired:
                return Held(self.name, int(detail), owner, sent_ms + self.ttl_ms)
            remaining_ms = end_ms - now_ms()
            if remaining_ms <= 0:
                raise LockTimeoutError(
                    self.name, f"is still held by another caller after {wait_ms / 1_000:g} s"
                )
            # Wait until the holder releases the lock or, if the holder died, until the lock expires.
            expires_in_ms = (
                detail + 1 if detail >= 0 else self._wait_slice_ms
            )  # -1: another program's key that has no expiry
            pause_ms = max(1, min(remaining_ms, self._wait_slice_ms, expires_in_ms))
            yield Send(
                blocking_request(
                    "BLPOP", self._wakeup_key, pause_ms / 1_000, key=self._wakeup_key, block_ms=pause_ms
                )
            )

    def _try_acquire(self, owner: str) -> Steps[tuple[int, int]]:
        try:
            acquired, detail = yield from _ACQUIRE_SCRIPT.call(
                [*self._keys, self._fence_key], owner, self.ttl_ms, int(self._ignores_memory_limits)
            )
        except GeneratorExit:
            raise
        except BaseException as error:
            if not maybe_executed(error):
                raise
            try:  # the script may have acquired the lock anyway
                yield from self._release_if_owner(owner)
            except ClusterError as exc:
                log.warning(
                    "lock %r may have been acquired and stays locked until it expires: %s", self.name, exc
                )
            raise
        return int(acquired), int(detail)

    def remaining_ms(self) -> Steps[int]:
        """Return the remaining TTL of the current holder's lock."""
        holder_ttl, name_ttl = yield SendAll(
            [read_request("PTTL", self._keys[1]), read_request("PTTL", self.name)]
        )
        return max(0, *(left for left in (holder_ttl, name_ttl) if isinstance(left, int)), 0)

    def is_held(self) -> Steps[bool]:
        """Return whether any caller holds the lock."""
        return bool((yield from _IS_HELD_SCRIPT.call(self._keys)))

    def renew(self, held: Held, ttl_ms: int | None = None) -> Steps[None]:
        """Reset the lock's expiry to ``ttl_ms`` (default: ``ttl``) from now. Raises LockLostError."""
        if not held.owner:
            return
        sent_ms, ttl_ms = clock.monotonic_ms(), self.ttl_ms if ttl_ms is None else ttl_ms
        renewing = _RENEW_SCRIPT.call(self._keys, held.owner, ttl_ms)
        if not (
            yield from renewing if self._outage is None else self._outage.run_fail_fast(self.name, renewing)
        ):
            held.lost = True
        held.check()
        held.until_ms = sent_ms + ttl_ms

    def release(self, held: Held) -> Steps[None]:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        if not held.owner:
            return
        steps = self._release_if_owner(held.owner)
        try:
            was_held = yield from (
                steps
                if self._outage is None
                else self._outage.run_with_fallback(self.name, steps, self._release_in_outage)
            )
        except ClusterError as exc:
            log.warning("failed to release lock %r; it stays locked until it expires: %s", self.name, exc)
            was_held = True
        held.lost = held.lost or not was_held
        held.check()

    def _release_in_outage(self, _: bool) -> bool:
        log.info("lock %r stays locked until it expires because the cluster is unavailable", self.name)
        return True

    def _release_if_owner(self, owner: str) -> Steps[bool]:
        """Delete the lock and wake one waiter if ``owner`` holds it. Return whether the lock was deleted."""
        return bool(
            (
                yield from _RELEASE_SCRIPT.call(
                    [*self._keys, self._wakeup_key], owner, self.ttl_ms, cleanup=True
                )
            )
        )
