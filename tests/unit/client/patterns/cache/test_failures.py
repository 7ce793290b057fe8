"""What a loader raised is raised in other processes too, and from the cache, exactly as it was."""

from __future__ import annotations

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
from pycluster.client.patterns.cache.failures import (
    BYTES_MAX,
    NOTHING,
    UNTOLD,
    describe,
    kept,
    raised_elsewhere,
    remembered,
)
from pycluster.client.patterns.errors import LoadFailedError, SerializationError, UnreadableValueError


class OwnWayError(Exception):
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
    OwnWayError(code=7),
    FrozenError(4),
]


def same(one: Any, other: Any) -> bool:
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
def test_an_exception_comes_back_as_it_was(error: Exception) -> None:
    for known in ((type(error),), (Exception,)):
        assert same(remembered(json.loads(json.dumps(kept(error, known))), known), error)
    again = raised_elsewhere(describe(error))
    assert again is not None
    assert again.__notes__ == ["raised by the loader of another process"]
    del again.__notes__
    assert same(again, error)


def test_what_would_come_back_changed_is_left_to_each_callers_own_loader() -> None:
    unknown = json.dumps(["nowhere", "LostError", "it is gone", ["it is gone"], {}]).encode()
    assert isinstance(raised_elsewhere(unknown), LoadFailedError)
    looped = ValueError()
    looped.itself = looped  # type: ignore[attr-defined]
    for error in (ValueError(object()), looped, ExceptionGroup("two", [ValueError()])):
        assert describe(error) == UNTOLD
        assert kept(error, (Exception,)) is None
    assert describe(ValueError("x" * BYTES_MAX)) == UNTOLD
    assert isinstance(raised_elsewhere(UNTOLD), LoadFailedError)


def test_earlier_versions_read_plain_exceptions_and_theirs_are_read() -> None:
    assert kept(KeyError("ada"), (KeyError,)) == ["KeyError", ["ada"]]
    assert json.loads(describe(KeyError("ada"))) == ["builtins", "KeyError", "'ada'", ["ada"], {}]
    with pytest.raises(UnreadableValueError):  # its attributes are not there
        remembered(["HTTPException", []], (HTTPException,))
    with pytest.raises(UnreadableValueError):
        remembered(["KeyError", ["ada"]], (ValueError,))


def test_a_message_can_neither_import_nor_make_anything_but_exceptions() -> None:
    for module, name in (("this", "Error"), ("subprocess", "Popen"), ("builtins", "KeyboardInterrupt")):
        said = json.dumps([module, name, "", ["true"], {}]).encode()
        assert isinstance(raised_elsewhere(said), LoadFailedError)


def test_cancellations_and_troubles_of_the_cache_say_nothing() -> None:
    assert describe(KeyboardInterrupt()) == describe(UsageError("no")) == describe(None) == NOTHING
    assert raised_elsewhere(NOTHING) is None


def test_a_value_that_cannot_be_stored_releases_all_who_wait() -> None:
    said = describe(SerializationError(object(), "it is no JSON"))
    assert said == UNTOLD
    assert isinstance(raised_elsewhere(said), LoadFailedError)
