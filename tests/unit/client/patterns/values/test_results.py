"""A stored result comes back with the same types and state, or is refused. These tests need no server."""

import datetime
import decimal
import enum
import functools
import http
import json
import os
import re
import subprocess
import sys
import uuid
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_interface
from pathlib import Path
from types import GenericAlias
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple, NewType, Optional, Self, TypedDict
from zoneinfo import ZoneInfo

import attrs
import numpy as np
import pydantic
import pytest
import pytz
import sqlalchemy
from asyncpg.pgproto import pgproto
from dateutil import tz
from django.utils.safestring import SafeString
from psycopg2.tz import FixedOffsetTimezone
from sqlalchemy import orm
from starlette.responses import Response
from unit.client.patterns.values.oracle import state_of

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import JSON, MSGPACK, PICKLE, Cache, SerializationError, UnreadableValueError
from pycluster.client.patterns.cache.functions.function_results import FunctionResults
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.values.annotations import return_type
from pycluster.client.patterns.values.envelope import Entry
from pycluster.client.patterns.values.results import ResultCodec, codec_of_loader
from pycluster.client.patterns.values.serializers import Codec, Serializer
from pycluster.client.patterns.values.state_writer import COLUMN_LENGTH_MIN
from pycluster.client.patterns.values.values import ValueCodec

if TYPE_CHECKING:
    from fractions import Fraction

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


class Permission(enum.Flag):
    READ = 1
    WRITE = 2


class Planet(enum.Enum):
    EARTH = (5.9, 6.3)


class Item(pydantic.BaseModel, extra="allow"):
    name: str = pydantic.Field(serialization_alias="title")
    tax: float = pydantic.Field(default=10.5, exclude=True)
    _day: datetime.date | None = None


class Site(pydantic.BaseModel):
    url: pydantic.HttpUrl
    database: pydantic.PostgresDsn
    size: pydantic.ByteSize
    seen: pydantic.AwareDatetime
    parent: Optional["Later"] = None  # noqa: UP037, UP045


class Later(pydantic.BaseModel):
    colour: Colour


class Batch[T](pydantic.BaseModel):
    items: list[T]


class Users(pydantic.RootModel[list[User]]):
    pass


@dataclass(slots=True, frozen=True)
class Slotted:
    day: datetime.date


@dataclass(frozen=True)
class Admin(User):
    level: int = 1


@attrs.frozen(cache_hash=True)
class Hashed:
    name: str


@dataclass
class Account:
    token: Any


@dataclass
class Member(Account):
    home: Planet


@dataclass
class NotFoundError(LookupError):
    id: int


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Base(orm.MappedAsDataclass, orm.DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)


@dataclass
class Sale:
    @functools.cached_property
    def colour(self) -> Colour:
        return Colour.RED


type Tree = User | list[Tree]

ITEM = Item(name="tea", origin=NUMBER)  # type: ignore[call-arg]
ITEM._day = DAY
SALE = Sale()
SALE.colour = Colour.RED
SITE = Site.model_validate(
    {
        "url": "https://example.com/a?b",
        "database": "postgres://a:1,b:2/shop",
        "size": "1KiB",
        "seen": "2026-01-02T03:04:05+02:00",
        "parent": {"colour": "red"},
    }
)
MOMENT = datetime.datetime(2026, 10, 25, 2, 30)
Name = NewType("Name", str)
ADA = User("ada", friends=(User("grace"),))


def returning(hint: Any) -> Callable[[], Any]:
    def function() -> Any: ...

    function.__annotations__["return"] = hint
    return function


def store(hint: Any, value: Any, serializer: Serializer = JSON) -> Entry:
    return ValueCodec(Codec(serializer)).encode_result(ResultCodec(hint), value, 1, 1, b"", 0)


@pytest.mark.parametrize("serializer", [JSON, MSGPACK], ids=["json", "msgpack"])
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
        (Item, ITEM),
        (Any, [2**70, -(2**70), (2**64,)]),
        (Any, [np.datetime64("2026-01"), np.timedelta64(1, "D"), np.longlong(1), np.longdouble(1) / 3]),
        (Any, [np.complex64(1j), np.bytes_(b"a\0"), np.str_("a\0")]),
        (Any, Counter[str]("a")),
        (list[float], [np.float64(0.1), np.float32(0.1), np.int64(1), np.bool(True), np.str_("a")]),
        (User | NotFoundError, NotFoundError(7)),
        (Account, Member(None, Planet.EARTH)),
        (Sale, SALE),
        (Any, frozendict(a=(1, DAY))),
        (Site, SITE),
        (Batch[User], Batch[User](items=[ADA])),
        (Batch[User], Batch(items=[ADA])),
        (Users, Users([ADA])),
        (Slotted, Slotted(DAY)),
        (User, Admin("root")),
        (Page[User], Page[User]([ADA])),
        (Tree, [[ADA], ADA]),
        ("list[User]", [ADA]),
        (list["User"], [ADA]),
        (Permission, Permission.READ | Permission.WRITE),
        (Planet, Planet.EARTH),
        (list[tuple[int, datetime.date] | Point], [Point(1, DAY), (1, DAY)]),
        (dict[str, list[User]], defaultdict(list, a=[ADA])),
        (Any, {"$": "builtins.tuple", "$parts": [(1,)]}),
        (Any, [{1: "a"}, {True: "a"}, float("inf"), -0.0, 1j, "\udc80", range(3), bytearray(b"a")]),
        (Any, [deque([1], 2), re.compile("a", re.IGNORECASE), Path("/a"), ip_interface("::1/64")]),
        (Any, MOMENT.replace(tzinfo=ZoneInfo("Europe/Berlin"), fold=1)),
        (Any, MOMENT.replace(fold=1)),
        (Any, MOMENT.replace(tzinfo=datetime.timezone(datetime.timedelta(hours=1), "CET"))),
        (Any, datetime.time(1, tzinfo=ZoneInfo("Asia/Tokyo"))),
        (datetime.datetime, MOMENT.replace(tzinfo=pytz.utc)),
        (datetime.datetime, MOMENT.replace(tzinfo=pytz.FixedOffset(90))),
        (datetime.datetime, pytz.timezone("Europe/Berlin").localize(MOMENT, is_dst=True)),
        (datetime.datetime, MOMENT.replace(tzinfo=tz.UTC)),
        (datetime.datetime, MOMENT.replace(tzinfo=tz.tzoffset("X", 60))),
        (datetime.datetime, MOMENT.replace(tzinfo=FixedOffsetTimezone(60))),
        (uuid.UUID, pgproto.UUID(str(NUMBER))),
        (list[Strict], [Strict(width=2)]),
        (
            list[Basket],
            [Basket(belongsTo="ada", added=datetime.datetime(2026, 1, 2), prices={1: decimal.Decimal(2)})],
        ),
    ],
)
def test_typed_result_round_trips(hint: Any, value: Any, serializer: Serializer) -> None:
    hint = return_type(returning(hint))
    for result in (value, [value] * COLUMN_LENGTH_MIN):
        entry = store(hint, result, serializer)
        assert state_of(ResultCodec(hint).loads(Codec(serializer), entry)) == state_of(result)
    values = ValueCodec(Codec(serializer))
    assert values.decode(entry) == values.decode(store(hint, [value], serializer)) * COLUMN_LENGTH_MIN


@pytest.mark.parametrize("serializer", [JSON, MSGPACK, PICKLE], ids=["json", "msgpack", "pickle"])
@pytest.mark.parametrize(
    "hint",
    [int, str | None, bytes | str, Sequence[int], dict[str, Any], Any, None, Name, Iterator[int], object],
)
def test_plain_result_is_stored_like_a_value_from_set(hint: Any, serializer: Serializer) -> None:
    entry = store(hint, {"$": [1, None]}, serializer)
    marker = b"!" if serializer is PICKLE else b""  # `pickle.loads` ignores it
    assert (entry.flags, entry.body) == (0, serializer.dumps({"$": [1, None]}) + marker)


@pytest.mark.parametrize(
    ("hint", "value", "plain"),
    [
        (User, User("ada"), {"name": "ada", "colour": "red", "friends": []}),
        (Order, Order(NUMBER, {1: decimal.Decimal(2)}), {"_number": str(NUMBER), "prices": {1: "2"}}),
        (Point, Point(1, DAY), [1, "2026-01-02"]),
        (Item, ITEM, {"name": "tea", "tax": 10.5, "origin": str(NUMBER)}),
        (Users, Users([]), []),
        (pydantic.HttpUrl, SITE.url, "https://example.com/a?b"),
        (Any, MOMENT.replace(tzinfo=ZoneInfo("Asia/Tokyo")), "2026-10-25T02:30:00+09:00[Asia/Tokyo]"),
        (Slotted, {Slotted(DAY): b"a"}, [[{"day": "2026-01-02"}, b"a"]]),
    ],
)
def test_get_returns_plain_values(hint: Any, value: Any, plain: Any) -> None:
    assert state_of(ValueCodec(Codec(JSON)).decode(store(hint, value))) == state_of(plain)


def test_get_keeps_the_extension_types_of_msgpack() -> None:
    entry = store(Slotted, (DAY, {1}, MOMENT, {Slotted(DAY)}), MSGPACK)
    assert ValueCodec(Codec(MSGPACK)).decode(entry) == (DAY, {1}, MOMENT, [{"day": DAY}])


def test_unsupported_return_type_is_rejected_by_the_first_call() -> None:
    for hint in (list[Response], Page[Response], pydantic.SecretStr):
        with pytest.raises(
            UsageError, match=r'returns \S+(Response|SecretStr), which .*serializer to "pickle"'
        ):
            Cache(Cluster()).cached(ttl=1)(returning(hint))()
    assert Cache(Cluster(), serializer=PICKLE).cached(ttl=1)(returning(Response))._site.results.codec_for(())


@pytest.mark.parametrize(
    ("hint", "value", "reason"),
    [
        (Login, [Login(password="hunter2")], r"value\[0\].password is \S+SecretStr, which is a secret"),  # type: ignore[arg-type]
        (Colour, [Colour.RED, print], r"value\[1\] is builtin_function_or_method"),
        (Customer, {"a": Customer(1)}, r"value\['a'\] is \S+Customer, which is an ORM row.*convert it to"),
        (Account, Account((ADA,)), r"value.token\[0\] is \S+User, which no annotation names"),
        (int, http.HTTPStatus.OK, "value is http.HTTPStatus, which no annotation names"),
        (
            Any,
            [defaultdict(lambda: 1)],
            r"value\[0\] is collections.defaultdict, which has a default_factory",
        ),
        (Any, MOMENT.replace(tzinfo=tz.tzlocal()), r"value.tzinfo is \S+tzlocal"),
        (Any, {"a": print}, r"value\['a'\] is builtin_function_or_method"),
    ],
)
def test_refusal_names_the_path_and_pickle(hint: Any, value: Any, reason: str) -> None:
    with pytest.raises(SerializationError, match=f'{reason}.*"pickle"') as caught:
        store(hint, value)
    assert caught.value.value is value
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("serializer", [JSON, MSGPACK], ids=["json", "msgpack"])
def test_cycle_is_refused(serializer: Serializer) -> None:
    account, items = Account(None), list[Any]()
    account.token = account
    items.append(items)
    for hint, value in ((Account, account), (Any, items)):
        with pytest.raises(SerializationError, match="contains itself"):
            store(hint, value, serializer)


def test_hit_runs_no_constructor_or_validator() -> None:
    calls = []

    @dataclass
    class Inner:
        def __post_init__(self) -> None:
            calls.append("constructor")

    class Outer(pydantic.BaseModel):
        inner: Inner
        price: Annotated[int, pydantic.AfterValidator(lambda cents: cents * 100)]

    entry = store(Outer, Outer(inner=Inner(), price=1))
    assert ResultCodec(Outer).loads(Codec(JSON), entry).price == 100
    assert calls == ["constructor"]


def test_cached_hash_is_not_stored() -> None:
    value = Hashed("a")
    for result in ([value], [value] * COLUMN_LENGTH_MIN):
        assert str(hash(value)).encode() not in store(Hashed, result).payload()
        assert set(ResultCodec(Hashed).loads(Codec(JSON), store(Hashed, result))) == {value}


@pytest.mark.parametrize("tag", ["os.getpid", "builtins.print", "object:Account:0", "enum:", 7])
def test_unknown_tag_is_unreadable(tag: Any) -> None:
    entry = store(User, ADA)
    entry.raw = entry.raw[: entry.body_offset] + json.dumps({"$": tag, "$parts": []}).encode()
    with pytest.raises(UnreadableValueError):
        ResultCodec(User).loads(Codec(JSON), entry)


def test_subclass_of_a_json_type_is_refused_unless_an_annotation_names_it() -> None:
    for hint, value in ((Any, OrderedDict(a=SafeString("b"))), (Account, Account(SafeString("b")))):
        with pytest.raises(SerializationError, match="SafeString"):
            store(hint, value)
    assert type(ResultCodec(SafeString).loads(Codec(JSON), store(SafeString, SafeString("b")))) is SafeString


def test_annotations_may_name_classes_that_only_type_checkers_import() -> None:
    @dataclass
    class Share:
        part: Fraction | None
        owner: User

    def load(_: Fraction) -> list[Share]:
        return [Share(None, ADA)]

    entry = store(list[Share], [Share(None, ADA)])
    assert codec_of_loader(load, None).loads(Codec(JSON), entry) == load(None)  # type: ignore[arg-type]


@dataclass
class Node:
    def copy(self) -> list[Self]:
        return [self]

    results = FunctionResults(copy, JSON, Policy.of(1))


@dataclass
class Leaf(Node):
    colour: Colour


def test_self_is_the_class_of_the_receiver() -> None:
    for receiver in (Node(), Leaf(Colour.RED)):
        expected = ResultCodec(GenericAlias(list, type(receiver))).fingerprint
        assert Node.results.codec_for((receiver,)).fingerprint == expected
        assert codec_of_loader(receiver.copy, None).fingerprint == expected


@pytest.mark.extended
def test_fingerprint_is_equal_in_every_process() -> None:
    hint = "Site | Item | Batch[User] | Order | Team | Tree | Permission | Customer"
    code = f"from unit.client.patterns.values.test_results import *; print(ResultCodec({hint}).fingerprint)"
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[4])}
    outputs = [
        subprocess.check_output([sys.executable, "-c", code], env=environment | {"PYTHONHASHSEED": seed})
        for seed in "12"
    ]
    assert outputs[0] == outputs[1] != b"b''\n"


def test_fingerprint_of_an_orm_class_covers_its_unannotated_columns() -> None:
    def fingerprint(column: str) -> bytes:
        base = type("Base", (orm.DeclarativeBase,), {})
        attributes = {
            "__tablename__": "rows",
            column: sqlalchemy.Column(sqlalchemy.Integer, primary_key=True),
        }
        return ResultCodec(type("Row", (base,), attributes)).fingerprint

    assert fingerprint("id") == fingerprint("id") != fingerprint("number")


def test_cache_imports_no_optional_library() -> None:
    libraries = {"pydantic", "sqlalchemy", "django", "numpy", "pytz", "dateutil", "asyncpg", "msgpack"}
    libraries |= {"pandas", "polars", "pyarrow"}
    code = (
        f"import sys; from pycluster.client.patterns import Cache; print(*sys.modules.keys() & {libraries})"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).split() == []


def test_refusal_names_an_undefined_alias() -> None:
    def load() -> UserAlias: ...  # type: ignore[name-defined]  # noqa: F821

    with pytest.raises(SerializationError, match=r"import `UserAlias` .* outside `if TYPE_CHECKING`"):
        store(return_type(load), ADA)
