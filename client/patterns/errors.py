"""Errors that the patterns raise, in addition to command errors.

::

    ClusterError
    └── PatternError
        ├── SerializationError      the value would not round-trip unchanged; nothing was stored
        │   └── UnpicklableError    pickle rejects the value (a pickle.PicklingError)
        ├── UnreadableValueError    the key holds foreign data, or data that this cache may not read
        ├── LoadTimeoutError        another caller's load took too long (a TimeoutError)
        ├── LoadFailedError         another caller's loader failed; the caller's own loader is used
        ├── StaleCacheError         the database was updated, but the cache update failed
        ├── LockError
        │   ├── LockTimeoutError    another caller holds the lock (a TimeoutError)
        │   └── LockLostError       the lock expired while held; another caller may have acquired it
        ├── RateLimitedError        the rate limit was exceeded; includes the retry delay
        ├── WriteBehindError        changes could not be written and remain in the journal
        ├── PendingChangeError      a write-behind change would overwrite the value (a TimeoutError)
        └── JournalFullError        too many changes are pending; this change was rejected
"""

import pickle
from collections.abc import Sequence
from typing import Any

from pycluster.client.errors import LockError as LockError
from pycluster.client.errors import LockLostError as LockLostError
from pycluster.client.errors import LockTimeoutError as LockTimeoutError
from pycluster.client.errors import PatternError as PatternError
from pycluster.client.key_names import describe_key, describe_keys


class SerializationError(PatternError):
    """A value would not survive a round trip through the cache unchanged, so it was not stored.

    Attributes:
        value: The value, so that the loader's work is not lost.
        reason: The offending part of the value, and how to fix it.
    """

    def __init__(self, value: object, reason: str) -> None:
        super().__init__(f"{type(value).__name__} cannot be cached: {reason}")
        self.value, self.reason = value, reason


class UnpicklableError(SerializationError, pickle.PicklingError):
    """The pickle serializer cannot serialize a value, so it was not stored."""


class UnreadableValueError(PatternError):
    """The cache holds data that this program cannot read.

    ``@cached`` reloads the value instead of raising, unless it is an unwritten write-behind value.

    Attributes:
        reason: Why the data is unreadable.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(f"unreadable value in the cache: {reason}")
        self.reason = reason


class OutdatedResultError(UnreadableValueError):
    """A stored result is from a function with other code, classes or ``version``. It counts as a miss."""

    def __init__(self) -> None:
        super().__init__("it was stored for other classes or another version")


class LoadTimeoutError(PatternError, TimeoutError):
    """Timed out waiting for another caller to load a missing value. That load may still store its result.

    Attributes:
        key: The key that was being loaded.
        waited_s: How long the caller waited, in seconds.
    """

    def __init__(self, key: str, waited_s: float) -> None:
        super().__init__(
            f"{describe_key(key)} is still being loaded after {waited_s:g} s; if its loader needs that long, "
            "increase load_timeout"
        )
        self.key, self.waited_s = key, waited_s


class LoadFailedError(PatternError):
    """The loader in another process raised an exception that could not be transferred to this process.

    Callers never see this error: their own loader is called instead.

    Attributes:
        kind: The exception's class name.
        text: The exception's message.
    """

    def __init__(self, kind: str, text: str) -> None:
        super().__init__(f"the loader of another process raised {kind}: {text}")
        self.kind, self.text = kind, text


class StaleCacheError(PatternError):
    """The database or the write-behind journal was updated, but the cache may still serve stale values.

    Attributes:
        names: The affected keys and tags.
        cause: The underlying error.
    """

    def __init__(self, names: Sequence[str], cause: Exception) -> None:
        super().__init__(
            f"the change was saved, but the cache may hold stale values for {describe_keys(names)}: {cause}"
        )
        self.names, self.cause = tuple(names), cause


class RateLimitedError(PatternError):
    """The rate limit was exceeded. The rejected attempt does not count against the limit.

    Attributes:
        name: The limit's name.
        retry_after_s: How many seconds to wait before retrying.
    """

    def __init__(self, name: str, retry_after_s: float) -> None:
        super().__init__(f"rate limit {describe_key(name)} exceeded; try again in {retry_after_s:.3g} s")
        self.name, self.retry_after_s = name, retry_after_s


class WriteBehindError(PatternError):
    """Changes could not be written to the database. They remain in the journal and will be retried.

    Attributes:
        pending: The number of unwritten changes.
        cause: The writer's error.
    """

    def __init__(self, pending: int, cause: Any) -> None:
        super().__init__(f"{pending} changes could not be written and remain in the journal: {cause}")
        self.pending, self.cause = pending, cause


class PendingChangeError(PatternError, TimeoutError):
    """A write-through value was not saved, because a write-behind change of its key is still pending.

    Attributes:
        key: The key, including the cache's prefix.
    """

    def __init__(self, key: str) -> None:
        super().__init__(
            f"{describe_key(key)} has a pending write-behind change, which would overwrite a value that is "
            "saved now; set the value with WriteBehind, or again when the change is written"
        )
        self.key = key


class JournalFullError(PatternError):
    """The write-behind journal is full. The change was rejected and had no effect.

    Attributes:
        pending: The number of changes waiting to be written.
        cause: The error that is preventing writes, if known to this process.
    """

    def __init__(self, pending: int, cause: Exception | None) -> None:
        super().__init__(
            f"the journal is full: {pending} changes are waiting to be written"
            + (f": {cause!r}" if cause else "")
        )
        self.pending, self.cause = pending, cause


class StaleRingWarning(RuntimeWarning):
    """Never issued, because ``RingClient`` raises an error. Remains for programs that filter this warning."""
