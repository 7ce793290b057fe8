"""Serializes a loader's exceptions, for waiters in other processes and for negative caching."""

from __future__ import annotations

import functools
import json
import logging
from typing import Any, Final

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.errors import LoadFailedError, SerializationError, UnreadableValueError
from pycluster.client.patterns.values.exceptions import built_again, is_simple, text_of

log = logging.getLogger(__name__)

NOTHING: Final = b"1"
"""Wakeup message: the load ended without a result, so the next waiter tries."""
UNTOLD: Final = b"[]"
"""Wakeup message: the loader raised an exception that cannot be shared, so each waiter calls its own
loader.
"""
LEFT_OUT: Final[list[Any]] = [[], []]
"""Negative cache entry for a key that a batch loader omitted. There is no exception to raise."""
BYTES_MAX: Final = 16 * 1024


def describe(error: BaseException | None) -> bytes:
    """Return the wakeup message for a failed load.

    Cancellation and errors of the cache itself give :data:`NOTHING`. An exception that would not round-trip
    exactly gives :data:`UNTOLD`, because its handler may need the lost details. So does a SerializationError:
    every waiter would hit the same error, one after another.
    """
    if isinstance(error, SerializationError):
        return UNTOLD
    if not isinstance(error, Exception) or isinstance(error, ClusterError):
        return NOTHING
    said = (text_of(error) or "").encode()
    return said if 0 < len(said) <= BYTES_MAX else UNTOLD


def raised_elsewhere(said: bytes) -> Exception | None:
    """Rebuild the exception in a wakeup message.

    Return None if the loader did not raise, or LoadFailedError if the exception cannot be rebuilt here.
    """
    if said == NOTHING:
        return None
    error = built_again(said)
    if error is None:
        return LoadFailedError("an exception", "it cannot be transferred between processes")
    error.add_note("raised by the loader of another process")
    return error


def kept(error: Exception, known: tuple[type[Exception], ...]) -> Any:
    """Encode one of the ``absent_errors`` for negative caching. Return None if it would not round-trip
    exactly.

    Args:
        error: The loader's exception.
        known: The ``absent_errors`` classes.
    """
    text = text_of(error, known)
    if text is None:
        _warn_once(f"{type(error).__module__}.{type(error).__qualname__}")
        return None
    _, name, _, args, state, *more = json.loads(text)
    if type(error) in known and is_simple(type(error)) and not (state or more):
        return [name, args]  # the format that earlier versions can also read
    return [[text], []]


def remembered(value: Any, known: tuple[type[Exception], ...]) -> Exception:
    """Decode an exception that :func:`kept` encoded. Raises UnreadableValueError."""
    match value:
        case [[str(text)], []]:
            error = built_again(text, known)
            if isinstance(error, known):
                return error
        case [str(name), list(args)]:
            for kind in known:
                if kind.__qualname__ == name and is_simple(kind):
                    return kind(*args)
    raise UnreadableValueError("the cached exception is not listed in absent_errors")


@functools.lru_cache(maxsize=256)
def _warn_once(kind: str) -> None:
    log.warning("%s is not cached: it has attributes that cannot be serialized", kind)
