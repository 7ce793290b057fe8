"""Results that applications commonly return, each with its return annotation."""

import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import ipaddress
import logging
import pathlib
import pkgutil
import re
import types
import typing
import urllib.parse
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Annotated, Any, Literal, NamedTuple, TypedDict

import attrs
import pydantic

type Case = Callable[[], tuple[Any, Any]]

DAY = datetime.date(2026, 1, 2)
MOMENT = "2026-01-02T03:04:05+02:00"


class Size(enum.Enum):
    SMALL = 1
    LARGE = (2, 3)


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    x: int
    day: datetime.date = DAY


class Row(TypedDict):
    point: Point


@dataclasses.dataclass
class Box[T]:
    item: T


class Words:
    def __init__(self, text: str) -> None:
        self.words = text.split()


def size_of(text: str) -> Any:
    return Size.LARGE if text else Size.SMALL


@dataclasses.dataclass
class Link:
    text: str

    def __post_init__(self) -> None:
        self.parts, self.words = urllib.parse.urlparse(self.text), Words(self.text)
        self.log, self.options = logging.getLogger("links"), types.SimpleNamespace(depth=1)
        self._measure()

    def _measure(self) -> None:
        self.size = size_of(self.text)


@dataclasses.dataclass
class Lazy:
    @functools.cached_property
    def point(self) -> Any:
        return Point(1)


@attrs.define
class LazySlots:
    @functools.cached_property
    def point(self) -> Any:
        return Point(1)


@attrs.define
class Converted:
    size: Any = attrs.field(converter=size_of)


class Derived(pydantic.BaseModel):
    text: str
    _size: Any = None
    _box: Any = pydantic.PrivateAttr(default_factory=lambda: Box(1))
    _point: Any = Point(1)

    def model_post_init(self, _context: Any) -> None:
        self._size = size_of(self.text)

    @functools.cached_property
    def words(self) -> Any:
        return Words(self.text)


@pydantic.dataclasses.dataclass
class Validated:
    day: datetime.date


@dataclasses.dataclass
class Finalized:
    name: str

    def __del__(self) -> None:
        self.name = ""


class Pickled:
    def __init__(self, text: str) -> None:
        self.text = text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Pickled) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)

    def __reduce__(self) -> tuple[Any, ...]:
        return Pickled, (self.text,)


def used(value: Any, name: str) -> tuple[Any, Any]:
    getattr(value, name)
    return type(value), value


def in_model(hint: Any, given: Any) -> Case:
    """Return a model with one field. A string is the name of its type, which is imported on demand."""

    def build() -> tuple[Any, Any]:
        model = pydantic.create_model(
            "Model", field=(pkgutil.resolve_name(hint) if isinstance(hint, str) else hint, ...)
        )
        return model, model(field=given)

    return build


def custom(kind: Any, parse: Callable[[Any], Any], dump: Callable[[Any], Any], given: Any) -> Case:
    return in_model(Annotated[kind, pydantic.PlainValidator(parse), pydantic.PlainSerializer(dump)], given)


def subclass(base: type, dump: Callable[[Any], Any], given: Any, parser: str = "") -> Case:
    kind = type("Subclass", (base,), {"__module__": __name__})
    return custom(kind, getattr(kind, parser) if parser else lambda one: kind(one), dump, given)


_FIELD_TYPES: list[tuple[Any, Any]] = [
    *((str, "é"), (bytes, b"a"), (int, 7), (float, 0.1), (bool, True), (complex, "1+2j"), (None, None)),
    *((decimal.Decimal, "1.50"), (fractions.Fraction, "-1/3"), (uuid.UUID, "0" * 32), (re.Pattern, "a+")),
    *((datetime.datetime, MOMENT), (datetime.date, DAY), (datetime.time, "03:04Z"), (datetime.timedelta, 90)),
    *((pathlib.Path, "/a"), (pathlib.PurePath, "a"), (pathlib.PureWindowsPath, "C:/a")),
    *((ipaddress.IPv4Address, "127.0.0.1"), (ipaddress.IPv6Network, "::/64"), (zoneinfo.ZoneInfo, "UTC")),
    *((list[Point], [[1]]), (tuple[int, ...], [1]), (set[int], [1]), (frozenset[str], ["a"])),
    *((dict[int, Access], {1: 3}), (collections.deque[int], [1]), (typing.Counter[str], {"a": 1})),
    *((collections.OrderedDict[str, int], {"a": 1}), (collections.defaultdict[str, list[int]], {"a": [1]})),
    *((typing.Sequence[int], [1]), (typing.Mapping[str, int], {"a": 1}), (Literal["a", 1], 1)),
    *((Size, 1), (Box[Point], {"item": [1]}), (Validated, {"day": DAY}), (Point | None, None)),
    *((pydantic.RootModel[list[int]], [1]), (pydantic.Json[list[int]], "[1]"), (Any, {"a": [1]})),
]
_PYDANTIC_TYPES = {
    "AnyUrl AnyHttpUrl HttpUrl": "https://example.com",
    "AnyWebsocketUrl WebsocketUrl": "ws://example.com/a",
    "FileUrl": "file:///a",
    "FtpUrl": "ftp://example.com",
    "PostgresDsn": "postgres://a:1,b:2/shop",
    "CockroachDsn": "cockroachdb://a/shop",
    "AmqpDsn": "amqp://a",
    "RedisDsn": "redis://a",
    "MongoDsn": "mongodb://a,b",
    "KafkaDsn": "kafka://a",
    "NatsDsn": "nats://a",
    "MySQLDsn": "mysql://a",
    "MariaDBDsn": "mariadb://a",
    "ClickHouseDsn": "clickhouse://a",
    "SnowflakeDsn": "snowflake://a",
    "EmailStr NameEmail": "ada@example.com",
    "IPvAnyAddress IPvAnyInterface IPvAnyNetwork": "::1",
    "AwareDatetime PastDatetime": MOMENT,
    "NaiveDatetime FutureDatetime": "2999-01-02T03:04",
    "PastDate": DAY,
    "FutureDate": "2999-01-02",
    "PositiveInt NonNegativeInt StrictInt PositiveFloat FiniteFloat JsonValue": 1,
    "ByteSize": "1KiB",
    "Base64Bytes Base64Str Base64UrlBytes Base64UrlStr StrictStr": "YWJj",
    "UUID4": "12345678-1234-4234-8234-123456789012",
    "FilePath": __file__,
    "DirectoryPath": "/",
    "NewPath": "/no such file",
}
_EXTRA_TYPES = {
    "color.Color": "red",
    "coordinate.Coordinate": (1.5, 2.5),
    "coordinate.Latitude coordinate.Longitude epoch.Number epoch.Integer": 15,
    "country.CountryAlpha2": "DE",
    "country.CountryAlpha3": "DEU",
    "country.CountryNumericCode": "276",
    "country.CountryShortName": "Germany",
    "currency_code.ISO4217 currency_code.Currency": "EUR",
    "domain.DomainStr": "example.com",
    "iban.IBAN": "DE89370400440532013000",
    "isbn.ISBN": "9780306406157",
    "language_code.LanguageAlpha2": "de",
    "language_code.ISO639_3": "deu",
    "mac_address.MacAddress": "00:00:5e:00:53:01",
    "mime_types.MimeType": "text/plain",
    "mongo_object_id.MongoObjectId": "5f9f2f4b9d3c5a7b4c7e6c1d",
    "path.ResolvedDirectoryPath": "/",
    "payment.PaymentCardNumber": "4242424242424242",
    "pendulum_dt.DateTime": MOMENT,
    "pendulum_dt.Date": "2026-01-02",
    "pendulum_dt.Time": "03:04:05",
    "pendulum_dt.Duration": "P1Y2DT3H",
    "phone_numbers.PhoneNumber": "+1 650 253 0000",
    "routing_number.ABARoutingNumber": "122105155",
    "s3.S3Path": "s3://bucket/a/b",
    "script_code.ISO_15924": "Latn",
    "semantic_version.SemanticVersion": "1.2.3-rc.1",
    "timezone_name.TimeZoneName": "Asia/Tokyo",
    "ulid.ULID": "01BTGNYV6HRNK8K8VKZASZCFP0",
}

CASES: dict[str, Case] = {
    **{f"field of {hint}": in_model(hint, given) for hint, given in _FIELD_TYPES},
    **{
        name: in_model(f"{package}.{name}", given)
        for package, table in (("pydantic", _PYDANTIC_TYPES), ("pydantic_extra_types", _EXTRA_TYPES))
        for names, given in table.items()
        for name in names.split()
    },
    "pendulum in UTC": in_model("pydantic_extra_types.pendulum_dt.DateTime", "2026-01-02T03:04:05Z"),
    "subclass of datetime": subclass(datetime.datetime, str, MOMENT, "fromisoformat"),
    "subclass of date": subclass(datetime.date, str, "2026-01-02", "fromisoformat"),
    "subclass of time": subclass(datetime.time, str, "03:04", "fromisoformat"),
    "subclass of timedelta": subclass(datetime.timedelta, lambda one: one.days, 2),
    "subclass of Decimal": subclass(decimal.Decimal, str, "1.50"),
    "subclass of Fraction": subclass(fractions.Fraction, str, "1/3"),
    "subclass of UUID": subclass(uuid.UUID, str, "0" * 32),
    "subclass of path": subclass(pathlib.PurePosixPath, str, "/a"),
    "subclass of IPv4Address": subclass(ipaddress.IPv4Address, str, "127.0.0.1"),
    **{f"subclass of {one.__name__}": subclass(one, list, [1]) for one in (list, set, frozenset, tuple)},
    "subclass of dict": subclass(dict, dict, {"a": 1}),
    "own pickling": custom(Pickled, Pickled, lambda one: one.text, "a"),
    "class from a validator": custom(Any, lambda x: Point(x), lambda one: one.x, 1),
    "__post_init__": lambda: (Link, Link("https://example.com/a")),
    "model_post_init": lambda: used(Derived(text="a"), "words"),
    "cached_property": lambda: used(Lazy(), "point"),
    "cached_property in a slot": lambda: used(LazySlots(), "point"),
    "converter": lambda: (Converted, Converted("a")),
    "finalizer": lambda: (Finalized, Finalized("a")),
    "generic": lambda: (Box[Box[Point]], Box(Box(Point(1)))),
    "TypedDict": lambda: (list[Row], [{"point": Point(1)}]),
    "enums": lambda: (tuple[Size, Access], (Size.SMALL, Access(7))),
}
