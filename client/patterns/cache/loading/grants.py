"""Load locks acquired by the read itself: GETORLOCK carries a lock, which pycluster stores if the key is
missing.

A caller that is cancelled during the read, or gets no reply, does not know whether it holds the lock. The
caller does not check, because nearly all reads are hits, which must not wait or write. Instead, a granted
lock has a reduced TTL. Unless the lock is renewed early, other clients (including earlier versions) soon
consider its holder dead.

Within a process, a granted lock does not belong to the reader. The lock goes to the single-flight leader, so
that the leader never waits for a lock whose holder is waiting for the leader.
"""

import itertools
from collections.abc import Callable
from typing import Final

from pycluster.client.errors import ResponseError
from pycluster.client.forks import IS_CURRENT, check_fork
from pycluster.client.patterns.cache.loading.load_locks import (
    FIRST_RENEWAL_DELAY_MS,
    HOLDER_TIMEOUT_MS,
    LOCK_TTL_MS,
    RENEWABLE_PREFIX,
    Claim,
)
from pycluster.client.patterns.values.envelope import LoadLock
from pycluster.runtime import clock

UNRENEWED_GRANT_TIMEOUT_MS: Final = 900
"""How long other callers wait for a granted lock that is never renewed."""
GRANTED_LOCK_TTL_MS: Final = b"%d" % (LOCK_TTL_MS - HOLDER_TIMEOUT_MS + UNRENEWED_GRANT_TIMEOUT_MS)
"""The TTL of a granted lock, encoded as a command argument."""

_LOCK_TEMPLATE: Final = LoadLock(RENEWABLE_PREFIX + b"%016x").raw


class LockGrants:
    """The locks offered by one cache's reads, until a caller takes them.

    Thread-safe, because each step is a single atomic dict operation.

    Args:
        monotonic_ms: The monotonic clock.

    Attributes:
        is_supported: False once a server has rejected GETORLOCK.
    """

    def __init__(self, monotonic_ms: Callable[[], int]) -> None:
        self.is_supported, self._monotonic_ms = True, monotonic_ms
        self.reset()

    def reset(self) -> None:
        """Discard the parent's offers in a forked child, and start a new token sequence."""
        self._offered_ms: dict[bytes, int] = {}
        # A counter with a random start: every hit needs a token, and a random token costs a system call.
        self._token_counter = itertools.count(int(clock.new_token(), 16) // 2)

    def offer_lock(self) -> bytes:
        """Create a lock to send with a read. The caller must withdraw it afterwards, even if it was taken."""
        if not IS_CURRENT[0]:
            check_fork()
        lock = _LOCK_TEMPLATE % next(self._token_counter)
        self._offered_ms[lock] = self._monotonic_ms()
        return lock

    def withdraw_lock(self, lock: bytes) -> bool:
        """Withdraw an offered lock. Return False if it was already taken or was not offered by this cache."""
        return self._offered_ms.pop(lock, None) is not None

    def take_granted_lock(self, stored: bytes | None, new: Claim) -> Claim | None:
        """Take the lock ``stored`` if it was granted to this process, and return the claim to load with.

        Only one caller gets the claim. If the grant is old enough that another process may be taking over,
        return ``new``: the caller must then take over the lock too, but need not wait.
        """
        offered_ms = None if stored is None else self._offered_ms.pop(stored, None)
        if stored is None or offered_ms is None:
            return None
        if self._monotonic_ms() - offered_ms > FIRST_RENEWAL_DELAY_MS:
            return new
        return Claim(new.key, stored, LoadLock.from_bytes(stored).token, is_granted=True)

    def __len__(self) -> int:
        return len(self._offered_ms)


def is_unsupported_error(error: BaseException) -> bool:
    """Return whether an error may mean that the command is unknown to the server or denied by ACL."""
    return isinstance(error, ResponseError) and error.code in ("ERR", "NOPERM")
