"""Serializes a loader's exceptions, for waiters in other processes and for negative caching."""

import functools
import logging
from typing import Any, Final

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.errors import LoadFailedError, OutdatedResultError, SerializationError
from pycluster.client.patterns.values.exceptions import (
    can_rebuild_from_args,
    deserialize_exception,
    serialize_exception,
)

log = logging.getLogger(__name__)

NO_RESULT_MESSAGE: Final = b"1"
"""Wakeup message: the load ended without a result, so the next waiter tries."""
UNSHAREABLE_ERROR_MESSAGE: Final = b"[]"
"""Wakeup message: the loader raised an exception that cannot be shared, so each waiter calls its own
loader.
"""
OMITTED_KEY_MARKER: Final[list[Any]] = [[], []]
"""Negative cache entry for a key that a batch loader omitted. There is no exception to raise."""
ENCODED_ERROR_BYTES_MAX: Final = 16 * 1024


def encode_failure(error: BaseException | None, variant: bytes = b"") -> bytes:
    """Return the wakeup message for a failed load. Only waiters of the same ``variant`` get the exception.

    Cancellation and errors of the cache itself give :data:`NO_RESULT_MESSAGE`. An exception that would not
    round-trip exactly gives :data:`UNSHAREABLE_ERROR_MESSAGE`, because its handler may need the lost details.
    A SerializationError gives the same message, because otherwise every waiter would hit the same error, one
    after another.
    """
    if isinstance(error, SerializationError):
        return UNSHAREABLE_ERROR_MESSAGE
    if not isinstance(error, Exception) or isinstance(error, ClusterError):
        return NO_RESULT_MESSAGE
    message = (serialize_exception(error) or "").encode()
    return variant + message if 0 < len(message) <= ENCODED_ERROR_BYTES_MAX else UNSHAREABLE_ERROR_MESSAGE


def decode_failure(message: bytes, variant: bytes = b"") -> Exception | None:
    """Rebuild the exception in a wakeup message.

    Return None if the loader did not raise, or LoadFailedError if the exception cannot be rebuilt here.
    """
    if message == NO_RESULT_MESSAGE:
        return None
    error = deserialize_exception(message[len(variant) :]) if message.startswith(variant) else None
    if error is None:
        return LoadFailedError("an exception", "it cannot be transferred between processes")
    error.add_note("raised by the loader of another process")
    return error


def encode_absent_error(error: Exception, absent_errors: tuple[type[Exception], ...]) -> Any:
    """Encode one of the ``absent_errors`` for negative caching. Return None if it would not round-trip
    exactly.

    Args:
        error: The loader's exception.
        absent_errors: The ``absent_errors`` classes.
    """
    text = serialize_exception(error, absent_errors)
    if text is None:
        _warn_once(f"{type(error).__module__}.{type(error).__qualname__}")
        return None
    return [[text], []]


def decode_absent_error(value: Any, absent_errors: tuple[type[Exception], ...]) -> Exception:
    """Decode an exception that :func:`encode_absent_error` encoded.

    Raises:
        OutdatedResultError: its class has changed, or is not one of the ``absent_errors``.
    """
    match value:
        case [[str(text)], []]:
            error = deserialize_exception(text, absent_errors)
            if isinstance(error, absent_errors):
                return error
        case [str(name), list(args)]:
            for kind in absent_errors:
                if kind.__qualname__ == name and can_rebuild_from_args(kind):
                    return kind(*args)
    raise OutdatedResultError


@functools.lru_cache(maxsize=256)
def _warn_once(kind: str) -> None:
    log.warning("%s is not cached: it has attributes that cannot be serialized", kind)
