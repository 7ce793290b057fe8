"""The distributed lock algorithm. Acquiring, renewing and releasing each take one round trip.

A grant waits for a replica on another host, so a primary that is cut off grants nothing.
:mod:`~pycluster.client.locks.durability` covers crashes. A lease-based lock can still be lost
while its holder is suspended or disconnected. Each holder therefore gets a fencing token that is higher than
all earlier tokens. The store of the protected data should reject lower tokens.

A pycluster node recognises the owner and fencing tokens, and does not evict them
(``crates/store/src/evict/coordination.rs``).
"""

import enum
import inspect
import logging
from collections.abc import Callable, Generator
from datetime import timedelta
from typing import Any, Final

import attrs

from pycluster.client.commands.scripts import AWAIT_REPLICA_LUA
from pycluster.client.errors import ClusterError, LockUnavailableError, maybe_executed
from pycluster.client.key_names import describe_key
from pycluster.client.locks.durability import (
    GRANT_LUA,
    LOCK_DELAY_LUA,
    is_pending,
    poll_pauses_ms,
    poll_request,
)
from pycluster.client.patterns.errors import LockError, LockLostError, LockTimeoutError
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, same_slot_key
from pycluster.client.patterns.steps.outages import OutagePolicy, record_failure
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, Sleep, Steps, blocking_request, read_request
from pycluster.client.patterns.steps.waiters import Ticket, Waiters
from pycluster.client.protocol.request import Request
from pycluster.client.routing.outages import assess_failure
from pycluster.runtime import clock

log = logging.getLogger(__name__)

FOREVER_MS: Final = 2**63
TURN_MS: Final = 250
"""How long after a release new callers leave the lock to the waiter that the release has woken."""

# The lock's name is its key, and deleting that key releases the lock. A cached value may have the same name,
# so the owner is also written to a second key, which becomes authoritative once other data is stored under
# the name. A trailing asterisk records that the second key is authoritative, in case that data is later
# removed.
_HOLDER_PRELUDE_LUA: Final = f"""
local kind = redis.call('TYPE', KEYS[1]).ok
local there = kind == 'string' and redis.call('GET', KEYS[1])
local holder, aside = there, kind ~= 'none' and (not there or string.byte(there) == 252)
local beside = redis.call('GET', KEYS[2])
if beside and string.sub(beside, -1) == '*' then holder, aside = string.sub(beside, 1, -2), true
elseif aside then holder = beside end
local function hold(owner, ttl)
    redis.call('SET', KEYS[2], aside and owner .. '*' or owner, 'PX', ttl)
    if not aside then redis.call('SET', KEYS[1], owner, 'PX', ttl) end
    {AWAIT_REPLICA_LUA}
end
"""
# A token is the time in microseconds, or the previous token plus one if that is higher. Tokens therefore
# increase even if the previous token expired or was lost in a failover, without a permanent counter per lock.
# A server enforces its memory limits only on a script's first write, and never on PEXPIRE. Starting with
# PEXPIRE therefore exempts a renewal, and an acquisition with ARGV[3] set.
# With ARGV[4] set, the caller yields to a waiter that has just popped the wakeup message. Otherwise a holder
# that acquires the lock again at once would starve every waiter that is slower.
_ACQUIRE_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + LOCK_DELAY_LUA
    + GRANT_LUA
    + """
if holder and holder ~= ARGV[1] then return {0, redis.call('PTTL', KEYS[aside and 2 or 1]), beside} end
local delay = holder and 0 or lock_delay()
if delay > 0 then return {-1, delay, beside} end
if not holder and ARGV[4] == '1' and redis.call('EXISTS', KEYS[4]) == 0 then
    local turn = redis.call('PTTL', KEYS[5])
    if turn > 0 then return {0, turn, beside} end
end
if ARGV[3] == '1' then redis.call('PEXPIRE', KEYS[2], ARGV[2]) end
local token = redis.call('GET', KEYS[3])
if not holder then
    local time = redis.call('TIME')
    token = math.max(time[1] * 1000000 + time[2], (tonumber(token) or 0) + 1)
    redis.call('SET', KEYS[3], string.format('%.0f', token), 'PX', 86400000)
end
hold(ARGV[1], ARGV[2])
redis.call('DEL', KEYS[5])
return grant(KEYS[2], ARGV[2], {1, string.format('%.0f', token), false})
""",
    repeatable=True,
)
_RENEW_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + GRANT_LUA
    + """
if holder ~= ARGV[1] then return 0 end
redis.call('PEXPIRE', KEYS[2], ARGV[2])
hold(ARGV[1], ARGV[2])
return grant(KEYS[2], ARGV[2], 1)
""",
    repeatable=True,
)
_REMAINING_SCRIPT: Final = Script(
    LOCK_DELAY_LUA
    + "return math.max(0, lock_delay(), redis.call('PTTL', KEYS[1]), redis.call('PTTL', KEYS[2]))",
    read_only=True,
)
# Without the second key, the name holds either the token of a redis-py lock or a cached integer.
_HOLDER_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA + "return holder and (beside or #holder == 32) and holder", repeatable=True
)
# Wakes one waiter. If there is no waiter, the wakeup message expires after the lock's TTL, and causes at most
# one spurious check.
_RELEASE_SCRIPT: Final = Script(
    _HOLDER_PRELUDE_LUA
    + """
if holder ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[2])
if not aside then redis.call('DEL', KEYS[1]) end
if redis.call('EXISTS', KEYS[3]) == 0 then redis.call('RPUSH', KEYS[3], 1) end
redis.call('PEXPIRE', KEYS[3], ARGV[2])
redis.call('SET', KEYS[4], ARGV[1], 'PX', ARGV[3])
return 1
"""
)


type Run = Callable[[Steps[Any]], Any]
"""The ``run`` method of a blocking or async driver."""


class _Attempt(enum.Enum):
    """The outcome of `_ACQUIRE_SCRIPT`."""

    DELAYED_BY_LOSS = -1
    HELD_BY_OTHER = 0
    ACQUIRED = 1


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
    _steps: LockSteps | None = attrs.field(default=None, init=False, repr=False)
    _is_renewed: bool = attrs.field(default=False, init=False, repr=False)

    def check(self) -> None:
        """Raise LockLostError if the lock has expired or is known to be lost.

        The check is local and cheap, so call it before each step of your work. A deleted lock is only
        detected at the next renewal. Call ``lock.renew(held)`` to check with the server immediately.
        """
        if not self._is_valid():
            raise LockLostError(
                self.name, "expired or was deleted while it was held; another caller may have acquired it"
            )

    def extend(self, additional_time: Duration, replace_ttl: bool = False) -> Any:
        """Add ``additional_time`` seconds to the TTL, or replace it if ``replace_ttl``, and return True.

        Await the result for an async lock. Raises LockLostError.
        """
        steps, run = self._binding()
        return run(steps.extend(self, additional_time, replace_ttl))

    def owned(self) -> Any:
        """Return whether the server still has this lock. Await the result for an async lock."""
        steps, run = self._binding()
        if inspect.iscoroutinefunction(run):
            return _OwnershipQuery(self._is_valid(), lambda: run(steps.is_held_by(self)))
        return run(steps.is_held_by(self))

    def _is_valid(self) -> bool:
        return not self.lost and clock.monotonic_ms() < self.until_ms

    def _binding(self) -> tuple[LockSteps, Run]:
        if self._steps is None or self._steps.run is None:
            raise LockError(self.name, "has no client in this copy of its `Held`; call the lock's `renew`")
        return self._steps, self._steps.run

    def __reduce__(self) -> tuple[Any, ...]:
        return Held, (self.name, self.token, self.owner, self.until_ms, self.lost)


@attrs.frozen
class _OwnershipQuery:
    """Queries the server when awaited. Unlike a coroutine, which is always true, it has the local result."""

    _is_valid: bool
    _query: Callable[[], Any]

    def __bool__(self) -> bool:
        return self._is_valid

    def __await__(self) -> Generator[Any, Any, bool]:
        return bool((yield from self._query().__await__()))


class LockSteps:
    """The steps of a lock.

    Args:
        name: The lock's key.
        ttl: How long the lock is held without renewal.
        wait: How long to wait for the lock.
        wait_slice_s: How long one blocking command may wait.
        waiters: The client's waiting callers.
        outage: The behaviour during an outage.
        ignores_memory_limits: Whether the lock can be acquired on a server whose memory is full.
        run: Executes the steps of the methods of :class:`Held`.
    """

    def __init__(
        self,
        name: str,
        ttl: Duration,
        wait: Duration,
        wait_slice_s: float,
        waiters: Waiters,
        outage: OutagePolicy | None = None,
        *,
        ignores_memory_limits: bool = False,
        run: Run | None = None,
    ) -> None:
        self.run = run
        self.name, self._wakeup_key = name, same_slot_key(name, ":free")
        self._keys = [name, same_slot_key(name, ":held")]
        self._fence_key, self._turn_key = same_slot_key(name, ":fence"), same_slot_key(name, ":turn")
        self.ttl_ms = to_milliseconds(ttl, "ttl")
        self._wait_ms = to_milliseconds(wait, "wait", allow_zero=True)
        self._wait_slice_ms, self._waiters = round(wait_slice_s * 1_000), waiters
        self._outage, self._ignores_memory_limits = outage, ignores_memory_limits
        self._is_fail_fast = outage is not None and outage.mode != "raise"

    def acquire(self, wait_ms: int | None = None) -> Steps[Held]:
        """Acquire the lock, waiting up to ``wait_ms`` (default: ``wait``). Raises LockTimeoutError."""
        wait_ms = self._wait_ms if wait_ms is None else wait_ms
        end_ms = clock.monotonic_ms() + wait_ms
        # A fail-fast caller must not queue behind a caller that waits for a failover.
        with self._waiters.enqueue((self.name, self._is_fail_fast)) as ticket:
            yield from self._waiters.wait_for_turn(ticket, end_ms)
            outage = self._outage
            if outage is None or not self._is_fail_fast:
                return (yield from self._acquire(ticket, wait_ms, end_ms, is_fail_fast=False))
            if not outage.breaker.may_await_replica(self.name):
                steps = self._acquire(ticket, wait_ms, end_ms, is_fail_fast=True)
                return (
                    yield from outage.run_with_fallback(
                        self.name, steps, self._acquire_in_outage, is_admission=True
                    )
                )
            # The fail-fast limits would mistake the wait for a lost replica for an outage.
            try:
                held = yield from self._acquire(ticket, wait_ms, end_ms, is_fail_fast=False)
            except ClusterError as exc:
                record_failure(outage.breaker, self.name, exc)
                if not assess_failure(exc, is_admission=True).falls_back:
                    raise
                return self._acquire_in_outage(outage.mode == "allow")
            outage.breaker.record_reply(self.name)
            return held

    def _acquire_in_outage(self, allowed: bool) -> Held:
        if not allowed:
            raise LockTimeoutError(
                self.name, "cannot be acquired because the cluster is unavailable or refuses writes"
            )
        log.info("continuing without lock %s because the cluster is unavailable", describe_key(self.name))
        return self._held(0, "", FOREVER_MS)

    def _held(self, token: int, owner: str, until_ms: int) -> Held:
        held = Held(self.name, token, owner, until_ms)
        held._steps = self
        return held

    def _acquire(self, ticket: Ticket, wait_ms: int, end_ms: int, *, is_fail_fast: bool) -> Steps[Held]:
        if ticket.outage is not None:
            yield from self._waiters.check_outage(ticket, self._read_holder())
        elif wait_ms and ticket.queue[:1] != [ticket]:
            # The head may be waiting for a hung node. Unlike an attempt, a failed read needs no cleanup.
            yield Send(self._read_holder())
        owner = LOCK_OWNER_PREFIX + clock.new_token()
        is_woken = is_overtaken = False
        while True:
            ticket.heartbeat_ms = sent_ms = clock.monotonic_ms()
            should_yield = not is_woken and sent_ms < end_ms
            attempt, detail, holder = yield from self._try_acquire(ticket, owner, should_yield)
            if attempt is _Attempt.ACQUIRED:
                return self._held(detail, owner, sent_ms + self.ttl_ms)
            remaining_ms = end_ms - clock.monotonic_ms()
            if remaining_ms > 0:
                is_overtaken |= is_woken
                # If the holder has died, the lock expires. A TTL of -1 belongs to another program's key.
                pause_ms = min(remaining_ms, self._wait_slice_ms, detail + 1 if detail >= 0 else FOREVER_MS)
                is_woken = yield from self._wait_for_release(
                    holder, max(1, pause_ms), is_overtaken, is_fail_fast
                )
            elif attempt is _Attempt.DELAYED_BY_LOSS:
                raise LockUnavailableError(self.name, detail)
            elif not should_yield:
                raise LockTimeoutError(
                    self.name, f"is still held by another caller after {wait_ms / 1_000:g} s"
                )

    def _wait_for_release(
        self, holder: bytes | None, pause_ms: int, is_overtaken: bool, is_fail_fast: bool
    ) -> Steps[bool]:
        """Wait until ``holder`` releases the lock. Return False on timeout."""
        key = self._wakeup_key
        blocking = blocking_request("BLPOP", key, pause_ms / 1_000, key=key, block_ms=pause_ms)
        reply = yield from self._waiters.wait_for_change(
            blocking, self._read_holder(), holder, is_overtaken=is_overtaken, is_fail_fast=is_fail_fast
        )
        return bool(reply != holder)

    def _read_holder(self) -> Request[Any]:
        return read_request("GET", self._keys[1])

    def _try_acquire(
        self, ticket: Ticket, owner: str, should_yield: bool
    ) -> Steps[tuple[_Attempt, int, bytes | None]]:
        """Return the outcome, the lock's fencing token or else its TTL, and its other holder."""
        keys = [*self._keys, self._fence_key, self._wakeup_key, self._turn_key]
        try:
            attempt, detail, holder = yield from self._grant(
                _ACQUIRE_SCRIPT, keys, owner, self.ttl_ms, int(self._ignores_memory_limits), int(should_yield)
            )
        except GeneratorExit:
            raise
        except BaseException as error:
            ticket.report_failure(error)  # the queue need not wait for the cleanup
            if not maybe_executed(error):
                raise
            try:  # the script may have acquired the lock anyway
                yield from self._release_if_owner(owner)
            except ClusterError as exc:
                log.warning(
                    "lock %s may have been acquired and stays locked until it expires: %s",
                    describe_key(self.name),
                    exc,
                )
            raise
        return _Attempt(attempt), int(detail), holder or None

    def _grant(self, script: Script, keys: list[str], owner: str, *args: int) -> Steps[Any]:
        """Run a script that writes the lock. Wait until a long lock is durable, and repeat a lost write."""
        pauses_ms = None
        while is_pending(reply := (yield Send(script.request(keys, owner, *args)))):
            pauses_ms = pauses_ms or poll_pauses_ms(self.name, self._waiters.timeout_ms)
            state: Any = b""
            while isinstance(state, bytes):
                state = yield Send(poll_request(keys[1], owner, reply[1], state))
                if state == 1:
                    return reply[2]
                yield Sleep(next(pauses_ms))
        return reply

    def remaining_ms(self) -> Steps[int]:
        """Return the remaining TTL of the lock, which may be a lock that the shard has lost."""
        return int((yield from _REMAINING_SCRIPT.call(self._keys)))

    def is_held(self) -> Steps[bool]:
        """Return whether any caller holds the lock."""
        return bool((yield from _HOLDER_SCRIPT.call(self._keys)))

    def is_held_by(self, held: Held) -> Steps[bool]:
        """Return whether ``held`` is the lock's current holder, or was granted during an outage."""
        return not held.owner or (yield from _HOLDER_SCRIPT.call(self._keys)) == held.owner.encode()

    def renew(self, held: Held, ttl_ms: int | None = None) -> Steps[None]:
        """Reset the lock's expiry to ``ttl_ms`` (default: ``ttl``) from now. Raises LockLostError."""
        if not (yield from self.try_renew(held, ttl_ms)):
            held.lost = True
        held.check()

    def extend(self, held: Held, additional_time: Duration, replace_ttl: bool) -> Steps[bool]:
        """Change the TTL, unless it would not be positive or would expire before the next renewal."""
        remaining_ms = max(1, held.until_ms - clock.monotonic_ms())
        seconds = (
            additional_time.total_seconds() if isinstance(additional_time, timedelta) else additional_time
        )
        ttl_ms = round(1_000 * float(seconds)) + (0 if replace_ttl else remaining_ms)
        ttl_ms_min = self.ttl_ms if held._is_renewed else 1
        yield from self.renew(held, max(ttl_ms_min, ttl_ms if ttl_ms > 0 else remaining_ms))
        return True

    def is_extended(self, held: Held) -> bool:
        """Return whether a renewal would shorten the lock."""
        return held.until_ms - clock.monotonic_ms() > self.ttl_ms

    def try_renew(self, held: Held, ttl_ms: int | None = None) -> Steps[bool]:
        """Like :meth:`renew`, but return False if the lock was lost."""
        if not held.owner:
            return True
        sent_ms, ttl_ms = clock.monotonic_ms(), self.ttl_ms if ttl_ms is None else ttl_ms
        held.until_ms = min(
            held.until_ms, sent_ms + ttl_ms
        )  # a request that fails may still shorten the lock
        steps = self._grant(_RENEW_SCRIPT, self._keys, held.owner, ttl_ms)
        is_held = yield from steps if self._outage is None else self._outage.run_fail_fast(self.name, steps)
        if is_held:  # however late the reply is read, the lock has had no other holder
            held.until_ms = sent_ms + ttl_ms
        return bool(is_held)

    def release(self, held: Held) -> Steps[None]:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        if not held.owner:
            return
        steps: Steps[bool | None] = self._release_if_owner(held.owner)
        try:
            was_held = yield from (
                steps
                if self._outage is None
                else self._outage.run_with_fallback(self.name, steps, self._release_in_outage)
            )
        except ClusterError as exc:
            log.warning(
                "failed to release lock %s; it stays locked until it expires: %s",
                describe_key(self.name),
                exc,
            )
            was_held = None
        held.lost = held.lost or was_held is False
        if held.lost or was_held is None:  # the server's confirmation overrides the local clock
            held.check()

    def _release_in_outage(self, _: bool) -> bool | None:
        log.info(
            "lock %s stays locked until it expires because the cluster is unavailable",
            describe_key(self.name),
        )
        return None

    def _release_if_owner(self, owner: str) -> Steps[bool]:
        """Delete the lock and wake one waiter if ``owner`` holds it. Return whether the lock was deleted."""
        keys, turn_ms = [*self._keys, self._wakeup_key, self._turn_key], min(TURN_MS, self.ttl_ms)
        return bool((yield from _RELEASE_SCRIPT.call(keys, owner, self.ttl_ms, turn_ms, cleanup=True)))
