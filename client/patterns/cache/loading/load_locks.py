"""Load locks for stampede protection: one caller loads a value while callers in all processes wait for it.

A load lock is stored under the value's own key. The lock has a TTL of one minute, and its holder renews it
every second. Waiters query the remaining TTL, so they detect a dead holder within seconds without comparing
clocks. A holder that is merely slow can still store its value, provided the lock has not been deleted or
replaced. A caller that takes over appends its token to the previous holder's token. The first caller to
finish stores the value.

If the server supports it, a read also stores the lock on a miss
(:mod:`~pycluster.client.patterns.cache.loading.grants`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import raise_first_error
from pycluster.client.patterns.cache.loading.failures import NO_RESULT_MESSAGE, decode_failure
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.patterns.steps.steps import (
    Renewal,
    Send,
    SendAll,
    Steps,
    blocking_request,
    read_request,
    write_request,
)
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.patterns.values.envelope import (
    Entry,
    LoadLock,
    equal_except_freshness,
    parse_if_value,
    with_fresh_until,
    with_unique_id,
)
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock

RENEWAL_INTERVAL_MS: Final = 1_000
FIRST_RENEWAL_DELAY_MS: Final = 100
"""Delay before the first renewal of a granted lock."""
HOLDER_TIMEOUT_MS: Final = 3_000
"""A holder that has not renewed its lock for this long is considered dead."""
LOCK_TTL_MS: Final = 60_000

WAKEUP_TTL_MS: Final = 2_000
"""TTL of the wakeup message that signals the end of a load. Waiters poll again before it expires."""
WAKEUP_BYTES_MAX: Final = 2**20
"""The largest uncached value that a wakeup message passes to the waiters."""
POLL_INTERVAL_MS: Final = 50

RENEWABLE_PREFIX: Final = b"r"
"""Token prefix of locks that are renewed. Locks from earlier versions lack the prefix and simply expire."""
_TOKEN_BYTES: Final = 17
STORE_ATTEMPTS_MAX: Final = 8
"""Maximum number of attempts to store a value while the same load's lock keeps changing."""


def wakeup_key(key: str, load_lock: LoadLock) -> str:
    """Return the key of a load's wakeup message, which is in the same slot as ``key``."""
    return same_slot_key(key, f":wake:{load_lock.token[:_TOKEN_BYTES].decode('ascii', 'replace')}")


def holder_count(load_lock: LoadLock) -> int:
    """Return how many callers have started to load under this lock."""
    return len(load_lock.token) // _TOKEN_BYTES


def wakeup_commands(key: str, load_lock: LoadLock, message: bytes = NO_RESULT_MESSAGE) -> list[Request[Any]]:
    """Return the commands that wake all waiters of a finished load and pass them its result."""
    wake = wakeup_key(key, load_lock)
    return [write_request("RPUSH", wake, message), write_request("PEXPIRE", wake, WAKEUP_TTL_MS)]


@attrs.define(eq=False)
class Claim:
    """The placeholder stored under a key while its value is loaded: a load lock, or the old value marked
    fresh.

    Attributes:
        key: The value's key.
        raw: The last known stored bytes.
        token: This caller's lock token, or empty if the placeholder is an old value.
        is_granted: Whether a read (GETORLOCK) stored the lock, with a reduced TTL.
        tag_versions: The encoded tag versions when the loader started, or None before that.
    """

    key: str
    raw: bytes
    token: bytes = b""
    is_granted: bool = False
    tag_versions: bytes | None = None

    def is_ours(self, current: bytes) -> bool:
        """Return whether ``current`` is still this claim, possibly renewed or with another token appended."""
        if self.token:
            return current.startswith(LoadLock(b"").raw) and self.token in current
        return equal_except_freshness(current, self.raw)

    def wakeup_commands(self, message: bytes = NO_RESULT_MESSAGE) -> list[Request[Any]]:
        """Return the commands that notify this load's waiters that it has finished."""
        return wakeup_commands(self.key, LoadLock.from_bytes(self.raw), message) if self.token else []


class LoadLocks:
    """Steps for acquiring, renewing, releasing and waiting for load locks.

    Args:
        wait_slice_s: How long one blocking command may wait for another process.
        waiters: The client's waiting callers.
        now_ms: Returns the Unix time.
    """

    def __init__(self, wait_slice_s: float, waiters: Waiters, now_ms: Callable[[], int]) -> None:
        self._wait_slice_s, self._waiters, self._now_ms = wait_slice_s, waiters, now_ms
        self.cas = CompareAndSet()

    def new(self, key: str) -> Claim:
        """Create a load lock without storing it."""
        token = RENEWABLE_PREFIX + clock.new_token().encode()
        return Claim(key, LoadLock(token).raw, token)

    def claim(self, claim: Claim, current: bytes | None, *, join: bool = False) -> Steps[bool]:
        """Replace ``current`` with a new load lock. Return False if the key has changed in the meantime.

        Args:
            claim: The new lock.
            current: The bytes last read from the key, or None if the key was missing.
            join: Whether ``current`` is the lock of another caller, which may still finish and store its
                value.
        """
        claim.raw = current + claim.token if join and current is not None else LoadLock(claim.token).raw
        if current is None:
            request = write_request("SET", claim.key, claim.raw, "NX", "PX", LOCK_TTL_MS, repeatable=True)
            return bool((yield Send(request)))
        return (yield from self.cas.replace(claim.key, current, claim.raw, LOCK_TTL_MS))

    def mark_fresh_many(self, values: Sequence[tuple[str, bytes, int]]) -> Steps[list[Claim | None]]:
        """Mark each ``(key, raw, fresh_ms)`` as fresh for the duration of a refresh.

        A claim is None if another caller is refreshing that value.
        """
        now_ms = self._now_ms()
        # The ID distinguishes the claim from an equal value that is stored during the refresh.
        claims = [
            Claim(key, with_fresh_until(with_unique_id(raw, int(clock.new_token(), 16)), now_ms + fresh_ms))
            for key, raw, fresh_ms in values
        ]
        marked = yield from self.cas.swap_many(
            [Swap(one.key, raw, one.raw, None) for one, (_, raw, _) in zip(claims, values, strict=True)]
        )
        return [one if is_marked else None for one, is_marked in zip(claims, marked, strict=True)]

    def make_renewal(self, claim: Claim, fresh_ms: int) -> Renewal:
        """Return the renewal that keeps the lock alive, or the old value fresh, while the loader runs."""
        if claim.token:
            return Renewal(
                lambda: self.cas.replace(claim.key, claim.raw, claim.raw, LOCK_TTL_MS),
                RENEWAL_INTERVAL_MS,
                FIRST_RENEWAL_DELAY_MS if claim.is_granted else None,
            )

        def renew() -> Steps[None]:
            fresh = with_fresh_until(claim.raw, self._now_ms() + fresh_ms)
            if (yield from self.cas.replace(claim.key, claim.raw, fresh, None)):
                claim.raw = fresh

        return Renewal(renew, max(1, fresh_ms // 2))

    def make_batch_renewal(self, claims: Sequence[Claim], fresh_ms: int) -> Renewal:
        """Like :meth:`make_renewal`, for claims that are either all locks or all old values."""
        if all(one.token for one in claims):
            return Renewal(
                lambda: self.cas.swap_many([Swap(one.key, one.raw, one.raw, LOCK_TTL_MS) for one in claims]),
                RENEWAL_INTERVAL_MS,
            )

        def renew() -> Steps[None]:
            marked = yield from self.mark_fresh_many([(one.key, one.raw, fresh_ms) for one in claims])
            for claim, renewed in zip(claims, marked, strict=True):
                claim.raw = (renewed or claim).raw

        return Renewal(renew, max(1, fresh_ms // 2))

    def remaining_lease_ms(self, key: str, load_lock: LoadLock) -> Steps[int]:
        """Return the time that remains for the holder to renew the lock, or 0 if the holder is considered
        dead.
        """
        return (yield from self._remaining_leases_ms({key: load_lock})).get(key, HOLDER_TIMEOUT_MS)

    def find_stale_locks(self, load_locks: Mapping[str, LoadLock]) -> Steps[set[str]]:
        """Return the keys of the load locks whose holders have not renewed them in time."""
        return {
            key
            for key, lease_ms in (yield from self._remaining_leases_ms(load_locks)).items()
            if not lease_ms
        }

    def _remaining_leases_ms(self, load_locks: Mapping[str, LoadLock]) -> Steps[dict[str, int]]:
        """Return :meth:`remaining_lease_ms` for each lock that still exists and is of the kind that holders
        renew.
        """
        keys = [key for key, one in load_locks.items() if one.token.startswith(RENEWABLE_PREFIX)]
        replies = (yield SendAll([read_request("PTTL", key) for key in keys])) if keys else []
        raise_first_error(replies)
        return {
            key: max(0, remaining_ms + 1 - (LOCK_TTL_MS - HOLDER_TIMEOUT_MS))
            for key, remaining_ms in zip(keys, replies, strict=True)
            if remaining_ms >= 0
        }

    def wait(
        self, key: str, load_lock: LoadLock, lease_ms: int, variant: bytes = b""
    ) -> Steps[Entry | Exception | None]:
        """Wait until a load finishes, but not much longer than its holder's ``lease_ms``.

        Returns:
            The exception that the holder's loader raised for this ``variant``, or the loader's result if that
            result is not cached. None means that the caller should read the key again.
        """
        wake = wakeup_key(key, load_lock)
        slice_s = min(self._wait_slice_s, max(lease_ms, POLL_INTERVAL_MS) / 1_000)
        # BLMOVE onto the same list leaves the message in place for the next waiter.
        blocking = blocking_request(
            "BLMOVE", wake, wake, "LEFT", "RIGHT", slice_s, key=wake, block_ms=round(slice_s * 1_000)
        )
        message = yield from self._waiters.wait_for_change(blocking, read_request("LINDEX", wake, 0))
        if not isinstance(message, bytes):
            return None
        return parse_if_value(message) or decode_failure(message, variant)

    def replace_claim(
        self, claim: Claim, value: bytes, ttl_ms: int, extra_requests: Sequence[Request[Any]]
    ) -> Steps[tuple[bool, list[Any]]]:
        """Replace the claim with ``value``, wake the waiters, and then send the commands in
        ``extra_requests``.

        Returns:
            Whether the value was stored, and the replies to ``extra_requests``. The value is not stored if
            the key was deleted or overwritten in the meantime.
        """
        wakeups = claim.wakeup_commands()
        for _ in range(STORE_ATTEMPTS_MAX):
            stored, *replies = yield from self.cas.execute(
                [Swap(claim.key, claim.raw, value, ttl_ms)], [*wakeups, *extra_requests]
            )
            if stored:
                break
            current = yield Send(read_request("GET", claim.key))
            if current is None or not claim.is_ours(current):
                break
            claim.raw = current
        return bool(stored), replies[len(wakeups) :]

    def release(
        self, claim: Claim, message: bytes, extra_requests: Sequence[Request[Any]]
    ) -> Steps[tuple[bool, list[Any]]]:
        """Delete the claim and wake the waiters. Otherwise like :meth:`replace_claim`.

        Args:
            claim: The stored claim.
            message: The wakeup message: an uncached value, or the result of
                :func:`~pycluster.client.patterns.cache.loading.failures.encode_failure`.
            extra_requests: Commands to send in the same batch.
        """
        wakeups = claim.wakeup_commands(message)
        deleted, *replies = yield from self.cas.execute(
            [Swap(claim.key, claim.raw)], [*wakeups, *extra_requests], cleanup=True
        )
        return bool(deleted), replies[len(wakeups) :]
