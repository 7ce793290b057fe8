"""A loader's exceptions: for callers who wait in other processes, and as values that stand for "there is
none"."""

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
"""Says only that a load is over; the next caller tries."""
UNTOLD: Final = b"[]"
"""Says that the loader raised something that can't be passed on; all who wait call their own."""
LEFT_OUT: Final[list[Any]] = [[], []]
"""Stands for what a loader of many values has left out: there is no exception to raise."""
BYTES_MAX: Final = 16 * 1024


def describe(error: BaseException | None) -> bytes:
    """The message for those who wait; :data:`NOTHING` for a cancellation, and for errors of the cache itself.

    What would not come back as it is remains :data:`UNTOLD`: whoever catches it may need what is missing.
    So does a value that cannot be stored: the next caller's would fail as well, and each would wait its turn.
    """
    if isinstance(error, SerializationError):
        return UNTOLD
    if not isinstance(error, Exception) or isinstance(error, ClusterError):
        return NOTHING
    said = (text_of(error) or "").encode()
    return said if 0 < len(said) <= BYTES_MAX else UNTOLD


def raised_elsewhere(said: bytes) -> Exception | None:
    """Make the exception again; None if nothing was raised, LoadFailedError if it can't be made here."""
    if said == NOTHING:
        return None
    error = built_again(said)
    if error is None:
        return LoadFailedError("an exception", "it can't be passed on")
    error.add_note("raised by the loader of another process")
    return error


def kept(error: Exception, known: tuple[type[Exception], ...]) -> Any:
    """The value that stands for an absent error; None if it would not come back as it is.

    Args:
        error: What the loader raised.
        known: The ``absent_errors``.
    """
    text = text_of(error, known)
    if text is None:
        _warn_once(f"{type(error).__module__}.{type(error).__qualname__}")
        return None
    _, name, _, args, state, *more = json.loads(text)
    if type(error) in known and is_simple(type(error)) and not (state or more):
        return [name, args]  # earlier versions read it, too
    return [[text], []]


def remembered(value: Any, known: tuple[type[Exception], ...]) -> Exception:
    """The exception that :func:`kept` has made a value of; raises UnreadableValueError."""
    match value:
        case [[str(text)], []]:
            error = built_again(text, known)
            if isinstance(error, known):
                return error
        case [str(name), list(args)]:
            for kind in known:
                if kind.__qualname__ == name and is_simple(kind):
                    return kind(*args)
    raise UnreadableValueError("it stands for an exception that is not among absent_errors")


@functools.lru_cache(maxsize=256)
def _warn_once(kind: str) -> None:
    log.warning("%s is not cached: it has attributes that can't be stored", kind)
