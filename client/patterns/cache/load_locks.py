"""Load locks: one caller loads a value, and all others, in all processes, wait for it.

The load lock is stored under the value's own key. It lasts a minute, and is renewed every second while its
owner is at work. So those who wait know after a few seconds that the owner has died, without comparing
clocks: they ask the server how much time the lock has left. An owner who is merely late can still store the
value, as long as nobody has deleted or replaced it. Whoever takes over appends a token to the previous
owner's: the first to finish may store.

Where the server can, it stores the lock with the read that misses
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
"""When a granted lock is renewed for the first time."""
DEAD_MS: Final = 3_000
"""An owner who has not renewed the lock for this long is taken for dead."""
LOCK_MS: Final = 60_000

WAKE_TTL_MS: Final = 2_000
"""How long the sign stays that a load is over. Waiting callers look again before it disappears."""
PAUSE_MS: Final = 50

RENEWED: Final = b"r"
"""The beginning of a token whose lock is renewed. Those of earlier versions lack it, and expire by
themselves."""
_TOKEN_BYTES: Final = 17
ATTEMPTS_MAX: Final = 8
"""How often a value may be replaced by another that belongs to the same load before storing is given up."""


def wake_key(key: str, load_lock: LoadLock) -> str:
    """The key of the sign that a load is over, in the slot of the value's key."""
    return beside(key, f":wake:{load_lock.token[:_TOKEN_BYTES].decode('ascii', 'replace')}")


def waking(key: str, load_lock: LoadLock, said: bytes = NOTHING) -> list[Request[Any]]:
    """The commands that tell all who wait for a load that it is over, and with which result."""
    wake = wake_key(key, load_lock)
    return [write("RPUSH", wake, said), write("PEXPIRE", wake, WAKE_TTL_MS)]


@attrs.define(eq=False)
class Claim:
    """What is stored under a key while we load its value: a load lock, or the old value, marked as fresh.

    Attributes:
        key: The value's.
        raw: The stored bytes, as far as we know.
        token: Ours; empty for an old value.
        is_granted: A read has stored the lock, with less time than others have.
    """

    key: str
    raw: bytes
    token: bytes = b""
    is_granted: bool = False

    def is_ours(self, there: bytes) -> bool:
        """Whether we may replace it: it is what we stored, perhaps renewed, or with another caller's token
        after ours."""
        if self.token:
            return there.startswith(LoadLock(b"").raw) and self.token in there
        return same_but_fresh(there, self.raw)

    def signs(self, said: bytes = NOTHING) -> list[Request[Any]]:
        """The commands that tell those who wait for us that the load is over."""
        return waking(self.key, LoadLock.of(self.raw), said) if self.token else []


class LoadLocks:
    """The steps of callers who load, and of those who wait for them.

    Args:
        wait_slice_s: How long one command may wait for another process.
        blocked_max: How many callers may wait by a command at a time; further ones check from time to time.
        random_share: Returns a random number from 0 up to 1.
        now_ms: Returns the time since 1970.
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
        """In a forked child: forget the callers in the parent's threads."""
        self._blocked.clear()

    def new(self, key: str) -> Claim:
        """Make a load lock that is not stored yet."""
        token = RENEWED + clock.new_token().encode()
        return Claim(key, LoadLock(token).raw, token)

    def claim(self, claim: Claim, there: bytes | None, *, join: bool = False) -> Steps[bool]:
        """Store a new load lock in place of ``there``; False if something else is stored by now.

        Args:
            claim: The lock.
            there: What was seen; None: nothing.
            join: That is the lock of another caller, who may still finish, and then store the value.
        """
        claim.raw = there + claim.token if join and there is not None else LoadLock(claim.token).raw
        if there is None:
            claiming = write("SET", claim.key, claim.raw, "NX", "PX", LOCK_MS, repeatable=True)
            return bool((yield Ask(claiming)))
        return (yield from self.comparing.replace(claim.key, there, claim.raw, LOCK_MS))

    def mark(self, key: str, raw: bytes, fresh_ms: int) -> Steps[Claim | None]:
        """Make an old value look fresh to others while we load it again; None if another caller does that."""
        (claim,) = yield from self.mark_many([(key, raw, fresh_ms)])
        return claim

    def mark_many(self, values: Sequence[tuple[str, bytes, int]]) -> Steps[list[Claim | None]]:
        """:meth:`mark` for several values at once, each with its arguments."""
        now_ms = self._now_ms()
        claims = [Claim(key, fresh_for_longer(raw, now_ms + fresh_ms)) for key, raw, fresh_ms in values]
        marked = yield from self.comparing.swap_many(
            [Swap(one.key, raw, one.raw, None) for one, (_, raw, _) in zip(claims, values, strict=True)]
        )
        return [one if is_marked else None for one, is_marked in zip(claims, marked, strict=True)]

    def renewal(self, claim: Claim, fresh_ms: int) -> Renewal:
        """Keeps others waiting, or content with the old value, while we are at work."""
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
        """How long the owner of a load lock has to renew it; 0: it has not done so in time."""
        return (yield from self._lives_ms({key: load_lock})).get(key, DEAD_MS)

    def dead_among(self, load_locks: Mapping[str, LoadLock]) -> Steps[set[str]]:
        """The keys of the load locks whose owners have not renewed them in time."""
        return {key for key, life_ms in (yield from self._lives_ms(load_locks)).items() if not life_ms}

    def _lives_ms(self, load_locks: Mapping[str, LoadLock]) -> Steps[dict[str, int]]:
        """:meth:`life_ms` of those locks that are still there, and are of a kind that is renewed."""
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
        """Wait until a load is over, or for a while: not much longer than its owner's ``life_ms``.

        Returns:
            What the owner's loader raised, or returned if that is not stored; None: look under the key.
        """
        wake = wake_key(key, load_lock)
        if len(self._blocked) >= self._blocked_max:
            yield Pause(round(PAUSE_MS * (0.5 + self._random_share())))
            said = yield Ask(read("LINDEX", wake, 0))
        else:
            self._blocked.append(load_lock)
            try:
                # A caller who is woken leaves the sign where it was, for the next one.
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
        """Store a value in place of what we have there, wake those who wait, and send other commands after
        that.

        Returns:
            Whether it is stored; if not, the key was deleted or set meanwhile. And the other commands'
            replies.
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
        """Delete what we have stored there.

        Args:
            claim: What we have stored.
            said: The message for those who wait: a value that is not stored, or from
                :func:`~pycluster.client.patterns.cache.failures.describe`. Otherwise the next of them tries.
        """
        yield from self.comparing.delete_and(claim.key, claim.raw, claim.signs(said))


def _opened(said: bytes) -> Entry | LoadLock | None:
    try:
        return open_envelope(said)
    except UnreadableValueError:
        return None
