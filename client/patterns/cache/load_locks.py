"""Load locks for stampede protection: one caller loads a value while callers in all processes wait for it.

A load lock is stored under the value's own key. It has a TTL of one minute, which its holder renews every
second. Waiters query the remaining TTL, so they detect a dead holder within seconds without comparing clocks.
A holder that is merely slow can still store its value, provided the lock has not been deleted or replaced. A
caller that takes over appends its token to the previous holder's, and the first to finish stores the value.

If the server supports it, the read that misses also stores the lock
(:mod:`~pycluster.client.patterns.cache.grants`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.patterns.cache.failures import NOTHING, raised_elsewhere
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.steps.compare import Comparing, Swap
from pycluster.client.patterns.steps.keys import beside
from pycluster.client.patterns.steps.steps import Ask, AskAll, Pause, Renewal, Steps, block, read, write
from pycluster.client.patterns.values.envelope import (
    Entry,
    LoadLock,
    fresh_for_longer,
    open_envelope,
    same_but_fresh,
)
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock

RENEW_MS: Final = 1_000
CONFIRM_MS: Final = 100
"""Delay before the first renewal of a granted lock."""
DEAD_MS: Final = 3_000
"""A holder that has not renewed its lock for this long is considered dead."""
LOCK_MS: Final = 60_000

WAKE_TTL_MS: Final = 2_000
"""TTL of the wakeup message that signals the end of a load. Waiters poll again before it expires."""
PAUSE_MS: Final = 50

RENEWED: Final = b"r"
"""Token prefix of locks that are renewed. Locks from earlier versions lack the prefix and simply expire."""
_TOKEN_BYTES: Final = 17
ATTEMPTS_MAX: Final = 8
"""Maximum number of attempts to store a value while the same load's lock keeps changing."""


def wake_key(key: str, load_lock: LoadLock) -> str:
    """Return the key of a load's wakeup message, which is in the same slot as ``key``."""
    return beside(key, f":wake:{load_lock.token[:_TOKEN_BYTES].decode('ascii', 'replace')}")


def waking(key: str, load_lock: LoadLock, said: bytes = NOTHING) -> list[Request[Any]]:
    """Return the commands that notify all waiters that a load has finished, and of its result."""
    wake = wake_key(key, load_lock)
    return [write("RPUSH", wake, said), write("PEXPIRE", wake, WAKE_TTL_MS)]


@attrs.define(eq=False)
class Claim:
    """The placeholder stored under a key while its value is loaded: a load lock, or the old value marked
    fresh.

    Attributes:
        key: The value's key.
        raw: The last known stored bytes.
        token: This caller's lock token, or empty if the placeholder is an old value.
        is_granted: Whether a read (GETORLOCK) stored the lock, with a reduced TTL.
    """

    key: str
    raw: bytes
    token: bytes = b""
    is_granted: bool = False

    def is_ours(self, there: bytes) -> bool:
        """Return whether ``there`` is still this claim, possibly renewed or with another token appended."""
        if self.token:
            return there.startswith(LoadLock(b"").raw) and self.token in there
        return same_but_fresh(there, self.raw)

    def signs(self, said: bytes = NOTHING) -> list[Request[Any]]:
        """Return the commands that notify this load's waiters that it has finished."""
        return waking(self.key, LoadLock.of(self.raw), said) if self.token else []


class LoadLocks:
    """Steps for acquiring, renewing, releasing and waiting for load locks.

    Args:
        wait_slice_s: How long one blocking command may wait for another process.
        blocked_max: How many callers may wait in a blocking command at once. Additional callers poll.
        random_share: Returns a random number in [0, 1).
        now_ms: Returns the Unix time.
    """

    def __init__(
        self,
        wait_slice_s: float,
        blocked_max: int,
        random_share: Callable[[], float],
        now_ms: Callable[[], int],
    ) -> None:
        self._wait_slice_s, self._blocked_max = wait_slice_s, blocked_max
        self._random_share, self._now_ms = random_share, now_ms
        self.comparing = Comparing()
        self._blocked: list[LoadLock] = []

    def reset_after_fork(self) -> None:
        """Forget the parent's waiting threads in a forked child."""
        self._blocked.clear()

    def new(self, key: str) -> Claim:
        """Create a load lock without storing it."""
        token = RENEWED + clock.new_token().encode()
        return Claim(key, LoadLock(token).raw, token)

    def claim(self, claim: Claim, there: bytes | None, *, join: bool = False) -> Steps[bool]:
        """Replace ``there`` with a new load lock. Return False if the key has changed in the meantime.

        Args:
            claim: The new lock.
            there: The bytes last read from the key, or None if the key was missing.
            join: Whether ``there`` is the lock of another caller, which may still finish and store its value.
        """
        claim.raw = there + claim.token if join and there is not None else LoadLock(claim.token).raw
        if there is None:
            claiming = write("SET", claim.key, claim.raw, "NX", "PX", LOCK_MS, repeatable=True)
            return bool((yield Ask(claiming)))
        return (yield from self.comparing.replace(claim.key, there, claim.raw, LOCK_MS))

    def mark(self, key: str, raw: bytes, fresh_ms: int) -> Steps[Claim | None]:
        """Mark an old value as fresh for the duration of a refresh. Return None if another caller is
        refreshing.
        """
        (claim,) = yield from self.mark_many([(key, raw, fresh_ms)])
        return claim

    def mark_many(self, values: Sequence[tuple[str, bytes, int]]) -> Steps[list[Claim | None]]:
        """Apply :meth:`mark` to several ``(key, raw, fresh_ms)`` tuples at once."""
        now_ms = self._now_ms()
        claims = [Claim(key, fresh_for_longer(raw, now_ms + fresh_ms)) for key, raw, fresh_ms in values]
        marked = yield from self.comparing.swap_many(
            [Swap(one.key, raw, one.raw, None) for one, (_, raw, _) in zip(claims, values, strict=True)]
        )
        return [one if is_marked else None for one, is_marked in zip(claims, marked, strict=True)]

    def renewal(self, claim: Claim, fresh_ms: int) -> Renewal:
        """Return the renewal that keeps the lock alive, or the old value fresh, while the loader runs."""
        if claim.token:
            return Renewal(
                lambda: self.comparing.replace(claim.key, claim.raw, claim.raw, LOCK_MS),
                RENEW_MS,
                CONFIRM_MS if claim.is_granted else None,
            )

        def renew() -> Steps[None]:
            fresh = fresh_for_longer(claim.raw, self._now_ms() + fresh_ms)
            if (yield from self.comparing.replace(claim.key, claim.raw, fresh, None)):
                claim.raw = fresh

        return Renewal(renew, max(1, fresh_ms // 2))

    def life_ms(self, key: str, load_lock: LoadLock) -> Steps[int]:
        """Return how long the lock's holder has left to renew it, or 0 if it is considered dead."""
        return (yield from self._lives_ms({key: load_lock})).get(key, DEAD_MS)

    def dead_among(self, load_locks: Mapping[str, LoadLock]) -> Steps[set[str]]:
        """Return the keys of the load locks whose holders have not renewed them in time."""
        return {key for key, life_ms in (yield from self._lives_ms(load_locks)).items() if not life_ms}

    def _lives_ms(self, load_locks: Mapping[str, LoadLock]) -> Steps[dict[str, int]]:
        """Return :meth:`life_ms` for each lock that still exists and is of the renewed kind."""
        keys = [key for key, one in load_locks.items() if one.token.startswith(RENEWED)]
        replies = (yield AskAll([read("PTTL", key) for key in keys])) if keys else []
        for reply in replies:
            if isinstance(reply, Exception):
                raise reply
        return {
            key: max(0, left_ms + 1 - (LOCK_MS - DEAD_MS))
            for key, left_ms in zip(keys, replies, strict=True)
            if left_ms >= 0
        }

    def wait(self, key: str, load_lock: LoadLock, life_ms: int) -> Steps[Entry | Exception | None]:
        """Wait until a load finishes, but not much longer than its holder's ``life_ms``.

        Returns:
            The exception that the holder's loader raised, or its result if that is not cached. None means
            that the caller should read the key again.
        """
        wake = wake_key(key, load_lock)
        if len(self._blocked) >= self._blocked_max:
            yield Pause(round(PAUSE_MS * (0.5 + self._random_share())))
            said = yield Ask(read("LINDEX", wake, 0))
        else:
            self._blocked.append(load_lock)
            try:
                # BLMOVE onto the same list leaves the message in place for the next waiter.
                slice_s = min(self._wait_slice_s, max(life_ms, PAUSE_MS) / 1_000)
                slice_ms = round(slice_s * 1_000)
                said = yield Ask(
                    block("BLMOVE", wake, wake, "LEFT", "RIGHT", slice_s, key=wake, for_ms=slice_ms)
                )
            finally:
                self._blocked.pop()
        if not isinstance(said, bytes):
            return None
        return opened if isinstance(opened := _opened(said), Entry) else raised_elsewhere(said)

    def replace(
        self, claim: Claim, value: bytes, ttl_ms: int, others: Sequence[Request[Any]]
    ) -> Steps[tuple[bool, list[Any]]]:
        """Replace the claim with ``value``, wake the waiters, and then send the commands in ``others``.

        Returns:
            Whether the value was stored, and the replies to ``others``. The value is not stored if the key
            was deleted or overwritten in the meantime.
        """
        signs = claim.signs()
        for _ in range(ATTEMPTS_MAX):
            stored, *replies = yield from self.comparing.replace_and(
                claim.key, claim.raw, value, ttl_ms, [*signs, *others]
            )
            if stored:
                break
            there = yield Ask(read("GET", claim.key))
            if there is None or not claim.is_ours(there):
                break
            claim.raw = there
        return bool(stored), replies[len(signs) :]

    def give_up(self, claim: Claim, said: bytes = NOTHING) -> Steps[None]:
        """Delete the claim and wake the waiters.

        Args:
            claim: The stored claim.
            said: The wakeup message: an uncached value, or the result of
                :func:`~pycluster.client.patterns.cache.failures.describe`. By default, the next waiter tries
                to load.
        """
        yield from self.comparing.delete_and(claim.key, claim.raw, claim.signs(said))


def _opened(said: bytes) -> Entry | LoadLock | None:
    try:
        return open_envelope(said)
    except UnreadableValueError:
        return None
