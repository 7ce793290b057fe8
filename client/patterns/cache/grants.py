"""Granted load locks: a read offers a lock, and pycluster stores it if the key is missing (GETORLOCK).

A caller who is cancelled while it reads, or gets no reply, does not know whether it has a lock. It does not
ask, as nearly all reads are hits, which must not wait or write. Instead a lock is granted with so little time
left that others, of earlier versions too, soon take its owner for dead, unless it is renewed early.

In the process, a grant is not the reader's. It goes to the caller who loads for all, whichever that is, so
that none waits for a lock whose owner waits for him.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Final

from pycluster.client.errors import ResponseError
from pycluster.client.patterns.cache.load_locks import CONFIRM_MS, DEAD_MS, LOCK_MS, RENEWED, Claim
from pycluster.client.patterns.values.envelope import LoadLock
from pycluster.runtime import clock

UNCONFIRMED_MS: Final = 900
"""How long others wait for a granted lock that is not renewed."""
GRANT_MS: Final = b"%d" % (LOCK_MS - DEAD_MS + UNCONFIRMED_MS)
"""How long a granted lock lasts, as it is sent."""

_LOCK: Final = LoadLock(RENEWED + b"%016x").raw


class Grants:
    """The locks that reads of one cache have offered, and that nobody uses yet. Threads may share it: each
    step is a single one of a dict's.

    Args:
        monotonic_ms: The monotonic clock.

    Attributes:
        are_given: False once a server has refused the command.
    """

    def __init__(self, monotonic_ms: Callable[[], int]) -> None:
        self.are_given, self._monotonic_ms = True, monotonic_ms
        self.forget()

    def forget(self) -> None:
        """In a forked child: forget the parent's offers, and make others than it does."""
        self._offered_ms: dict[bytes, int] = {}
        # Counted from a random start: every hit makes a token, and a random one is a system call.
        self._numbers = itertools.count(int(clock.new_token(), 16) // 2)

    def offer(self) -> bytes:
        """A new lock for a read; it has to be withdrawn, whether or not it was taken."""
        lock = _LOCK % next(self._numbers)
        self._offered_ms[lock] = self._monotonic_ms()
        return lock

    def withdraw(self, lock: bytes) -> bool:
        """Let nobody take a lock from now on; False if somebody has, or it is none of ours."""
        return self._offered_ms.pop(lock, None) is not None

    def take(self, there: bytes | None, new: Claim) -> Claim | None:
        """The claim to load with, if what was seen under a key is a lock that this process was granted.

        Only one caller gets it. It is ``new`` if the grant is so old that others may be taking over: the
        caller has to do that too, but need not wait.
        """
        offered_ms = None if there is None else self._offered_ms.pop(there, None)
        if there is None or offered_ms is None:
            return None
        if self._monotonic_ms() - offered_ms > CONFIRM_MS:
            return new
        return Claim(new.key, there, LoadLock.of(there).token, is_granted=True)

    def __len__(self) -> int:
        return len(self._offered_ms)


def is_refusal(error: BaseException) -> bool:
    """Whether an error may say that the server does not know the command, or that the user may not run it."""
    return isinstance(error, ResponseError) and error.code in ("ERR", "NOPERM")
