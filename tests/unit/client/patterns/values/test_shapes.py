"""Cached results are reconstructed from the function's return annotation. These tests need no server."""

import datetime
import decimal
import enum
import http
import json
import uuid
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, NamedTuple, NewType, Optional, TypedDict
from zoneinfo import ZoneInfo

import attrs
import pydantic
import pytest
from django.utils.safestring import SafeString
from starlette.responses import Response

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import MSGPACK, PICKLE, Cache, SerializationError
from pycluster.client.patterns.values.serializers import NATIVE_TYPES_BY_SERIALIZER
from pycluster.client.patterns.values.shapes import shape_of_result

NUMBER = uuid.UUID(int=7)
DAY = datetime.date(2026, 1, 2)


class Colour(enum.Enum):
    RED = "red"


@dataclass
class Picture:
    data: bytes
    thumbnail: bytes | str | None = None


class Point(NamedTuple):
    x: int
    day: datetime.date


@dataclass(frozen=True)
class User:
    name: str
    colour: Colour = Colour.RED
    friends: tuple[User, ...] = ()
    length: int = field(init=False, default=3)


@attrs.frozen
class Order:
    _number: uuid.UUID
    prices: dict[int, decimal.Decimal]


@dataclass
class Page[T]:
    items: list[T]
    next: Page[T] | None = None


@dataclass
class UserPage(Page[User]):
    pass


class Team(TypedDict, total=False):
    lead: User
    parts: list[Team]


class Strict(pydantic.BaseModel, extra="forbid"):
    width: int

    @pydantic.computed_field  # type: ignore[prop-decorator]
    @property
    def area(self) -> int:
        return self.width**2


class Basket(pydantic.BaseModel):
    owner: str = pydantic.Field(alias="belongsTo")
    added: datetime.datetime
    prices: dict[int, decimal.Decimal] = {}


class Row(TypedDict):
    name: str


Name = NewType("Name", str)
ADA = User("ada", friends=(User("grace"),))


def returning(hint: Any) -> Callable[[], Any]:
    def function() -> Any: ...

    function.__annotations__["return"] = hint
    return function


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (User, ADA),
        (list[User], [ADA]),
        (Sequence[User], [ADA]),
        (Optional[User], None),  # noqa: UP045  the old way to write it
        (User | None, ADA),
        (User | Order | int, 5),
        (User | Order, Order(NUMBER, {1: decimal.Decimal("1.50")})),
        (dict[str, list[User]], {"a": [ADA]}),
        (Mapping[uuid.UUID, Point], {NUMBER: Point(1, DAY)}),
        (tuple[int, datetime.date], (1, DAY)),
        (set[int], {1, 2}),
        (frozenset[Colour], frozenset({Colour.RED})),
        (Counter[str], Counter("abba")),
        (Counter, Counter([1, 1])),
        (OrderedDict[str, int], OrderedDict(b=1, a=2)),
        (datetime.timedelta, datetime.timedelta(1, 2, 3)),
        (datetime.datetime, datetime.datetime(2026, 1, 2, tzinfo=ZoneInfo("Asia/Tokyo"))),
        (http.HTTPStatus, http.HTTPStatus.OK),
        (list[SafeString], [SafeString("a")]),
        (list[bytes], [b"\xff", b""]),
        (dict[str, bytes | None], {"a": b"\xff", "b": None}),
        (dict[bytes, int], {b"\xff": 1}),
        (list[User | bytes | str], [ADA, b"a", "a"]),
        (Picture, Picture(b"\xff", "plain")),
        (Annotated[User, "of the shop"], ADA),
        (Page[User], Page([ADA], Page([ADA]))),
        (dict[str, Page[datetime.date]], {"a": Page([DAY])}),
        (UserPage, UserPage([ADA])),
        (Team, {"lead": ADA, "parts": [{"lead": ADA}]}),
        (list[Strict], [Strict(width=2)]),
        (
            list[Basket],
            [Basket(belongsTo="ada", added=datetime.datetime(2026, 1, 2), prices={1: decimal.Decimal(2)})],
        ),
    ],
    ids=str,
)
def test_typed_result_round_trips(hint: Any, value: Any) -> None:
    shape = shape_of_result(returning(hint), frozenset())
    assert shape is not None
    restored = shape.decode(json.loads(json.dumps(shape.encode(value))))
    assert restored == value
    assert type(restored) is type(value)
    assert repr(restored) == repr(value)


@pytest.mark.parametrize(
    "hint",
    [
        int,
        str | None,
        bytes,
        bytes | None,
        bytes | str,
        list[int],
        dict[str, Any],
        Any,
        None,
        Row,
        Name,
        Iterator[int],
        object,
    ],
    ids=str,
)
def test_json_native_types_need_no_conversion(hint: Any) -> None:
    assert shape_of_result(returning(hint), frozenset()) is None


def test_unsupported_return_type_is_rejected_at_decoration() -> None:
    with pytest.raises(UsageError, match=r'returns starlette.*Response.*serializer to "pickle"'):
        Cache(Cluster()).cached(ttl=1)(returning(list[Response]))
    with pytest.raises(UsageError, match=r"returns collections\.defaultdict"):
        Cache(Cluster()).cached(ttl=1)(returning(defaultdict[str, int]))
    with pytest.raises(UsageError, match=r"returns starlette.*Response"):
        Cache(Cluster()).cached(ttl=1)(returning(Page[Response]))
    assert Cache(Cluster(), serializer=PICKLE).cached(ttl=1)(returning(Response))
    assert Cache(Cluster(), serializer=MSGPACK).cached(ttl=1)(returning(set[int]))


def test_value_that_does_not_match_its_annotation_is_rejected() -> None:
    shape = shape_of_result(returning(User), frozenset())
    assert shape is not None
    with pytest.raises(SerializationError):
        shape.encode({"name": "ada"})


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (list[dict[str, User]], [defaultdict(None, a=ADA)]),
        (list[tuple[int, datetime.date]], [Point(1, DAY)]),
        (dict[str, datetime.time], {"a": datetime.time(1, tzinfo=ZoneInfo("Asia/Tokyo"))}),
    ],
    ids=str,
)
def test_nested_value_that_would_change_type_is_rejected(hint: Any, value: Any) -> None:
    shape = shape_of_result(returning(hint), frozenset())
    assert shape is not None
    with pytest.raises(SerializationError):
        shape.encode(value)


def test_union_member_is_encoded_by_its_position() -> None:
    for hint, plain in ((User | Order, 0), (Order | User, 1)):
        shape = shape_of_result(returning(hint), frozenset())
        assert shape is not None
        assert shape.encode(ADA)[0] == plain


def test_str_or_bytes_union_encoding_is_backward_compatible() -> None:
    shape = shape_of_result(returning(Picture), frozenset())
    assert shape is not None
    assert shape.encode(Picture(b"", "a"))["thumbnail"] == "a"
    assert shape.decode({"data": "", "thumbnail": "a"}) == Picture("", "a")  # type: ignore[arg-type]


def test_msgpack_needs_no_conversion_for_bytes() -> None:
    assert (
        shape_of_result(returning(dict[str, list[bytes]]), NATIVE_TYPES_BY_SERIALIZER[MSGPACK.code]) is None
    )
