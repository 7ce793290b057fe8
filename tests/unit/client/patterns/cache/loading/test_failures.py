"""Loader exceptions are serialized faithfully, for waiters in other processes and for negative caching."""

import datetime
import http
import json
import urllib.error
import uuid
from typing import Any, Self

import attrs
import pytest
from starlette.exceptions import HTTPException

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.loading.failures import (
    ENCODED_ERROR_BYTES_MAX,
    NO_RESULT_MESSAGE,
    UNSHAREABLE_ERROR_MESSAGE,
    decode_absent_error,
    decode_failure,
    encode_absent_error,
    encode_failure,
)
from pycluster.client.patterns.cache.tags import encode_variant
from pycluster.client.patterns.errors import LoadFailedError, SerializationError, UnreadableValueError


class CustomNewError(Exception):
    def __new__(cls, *, code: int) -> Self:
        return super().__new__(cls)

    def __init__(self, *, code: int) -> None:
        super().__init__(f"code {code}")
        self.code = code


@attrs.frozen
class FrozenError(LookupError):
    number: int


def raised(function: Any, *args: Any) -> Exception:
    with pytest.raises(Exception) as caught:  # noqa: PT011
        function(*args)
    return caught.value


EXCEPTIONS = [
    KeyError("ada"),
    KeyError(uuid.UUID(int=1)),
    KeyError((1, datetime.date(2026, 1, 2)), {3: b"\xff"}),
    ValueError("a", [1], None, {"\0dict": 1}),
    raised(open, "/nowhere/at all"),
    raised(b"\xff".decode),
    raised(json.loads, "{"),
    urllib.error.URLError(OSError(2, "gone")),
    HTTPException(status_code=http.HTTPStatus.NOT_FOUND, detail="no user"),
    CustomNewError(code=7),
    FrozenError(4),
]


def is_equivalent(one: Any, other: Any) -> bool:
    if not isinstance(one, Exception):
        return type(one) is type(other) and bool(one == other)
    names = ("errno", "filename", "object", "start", "number")
    values = [(one.args, other.args), (vars(one), vars(other))]
    return (
        (type(one), str(one)) == (type(other), str(other))
        and all(repr(mine) == repr(theirs) for mine, theirs in values)
        and all(getattr(one, name, None) == getattr(other, name, None) for name in names)
    )


@pytest.mark.parametrize("error", EXCEPTIONS, ids=repr)
def test_exception_round_trips_unchanged(error: Exception) -> None:
    for known in ((type(error),), (Exception,)):
        assert is_equivalent(
            decode_absent_error(json.loads(json.dumps(encode_absent_error(error, known))), known), error
        )
    restored = decode_failure(encode_failure(error))
    assert restored is not None
    assert restored.__notes__ == ["raised by the loader of another process"]
    del restored.__notes__
    assert is_equivalent(restored, error)


def test_exception_that_cannot_round_trip_is_marked_unshareable() -> None:
    unknown = json.dumps(["nowhere", "LostError", "it is gone", ["it is gone"], {}]).encode()
    assert isinstance(decode_failure(unknown), LoadFailedError)
    cyclic = ValueError()
    cyclic.itself = cyclic  # type: ignore[attr-defined]
    for error in (ValueError(object()), cyclic, ExceptionGroup("two", [ValueError()])):
        assert encode_failure(error) == UNSHAREABLE_ERROR_MESSAGE
        assert encode_absent_error(error, (Exception,)) is None
    assert encode_failure(ValueError("x" * ENCODED_ERROR_BYTES_MAX)) == UNSHAREABLE_ERROR_MESSAGE
    assert isinstance(decode_failure(UNSHAREABLE_ERROR_MESSAGE), LoadFailedError)


def test_plain_exception_format_is_compatible_with_earlier_versions() -> None:
    assert repr(decode_absent_error(["KeyError", ["ada"]], (KeyError,))) == "KeyError('ada')"
    assert json.loads(encode_failure(KeyError("ada"))) == ["builtins", "KeyError", "'ada'", ["ada"], {}]
    with pytest.raises(UnreadableValueError):  # its attributes were not stored
        decode_absent_error(["HTTPException", []], (HTTPException,))
    with pytest.raises(UnreadableValueError):
        decode_absent_error(["KeyError", ["ada"]], (ValueError,))


def test_absent_errors_of_the_same_name_keep_their_classes() -> None:
    kinds = tuple(type("NotFoundError", (Exception,), {"__module__": name}) for name in ("users", "orders"))
    assert [type(decode_absent_error(encode_absent_error(kind(), kinds), kinds)) for kind in kinds] == [
        *kinds
    ]


def test_decoding_neither_imports_modules_nor_instantiates_non_exceptions() -> None:
    for module, name in (("this", "Error"), ("subprocess", "Popen"), ("builtins", "KeyboardInterrupt")):
        encoded = json.dumps([module, name, "", ["true"], {}]).encode()
        assert isinstance(decode_failure(encoded), LoadFailedError)


def test_cancellation_and_cache_errors_are_not_shared_with_waiters() -> None:
    assert (
        encode_failure(KeyboardInterrupt())
        == encode_failure(UsageError("no"))
        == encode_failure(None)
        == NO_RESULT_MESSAGE
    )
    assert decode_failure(NO_RESULT_MESSAGE) is None


def test_serialization_error_releases_all_waiters() -> None:
    encoded = encode_failure(SerializationError(object(), "it is no JSON"))
    assert encoded == UNSHAREABLE_ERROR_MESSAGE
    assert isinstance(decode_failure(encoded), LoadFailedError)


def test_exception_is_shared_only_with_waiters_of_the_same_variant() -> None:
    variants = [encode_variant(marks) for marks in ("", "tuple", "enum")]
    for holder in variants:
        for waiter in variants:
            error = decode_failure(encode_failure(KeyError("a"), holder), waiter)
            assert type(error) is (KeyError if holder == waiter else LoadFailedError)
