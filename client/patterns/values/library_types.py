"""The types of the standard library and of common packages that a result may contain without an annotation.

The table names each type, so a package is imported only when a stored result contains one of its values.
The names and the order of the parts belong to the stored format.
"""

import base64
import collections
import datetime
import functools
import logging
import pkgutil
import re
import uuid
from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter, methodcaller
from typing import Any, Final

from pycluster.client.forks import defer_forks
from pycluster.client.patterns.values.forms import (
    Build,
    Form,
    as_list,
    checked_list,
    first_part,
    import_library,
)
from pycluster.client.patterns.values.pandas_forms import OFFSET, OFFSETS_MODULE, PANDAS_FORMS
from pycluster.client.patterns.values.polars_forms import POLARS_FORMS

ARRAY: Final = "numpy.ndarray"
ARRAY_DATA_PART: Final = 2
BIG_INTEGER: Final = "builtins.int"
DATETIME: Final = "datetime.datetime"
SIMPLE_DATETIME: Final = "datetime"
"""The form of a datetime that ISO 8601 preserves: naive or in UTC, and without ``fold``."""
_DEFAULT_FACTORIES: Final = {
    one.__name__: one for one in (list, dict, set, frozenset, tuple, int, float, str, bytes, bool)
}

_UUID_SAFETY: Final = {one.value: one for one in uuid.SafeUUID}


def qualified_name(kind: type) -> str:
    """Return a name of the class that is the same in the processes of ``multiprocessing``."""
    return f"{'__main__' if kind.__module__ == '__mp_main__' else kind.__module__}.{kind.__qualname__}"


@functools.cache
def builder_for(name: str) -> Build:
    """Return the function that builds the values of a type in :data:`FORMS`, and import its package."""
    form = FORMS[name]
    with defer_forks():
        return form.builder(pkgutil.resolve_name(name))


def are_simple_datetimes(moments: Sequence[datetime.datetime]) -> bool:
    """Return whether all the datetimes have the form :data:`SIMPLE_DATETIME`."""
    zones = set(map(id, map(attrgetter("tzinfo"), moments)))
    return zones <= {id(None), id(datetime.UTC)} and not any(map(attrgetter("fold"), moments))


def _clock_form(kind: type[datetime.datetime | datetime.time]) -> Form:
    def build(text: str, zone: datetime.tzinfo | None, fold: int) -> datetime.datetime | datetime.time:
        return kind.fromisoformat(text).replace(tzinfo=zone, fold=fold)

    def to_plain(text: str, zone: datetime.tzinfo | None, fold: int) -> str:
        key = getattr(zone, "key", None)
        return build(text, zone, fold).isoformat() + (f"[{key}]" if key else "")

    getters = (lambda one: one.replace(tzinfo=None).isoformat(), attrgetter("tzinfo"), attrgetter("fold"))
    return Form(getters, lambda _: build, to_plain)


def _zone_form(
    arguments: Callable[[Any], Sequence[Any]], builder: Callable[[Any], Build] = first_part
) -> Form:
    """Return the form of a time zone, given the scalar arguments that build it."""

    def with_list(kind: Any) -> Build:
        build = builder(kind)
        return lambda args: build(*checked_list(args))

    return Form((lambda one: list(arguments(one)),), with_list, None, is_fallible=True)


def _offset_s(zone: datetime.tzinfo) -> float:
    return (zone.utcoffset(None) or datetime.timedelta()).total_seconds()


def _with_offset(kind: Any) -> Build:
    return lambda offset_s, *name: kind(datetime.timedelta(seconds=offset_s), *name)


def _zone_key(zone: Any) -> list[str]:
    if zone.key is None:
        raise ValueError("was read from a file, so it has no key")
    return [zone.key]


def _reduced_args(zone: Any) -> Any:
    return zone.__reduce__()[1]


def _mapping_form(*getters: Callable[[Any], Any], builder: Callable[[Any], Build] = first_part) -> Form:
    def with_items(kind: Any) -> Build:
        build = builder(kind)
        return lambda keys, values, *rest: build(dict(zip(checked_list(keys), values, strict=True)), *rest)

    return Form((_mapping_keys, lambda one: list(one.values()), *getters), with_items, _plain_mapping)


def _mapping_keys(mapping: Mapping[Any, Any]) -> list[Any]:
    # `Counter[str]()` records its type arguments, which the standard library never reads.
    if names := getattr(mapping, "__dict__", {}).keys() - {"__orig_class__"}:
        raise ValueError(f"has the additional attribute {min(names)}")
    return list(mapping)


def _plain_mapping(keys: list[Any], values: list[Any], *_: Any) -> Any:
    """Return a dict, or a list of pairs if the plain keys are unhashable or no longer distinct."""
    pairs = [list(pair) for pair in zip(checked_list(keys), values, strict=True)]
    try:
        plain: dict[Any, Any] = dict(pairs)
    except TypeError:
        return pairs
    return plain if len(plain) == len(pairs) else pairs


def _factory_name(mapping: collections.defaultdict[Any, Any]) -> str | None:
    if (factory := mapping.default_factory) is not None and factory not in _DEFAULT_FACTORIES.values():
        raise ValueError("has a default_factory that is not a built-in type")
    return None if factory is None else factory.__name__


def _with_factory(kind: Any) -> Build:
    return lambda items, name: kind(None if name is None else _DEFAULT_FACTORIES[name], items)


def _url_builder(kind: Any) -> Build:
    return lambda text: url if str(url := kind(text)) == text else kind(text, preserve_empty_path=True)


def _from_list(kind: Any) -> Build:
    return lambda items, *rest: kind(checked_list(items), *rest)


def _logger_name(logger: logging.Logger) -> str:
    if logging.getLogger(logger.name) is not logger:
        raise ValueError("is not from logging.getLogger")
    return logger.name


def _array_dtype(array: Any) -> str:
    if array.dtype.kind not in "biufcSUMm" or array.dtype.metadata or (array.ndim > 1 and not array.size):
        raise ValueError("holds objects or records, or is an empty matrix")
    if not array.itemsize:
        raise ValueError("has items of no size")
    return str(array.dtype.str)


def _array_builder(kind: Any) -> Build:
    def build(dtype: str, shape: list[int], data: bytes, is_fortran: bool, is_writeable: bool) -> Any:
        flat = import_library("numpy").frombuffer(data, dtype)
        array = kind.copy(flat.reshape(checked_list(shape)), "F" if is_fortran else "C")
        array.flags.writeable = is_writeable
        _array_dtype(array)
        return array

    return build


def _scalar_from_bytes(dtype: str, data: bytes) -> Any:
    (scalar,) = builder_for(ARRAY)(dtype, [1], data, False, True)
    return scalar


def _build_uuid(text: str, safety: int | None) -> uuid.UUID:
    one = object.__new__(uuid.UUID)  # twice as fast as the constructor, which accepts many notations
    object.__setattr__(one, "int", int(text.replace("-", ""), 16))
    object.__setattr__(one, "is_safe", _UUID_SAFETY[safety])
    return one


def _attributes_form(*names: str) -> Form:
    return Form(tuple(map(attrgetter, names)), to_plain=as_list)


_TEXT_TYPES: Final = (
    *("decimal.Decimal", "asyncpg.pgproto.pgproto.UUID", "uuid_utils.UUID"),
    *("pathlib.PosixPath", "pathlib.PurePosixPath", "pathlib.PureWindowsPath"),
    *(f"ipaddress.IPv{version}{kind}" for version in (4, 6) for kind in ("Address", "Network", "Interface")),
)
_NUMPY_SCALAR_TYPES: Final = (
    *("numpy.bool", "numpy.float16", "numpy.float32", "numpy.float64"),
    *("numpy.longlong", "numpy.ulonglong", "numpy.complex64", "numpy.complex128"),
    *(f"numpy.{kind}{bits}" for kind in ("int", "uint") for bits in (8, 16, 32, 64)),
)
_NUMPY_BINARY_TYPES: Final = (
    "numpy.datetime64",
    "numpy.timedelta64",
    "numpy.longdouble",
    "numpy.clongdouble",
)
"""The scalars that no Python type represents exactly."""
_COLUMN_NAME_TYPES: Final = tuple(
    f"sqlalchemy.sql.elements.{name}" for name in ("quoted_name", "_truncated_label", "_anonymous_label")
)

FORMS: Final[Mapping[str, Form]] = {
    **dict.fromkeys(_TEXT_TYPES, Form((str,))),
    **dict.fromkeys(_NUMPY_SCALAR_TYPES, Form((methodcaller("item"),))),
    **dict.fromkeys(("builtins.tuple", "builtins.set", "builtins.frozenset"), Form((list,), _from_list)),
    **dict.fromkeys(("builtins.dict", "builtins.frozendict"), _mapping_form()),
    **dict.fromkeys(("collections.OrderedDict", "collections.Counter"), _mapping_form()),
    **dict.fromkeys(_COLUMN_NAME_TYPES, Form((str.__str__, attrgetter("quote")))),
    **dict.fromkeys(
        _NUMPY_BINARY_TYPES,
        Form(
            (attrgetter("dtype.str"), methodcaller("tobytes")),
            lambda _: _scalar_from_bytes,
            lambda *parts: str(_scalar_from_bytes(*parts)),
        ),
    ),
    "numpy.str_": Form((str.__str__,)),
    "numpy.bytes_": Form((bytes.__bytes__,), lambda kind: lambda data: kind(bytes(memoryview(data)))),
    "uuid.UUID": Form((str, attrgetter("is_safe.value")), lambda _: _build_uuid),
    BIG_INTEGER: Form((hex,), lambda _: lambda text: int(text, 16), None),
    "collections.defaultdict": _mapping_form(_factory_name, builder=_with_factory),
    "collections.deque": Form((list, attrgetter("maxlen")), _from_list),
    "builtins.bytes": Form((lambda one: base64.b64encode(one).decode(),), lambda _: base64.b64decode, None),
    "builtins.bytearray": Form((bytes,), lambda kind: lambda data: kind(memoryview(data))),
    "fractions.Fraction": Form((str,), lambda kind: lambda text: kind(*map(int, text.split("/")))),
    "types.SimpleNamespace": Form((vars,), lambda kind: lambda state: kind(**state), is_fallible=True),
    "logging.Logger": Form((_logger_name,), lambda _: logging.getLogger),
    ARRAY: Form(
        (
            _array_dtype,
            lambda one: list(one.shape),
            methodcaller("tobytes"),
            attrgetter("flags.fnc"),
            attrgetter("flags.writeable"),
        ),
        _array_builder,
        lambda *parts: builder_for(ARRAY)(*parts).tolist(),
    ),
    "builtins.complex": _attributes_form("real", "imag"),
    "builtins.range": _attributes_form("start", "stop", "step"),
    "re.Pattern": Form((attrgetter("pattern"), attrgetter("flags")), lambda _: re.compile, is_fallible=True),
    SIMPLE_DATETIME: Form((datetime.datetime.isoformat,), lambda _: datetime.datetime.fromisoformat),
    DATETIME: _clock_form(datetime.datetime),
    "datetime.time": _clock_form(datetime.time),
    "datetime.date": Form((datetime.date.isoformat,), attrgetter("fromisoformat")),
    "datetime.timedelta": _attributes_form("days", "seconds", "microseconds"),
    "datetime.timezone": _zone_form(lambda one: (_offset_s(one), *one.__getinitargs__()[1:]), _with_offset),
    "zoneinfo.ZoneInfo": _zone_form(_zone_key),
    "pydantic_core._pydantic_core.TzInfo": _zone_form(_reduced_args),
    "pydantic_core._pydantic_core.Url": Form((str,), _url_builder),
    "pydantic_core._pydantic_core.MultiHostUrl": Form((str,), _url_builder),
    "pytz.UTC": _zone_form(_reduced_args, lambda utc: lambda: utc),
    "pytz._FixedOffset": _zone_form(_reduced_args, lambda _: pkgutil.resolve_name("pytz.FixedOffset")),
    "pytz._p": _zone_form(_reduced_args),
    "dateutil.tz.tz.tzutc": _zone_form(lambda _: ()),
    "dateutil.tz.tz.tzoffset": _zone_form(lambda one: (one.tzname(None), _offset_s(one))),
    "psycopg2.tz.FixedOffsetTimezone": _zone_form(lambda one: (_offset_s(one), one._name), _with_offset),
    "pendulum.tz.timezone.Timezone": _zone_form(_zone_key),
    "pendulum.tz.timezone.FixedTimezone": _zone_form(lambda one: (one.offset, one.name)),
    "bson.tz_util.FixedOffset": _zone_form(lambda one: (_offset_s(one), one.tzname(None)), _with_offset),
    "bson.int64.Int64": Form((int,)),
    "msgpack.ext.Timestamp": _attributes_form("seconds", "nanoseconds"),
    **PANDAS_FORMS,
    **POLARS_FORMS,
}
"""Maps the qualified name of each type to its form."""


def frame_form(kind: type) -> Form | None:
    """Return the form of a type of pandas or polars, or None for any other type."""
    name = form_name(kind) or ""
    return PANDAS_FORMS.get(name) or POLARS_FORMS.get(name)


def form_name(kind: type) -> str | None:
    """Return the key of a type in :data:`FORMS`, or None if it has none."""
    if kind.__module__ == "pytz.tzfile":  # pytz has a class for each zone, and one function that builds them
        return "pytz._p"
    if kind.__module__ == OFFSETS_MODULE:
        return OFFSET
    return name if (name := qualified_name(kind)) in FORMS else None
