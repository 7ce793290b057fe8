"""Serializers for cached values. A value that would not round-trip to an equal value is rejected.

JSON is the default, because every language can read it. MessagePack is more compact and supports more Python
types. Pickle supports nearly all types, but lets anyone who can write to the cache execute code in its
readers. A cache therefore reads pickles only if it was created with :data:`PICKLE`.
"""

import datetime
import decimal
import json
import pickle
import uuid
from collections.abc import Callable, Mapping
from itertools import repeat
from typing import Any, Final, Protocol

from pycluster.client.errors import UsageError
from pycluster.client.forks import defer_forks
from pycluster.client.patterns.errors import SerializationError, UnpicklableError, UnreadableValueError
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.times import format_datetime, format_time, parse_datetime


class Serializer(Protocol):
    """Converts values to and from bytes.

    A custom serializer needs a ``code`` other than ``b``, ``j``, ``m`` and ``p``.
    """

    @property
    def code(self) -> bytes:
        """A single byte, stored with each value, that identifies the serializer."""

    def dumps(self, value: Any) -> bytes:
        """Serialize a value. Raises SerializationError if it would not round-trip to an equal value."""

    def loads(self, data: bytes) -> Any:
        """Deserialize a value. Any exception that recurs is treated as corrupt data."""


class JsonSerializer:
    """JSON. Rejects values that JSON would silently change: tuples, subclasses, non-string keys and NaN."""

    code = b"j"
    _advice = 'return JSON types only, or create the cache with serializer="msgpack" or "pickle"'

    def dumps(self, value: Any) -> bytes:
        try:
            data = _encode_json(value).encode("utf-8")
            # A miss returns the loader's value and a hit returns the decoded value, so the two values must
            # not differ.
            round_trips = has_only_plain_types(value, _JSON_SCALAR_TYPES)
        except (TypeError, ValueError, RecursionError) as exc:
            raise SerializationError(value, f"{_describe_unsupported(value) or exc}; {self._advice}") from exc
        if not round_trips:
            raise SerializationError(value, f"{_describe_unsupported(value)}; {self._advice}")
        return data

    def loads(self, data: bytes) -> Any:
        # `json.loads` would first check for options, other encodings and surrounding whitespace.
        text = data.decode()
        try:
            value, end = _scan_json(text, 0)
        except StopIteration:
            end = -1
        return value if end == len(text) else json.loads(text)


_encode_json: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode
_scan_json: Final = json.JSONDecoder().scan_once  # type: ignore[attr-defined]
_JSON_SCALAR_TYPES: Final[frozenset[type]] = frozenset({str, int, float, bool, type(None)})
_TEXT_TYPE: Final = frozenset({str})


def has_only_plain_types(value: Any, scalars: frozenset[type] = _JSON_SCALAR_TYPES | {bytes}) -> bool:
    """Return whether a value consists of ``scalars``, lists, and dicts whose keys are strings."""
    if type(value) is dict:
        if not _TEXT_TYPE.issuperset(map(type, value)):
            return False
        value = value.values()
    elif type(value) is not list:
        return type(value) in scalars
    return scalars.issuperset(map(type, value)) or all(map(has_only_plain_types, value, repeat(scalars)))


def _describe_unsupported(value: Any, path: str = "value") -> str | None:
    """Describe the first part of a value that JSON does not preserve, or return None if there is none."""
    if type(value) is dict:
        for key, item in value.items():
            if type(key) is not str:
                return f"a key of {path} is {type(key).__name__}, which JSON would convert to a string"
            if (found := _describe_unsupported(item, f"{path}[{key!r}]")) is not None:
                return found
        return None
    if type(value) is list:
        problems = (_describe_unsupported(item, f"{path}[{index}]") for index, item in enumerate(value))
        return next((found for found in problems if found is not None), None)
    if isinstance(value, float) and (value != value or value in (float("inf"), float("-inf"))):
        return f"{path} is {value}, which JSON cannot represent"
    return None if type(value) in _JSON_SCALAR_TYPES else f"{path} is {type(value).__name__}"


class MsgpackSerializer:
    """MessagePack, extended with tuples, sets, dates, decimals and UUIDs. Requires the ``msgpack``
    package.
    """

    code = b"m"

    def __init__(self) -> None:
        self._pack: Callable[..., bytes] | None = None
        self._unpack: Callable[..., Any] | None = None

    def dumps(self, value: Any) -> bytes:
        if self._pack is None:
            self._import_msgpack()
        assert self._pack is not None
        try:
            return self._pack(value, default=self._to_extension, strict_types=True)
        except SerializationError as exc:
            raise SerializationError(value, exc.reason) from None
        except (TypeError, ValueError, OverflowError, RecursionError) as exc:
            raise SerializationError(value, str(exc)) from exc

    def loads(self, data: bytes) -> Any:
        if self._unpack is None:
            self._import_msgpack()
        assert self._unpack is not None
        return self._unpack(data, ext_hook=self._from_extension, strict_map_key=False)

    def dump_tree(self, tree: Any, convert: Callable[[int], Any]) -> bytes:
        """Serialize a value of MessagePack's own types. ``convert`` replaces an integer beyond 64 bits."""
        if self._pack is None:
            self._import_msgpack()
        assert self._pack is not None
        return self._pack(tree, default=convert, strict_types=True, unicode_errors="surrogatepass")

    def load_tree(self, data: bytes, read: Callable[[dict[str, Any]], Any]) -> Any:
        """Deserialize the result of :meth:`dump_tree`, and replace each map with what ``read`` returns."""
        if self._unpack is None:
            self._import_msgpack()
        assert self._unpack is not None
        return self._unpack(data, object_hook=read, unicode_errors="surrogatepass")

    def _import_msgpack(self) -> None:
        try:
            with defer_forks():
                import msgpack
        except ImportError as exc:
            raise UsageError("MSGPACK requires the msgpack package: pip install msgpack") from exc
        self._pack, self._unpack, self._ext_type = msgpack.packb, msgpack.unpackb, msgpack.ExtType

    def _to_extension(self, value: Any) -> Any:
        for code, (kind, to_plain, _) in MSGPACK_EXTENSION_TYPES.items():
            if type(value) is kind:
                return self._ext_type(code, self.dumps(to_plain(value)))
        raise SerializationError(
            value, f"it contains {type(value).__name__}, which MessagePack does not support"
        )

    def _from_extension(self, code: int, data: bytes) -> Any:
        if code not in MSGPACK_EXTENSION_TYPES:
            raise ValueError(f"unknown MessagePack extension code {code}")
        return MSGPACK_EXTENSION_TYPES[code][2](self.loads(data))


MSGPACK_EXTENSION_TYPES: Final[dict[int, tuple[type, Callable[[Any], Any], Callable[[Any], Any]]]] = {
    1: (tuple, list, tuple),
    2: (set, list, set),
    3: (frozenset, list, frozenset),
    4: (datetime.datetime, format_datetime, parse_datetime),
    5: (datetime.date, datetime.date.isoformat, datetime.date.fromisoformat),
    6: (decimal.Decimal, str, decimal.Decimal),
    7: (uuid.UUID, lambda value: value.bytes, lambda data: uuid.UUID(bytes=data)),
    8: (datetime.timedelta, lambda d: [d.days, d.seconds, d.microseconds], lambda d: datetime.timedelta(*d)),
    9: (datetime.time, format_time, datetime.time.fromisoformat),
}
"""Maps each extension code to a type and its conversions to and from plain values. Codes are never reused."""


class PickleSerializer:
    """Pickle. Supports any Python object, but lets anyone who can write to the cache execute code in
    readers.
    """

    code = b"p"

    def __reduce__(self) -> str:
        return "PICKLE"  # other code compares it by identity

    def dumps(self, value: Any) -> bytes:
        try:
            return pickle.dumps(value, protocol=5)
        except Exception as exc:  # pickling an object can raise any exception
            raise_if_interrupted(exc, pickle.dumps, value, 5)
            raise UnpicklableError(value, str(exc) or repr(exc)) from exc

    def loads(self, data: bytes) -> Any:
        return pickle.loads(data)


JSON: Final = JsonSerializer()
MSGPACK: Final = MsgpackSerializer()
PICKLE: Final = PickleSerializer()

_SERIALIZERS_BY_NAME: Final[Mapping[str, Serializer]] = {"json": JSON, "msgpack": MSGPACK, "pickle": PICKLE}


def resolve_serializer(
    given: Serializer | str, by_name: Mapping[str, Serializer] = _SERIALIZERS_BY_NAME
) -> Serializer:
    """Resolve a serializer object or name. Raises UsageError for anything else."""
    serializer = by_name.get(given) if isinstance(given, str) else given
    if serializer is None or not all(hasattr(serializer, name) for name in ("code", "dumps", "loads")):
        raise UsageError(
            f"invalid serializer {given!r}; expected {', '.join(by_name)} or a Serializer object"
        )
    return serializer


BYTES_SERIALIZER_CODE: Final = b"b"
"""The code for bytes values, which are stored unchanged regardless of the serializer."""


class Codec:
    """Writes with the cache's serializer, and reads with it or any safe built-in serializer.

    This lets programs that share a cache use different serializers, or switch serializers.

    Args:
        serializer: Used for all values except bytes.
    """

    def __init__(self, serializer: Serializer) -> None:
        if len(serializer.code) != 1:
            raise UsageError(f"a serializer's code must be one byte, got {serializer.code!r}")
        self.serializer = serializer
        self._readers: dict[int, Callable[[bytes], Any]] = {
            BYTES_SERIALIZER_CODE[0]: bytes,
            JSON.code[0]: JSON.loads,
            MSGPACK.code[0]: MSGPACK.loads,
            serializer.code[0]: pickle.loads if serializer is PICKLE else serializer.loads,
        }

    def dumps(self, value: Any) -> tuple[int, bytes]:
        """Return the serializer code and the serialized value. Raises SerializationError."""
        if type(value) is bytes:
            return BYTES_SERIALIZER_CODE[0], value
        return self.serializer.code[0], self.serializer.dumps(value)

    def can_load(self, code: int) -> bool:
        """Return whether this codec reads the serializer with this code."""
        return code in self._readers

    def loads(self, code: int, data: bytes) -> Any:
        """Deserialize a value. Raises UnreadableValueError."""
        reader = self._readers.get(code)
        if reader is None:
            name = "pickle" if code == PICKLE.code[0] else repr(chr(code))
            raise UnreadableValueError(
                f"it was written with serializer {name}, which this cache is not configured to read"
            )
        try:
            return reader(data)
        except Exception as exc:  # a custom serializer can raise any exception
            raise_if_interrupted(exc, reader, data)
            raise UnreadableValueError(f"{type(exc).__name__}: {exc}") from exc
