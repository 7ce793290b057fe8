"""Converts attrs classes to and from plain CBOR values by their type annotations, and validates all input.

A field may be `bool`, `int` (signed, 64 bits), `str`, `bytes`, an enum (its value), a slot range
(`[start, end]`), an attrs class (a map of its fields), `X | None`, `tuple[X, ...]` (an array) or
`Mapping[str, X]`. A value of the wrong type, a missing field, or a value that a validator rejects raises
:class:`MessageError`, which names the field. Unknown fields are ignored for forward compatibility: they come
from a later release, which must work without these fields.

A field is encoded under its attribute name, unless :func:`wire_names` pins another name.
"""

import abc
import enum
import types
import typing
from collections.abc import Callable, Mapping
from functools import cache, cached_property
from operator import attrgetter
from typing import Any
from weakref import WeakValueDictionary

import attrs
import cbor2

from pycluster.cluster.slots import SlotRange

LATER = "later"
"""The metadata key that marks a field added in a later release. Such a field is omitted while it has its
default value, so that processes of the previous release can still decode the message.
"""

INT_MIN, INT_MAX = -(2**63), 2**63 - 1


_pinned_names: dict[type, dict[str, str]] = {}


class MessageError(ValueError):
    """A peer's message or the body of a state file does not match its schema."""


class _MismatchError(Exception):
    """A value does not match its type. The path to the value is built up as the exception propagates."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text, self.path = text, ""

    def prepend_path(self, part: str) -> None:
        """Prepend the name or index of the enclosing field to the path."""
        self.path = part + self.path


@attrs.frozen
class Codec:
    """The encoder and decoder for one type. `decode` raises :class:`_MismatchError` for invalid input."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


@attrs.frozen
class SharedRecord:
    """The base class of immutable records that are part of many messages and files.

    Such a record is encoded only once, and decoding reuses an equal record that is still in memory.
    """

    @cached_property
    def _plain(self) -> object:
        plain = _record_codec(typing.cast(Any, type(self))).encode(self)
        _shared_records[type(self), cbor2.dumps(plain)] = self
        return plain


_shared_records: WeakValueDictionary[tuple[type, bytes], SharedRecord] = WeakValueDictionary()


class PackedRecord(abc.ABC):
    """The base class of records that encode themselves as bytes once a map of their fields is too slow."""

    __slots__ = ()

    @abc.abstractmethod
    def pack(self) -> bytes | None:
        """Return the packed record, or None to encode its fields."""

    @classmethod
    @abc.abstractmethod
    def unpack(cls, packed: bytes) -> PackedRecord:
        """Decode the result of `pack`. Raises `ValueError` or `TypeError` for invalid input."""


def wire_names[C: type](**names: str) -> Callable[[C], C]:
    """Class decorator that encodes fields under other names, given as `attribute="wire_name"`.

    Wire names appear in messages between releases, in `bus.state` and in cluster map digests, so they must
    not change when an attribute is renamed.
    """

    def pin(kind: C) -> C:
        if unknown := names.keys() - attrs.fields_dict(kind).keys():
            raise TypeError(f"{kind.__name__} has no field {min(unknown)!r}")
        _pinned_names[kind] = names
        return kind

    return pin


def to_plain(record: object) -> dict[str, Any]:
    """Convert an attrs object to a map of plain CBOR values. The caller must not modify nested maps."""
    plain: dict[str, Any] = _record_codec(typing.cast(Any, type(record))).encode(record)
    return plain


def from_plain[T](kind: type[T], plain: object, name: str) -> T:
    """Build an instance of an attrs class from the map of its fields.

    Args:
        kind: The attrs class.
        plain: The decoded CBOR value, which is untrusted and may have any type.
        name: The name of the value in error messages.

    Raises:
        MessageError: `plain` does not match the class.
    """
    try:
        record: T = codec_of(typing.cast(Any, kind)).decode(plain)
    except _MismatchError as exc:
        raise MessageError(f"{name}{exc.path} {exc.text}") from exc
    return record


@cache
def codec_of(kind: Any) -> Codec:
    """Return the codec for a type. Raises `TypeError` if the type is not supported in messages."""
    if kind in _SCALAR_TYPES:
        return _scalar_codec(kind)
    if kind is SlotRange:
        return Codec(lambda slots: [slots.start, slots.end], _decode_slot_range)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (typing.Union, types.UnionType) and len(arguments) == 2 and types.NoneType in arguments:
        return _optional_codec(codec_of(next(part for part in arguments if part is not types.NoneType)))
    if origin is tuple and len(arguments) == 2 and arguments[1] is Ellipsis:
        return _sequence_codec(codec_of(arguments[0]))
    if origin is Mapping and arguments[0] is str:
        return _mapping_codec(codec_of(arguments[1]))
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return _enum_codec(kind)
    if isinstance(kind, type) and issubclass(kind, SharedRecord):
        return _shared_record_codec(kind)
    if isinstance(kind, type) and issubclass(kind, PackedRecord):
        return _packed_record_codec(kind)
    if isinstance(kind, type) and attrs.has(kind):
        return _record_codec(kind)
    raise TypeError(f"{kind!r} cannot be part of a message")


_SCALAR_TYPES = (bool, int, str, bytes)


def _scalar_codec(kind: type) -> Codec:
    def decode(plain: object) -> object:
        # Use `type()`, because `isinstance()` would accept a bool as an int.
        if type(plain) is not kind:
            raise _MismatchError(f"must be {kind.__name__}, not {type(plain).__name__}")
        return plain

    def decode_int(plain: object) -> object:
        number = typing.cast(int, decode(plain))
        if not INT_MIN <= number <= INT_MAX:
            raise _MismatchError("does not fit into 64 bits")
        return number

    return Codec(lambda value: value, decode_int if kind is int else decode)


def _decode_slot_range(plain: object) -> SlotRange:
    if type(plain) is not list or len(plain) != 2 or any(type(slot) is not int for slot in plain):
        raise _MismatchError("must be a pair of slot numbers")
    try:
        return SlotRange(*plain)
    except ValueError as exc:
        raise _MismatchError(f"is invalid: {exc}") from exc


def _optional_codec(inner: Codec) -> Codec:
    return Codec(
        lambda value: None if value is None else inner.encode(value),
        lambda plain: None if plain is None else inner.decode(plain),
    )


def _sequence_codec(inner: Codec) -> Codec:
    def decode(plain: object) -> tuple[Any, ...]:
        if type(plain) is not list:
            raise _MismatchError(f"must be an array, not {type(plain).__name__}")
        values: list[Any] = []
        try:
            for item in plain:
                values.append(inner.decode(item))
        except _MismatchError as exc:
            exc.prepend_path(f"[{len(values)}]")
            raise
        return tuple(values)

    return Codec(lambda values: [inner.encode(value) for value in values], decode)


def _mapping_codec(inner: Codec) -> Codec:
    def decode(plain: object) -> dict[str, Any]:
        if type(plain) is not dict or not all(type(key) is str for key in plain):
            raise _MismatchError("must be a map with string keys")
        return _decode_items(plain, dict.fromkeys(plain, inner), "[{!r:.60}]")

    return Codec(lambda values: {key: inner.encode(value) for key, value in values.items()}, decode)


def _enum_codec(kind: type[enum.Enum]) -> Codec:
    members = {member.value: member for member in kind}

    def decode(plain: object) -> enum.Enum:
        if type(plain) is not str or plain not in members:
            raise _MismatchError(f"is not a valid {kind.__name__}: {plain!r:.60}")
        return members[plain]

    return Codec(lambda member: member.value, decode)


def _shared_record_codec(kind: type[SharedRecord]) -> Codec:
    decode_new = _record_codec(typing.cast(Any, kind)).decode

    def decode(plain: object) -> object:
        try:
            known = _shared_records.get((kind, cbor2.dumps(plain)))
        except cbor2.CBOREncodeError as exc:
            raise _MismatchError(f"is invalid: {exc}") from exc
        return decode_new(plain) if known is None else known

    return Codec(attrgetter("_plain"), decode)


def _packed_record_codec(kind: type[PackedRecord]) -> Codec:
    fields = _record_codec(typing.cast(Any, kind))

    def decode(plain: object) -> object:
        if type(plain) is not bytes:
            return fields.decode(plain)
        try:
            return kind.unpack(plain)
        except (ValueError, TypeError, cbor2.CBORDecodeError) as exc:
            raise _MismatchError(f"is invalid: {exc.args[0] if exc.args else exc}") from exc

    return Codec(lambda record: record.pack() or fields.encode(record), decode)


@cache
def _record_codec(kind: type[attrs.AttrsInstance]) -> Codec:
    hints = typing.get_type_hints(kind)
    pinned = {name: wire for base in kind.__mro__ for name, wire in _pinned_names.get(base, {}).items()}
    fields = {pinned.get(field.name, field.name): field for field in attrs.fields(kind) if field.init}
    attributes = {name: field.name for name, field in fields.items()}
    codecs = {name: codec_of(hints[field.name]) for name, field in fields.items()}
    required = {name for name, field in fields.items() if field.default is attrs.NOTHING}
    omitted_defaults = {name: field.default for name, field in fields.items() if LATER in field.metadata}

    def encode(record: object) -> dict[str, Any]:
        plain = {name: codec.encode(getattr(record, attributes[name])) for name, codec in codecs.items()}
        for name, default in omitted_defaults.items():
            if getattr(record, attributes[name]) == default:
                del plain[name]
        return plain

    def decode(plain: object) -> object:
        if type(plain) is not dict:
            raise _MismatchError(f"must be a map, not {type(plain).__name__}")
        if not plain.keys() <= codecs.keys():
            plain = {name: value for name, value in plain.items() if name in codecs}
        if not required <= plain.keys():
            raise _MismatchError(f"is missing the field {min(required - plain.keys())!r}")
        values = _decode_items(plain, codecs, ".{}")
        if pinned:
            values = {attributes[name]: value for name, value in values.items()}
        try:
            return kind(**values)
        except (ValueError, TypeError) as exc:
            # The built-in attrs validators pass extra arguments to the exception; only the first is the
            # message.
            raise _MismatchError(f"is invalid: {exc.args[0] if exc.args else exc}") from exc

    return Codec(encode, decode)


def _decode_items(plain: dict[str, Any], codecs: Mapping[str, Codec], path_format: str) -> dict[str, Any]:
    # Format the path only on an error, because a path for every item would dominate the time to decode a
    # large view.
    values: dict[str, Any] = {}
    key = ""
    try:
        for key, item in plain.items():
            values[key] = codecs[key].decode(item)
    except _MismatchError as exc:
        exc.prepend_path(path_format.format(key))
        raise
    return values
