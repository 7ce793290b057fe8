"""Calls whose cache keys must be the same in all releases, so that their clients invalidate each other.

Run with an earlier release's interpreter and client, it prints that release's keys:

    PYTHONPATH=tests OLD_PYTHON -c 'from support.key_samples import main; main()'

It therefore uses only the public API, and the syntax of Python 3.11.
"""

import collections
import contextlib
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import ipaddress
import json
import pathlib
import typing
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Any

import attrs
import pydantic
from django.utils.datastructures import MultiValueDict
from django.utils.safestring import SafeString

from pycluster.client import Cluster, UsageError
from pycluster.client.patterns import Cache

T = typing.TypeVar("T")


class Colour(enum.Enum):
    RED = 1


class Size(str, enum.Enum):  # noqa: UP042  # its format differs from that of a StrEnum
    SMALL = "s"


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass(frozen=True)
class Query:
    term: Any
    term2: Any = None


class Preset(Query, enum.Enum):
    ALL = "*", 1


@attrs.frozen
class Span:
    start: Any


class Message(pydantic.BaseModel, extra="allow"):
    text: Any = ""
    role: str = "user"


class Session(pydantic.BaseModel):
    _token: str = "secret"


class Page(pydantic.BaseModel, typing.Generic[T]):  # noqa: UP046
    item: T


Point = collections.namedtuple("Point", "x y")
EMOJI = "é\U0001f600\U0001fae8\u2ffc"
"""The last two are more recent than Unicode 14."""

PLAIN: dict[str, Any] = {
    "int": 7,
    "numeric str": "7",
    "str": "it's a:b\n",
    "long str": "x" * 300,
    "emoji": EMOJI,
    "long emoji": EMOJI * 40,
    "primitives": [None, True, 1.5, -0.0, 1e22, b"\xff", EMOJI],
    "none": None,
    "bytes": b"a",
    "safe string": SafeString("a"),
    "tuples": ((), (1,), (1, "a")),
    "named tuple": Point(1, [2]),
    "dict": {"b": 1, "a": {2: (3,)}},
    "ordered dict": collections.OrderedDict(b=1, a=2),
    "counter": collections.Counter("abb"),
    "default dict": collections.defaultdict(list, a=[1]),
    "multi-dict": MultiValueDict({"b": ["1", "2"], "a": ["3"]}),
    "enum": Colour.RED,
    "str enum": Size.SMALL,
    "flag": Access.READ | Access.WRITE,
    "dataclass enum": Preset.ALL,
    "enums": [Colour.RED, Size.SMALL, Access(0), Preset.ALL],
    "date": datetime.date(2026, 1, 2),
    "datetime": datetime.datetime(2026, 1, 2, 3, tzinfo=datetime.UTC),
    "times": [
        datetime.datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin")),
        datetime.time(1, 2, tzinfo=datetime.timezone(datetime.timedelta(hours=-5))),
        datetime.timedelta(days=-1, microseconds=1),
    ],
    "decimal": decimal.Decimal("1.50"),
    "uuid": uuid.UUID(int=7),
}
DEFAULT_KEY_ONLY: dict[str, Any] = {
    "sets": [set(), {"b", "a"}, frozenset({(1, 2)})],
    "dataclass": Query(EMOJI, {"b": (1,), "a": Colour.RED}),
    "attrs": Span(Query(1)),
    "model": Message(text=EMOJI, role="bot"),
    "model with unset fields": Message(),
    "model with extra fields": Message.model_validate({"page": 2}),
    "model with private state": Session(),
    "generic model": Page[int](item=1),
    "generic model of a union": Page[list[int | None]](item=[None]),
    "models": [Message(text=number, role="user") for number in range(40)],
}
TEMPLATE_ONLY: dict[str, Any] = {
    "path": pathlib.Path("/a/b"),
    "paths": [pathlib.Path("a"), pathlib.PureWindowsPath("c:/b")],
    "address": ipaddress.ip_address("2001:db8::1"),
    "numbers": [fractions.Fraction(1, 2), 1j],
    "url": pydantic.HttpUrl("https://example.org/a?b=c"),
}


def one(value: Any) -> None: ...


def many(first: Any, second: Any = "en", *more: Any, flag: bool = False, **options: Any) -> None: ...


class Shop:
    @classmethod
    def name(cls, value: Any) -> None: ...


def closure(captured: Any) -> Callable[[Any], Any]:
    def inner(value: Any) -> Any:
        return [(captured, item) for item in value]

    return inner


def sample_keys() -> dict[str, str]:
    """Return the key of each sample call."""
    keys = {}

    def add(name: str, function: Any, template: str | None, *args: Any, **kwargs: Any) -> None:
        cache = Cache(Cluster("127.0.0.1", 1), prefix="p:", enabled=False)
        keys[name] = cache.cached(60, key=template)(function).key(*args, **kwargs)

    for name, value in (PLAIN | DEFAULT_KEY_ONLY).items():
        add(f"default key: {name}", one, None, value)
    for name, value in (PLAIN | TEMPLATE_ONLY).items():
        add(f"template: {name}", one, "k:{value}", value)
    captured = {"class": pathlib.Path, "module": json, "function": closure(1)}
    for name, value in (captured | PLAIN | DEFAULT_KEY_ONLY).items():
        with contextlib.suppress(UsageError):  # the value is mutable
            add(f"closure: {name}", closure(value), None, 1)
    add("all kinds of parameters", many, None, 1, "de", 2, 3, z=1, a=2)
    add("defaults", many, None, first=1)
    add("partial", functools.partial(many, (1,), flag=True, theme="dark"), None)
    add("class method", Shop.name, None, 1)
    add("conversions", many, "{{{first!r}}}:{second!s:>3}:{more[0]:%Y}:{flag.real}", "a", 1, PLAIN["date"])
    add("str of an object", one, "k:{value!s}", Query(1))
    return keys


def main() -> None:
    print(json.dumps(sample_keys(), indent=1))
