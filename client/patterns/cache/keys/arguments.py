"""Encodes an argument exactly, and in the same way in every process.

An encoding has two parts. The *text* goes into the key. It is the same in all releases, so that their clients
invalidate each other's values. The *marks* hold everything else that a function can observe, such as the
class of a tuple or the order of a dict. They go into the call's variant, so calls that differ only in their
marks invalidate each other, but do not share a result. The marks of tuples and enums are those of 0.9.0,
whose results therefore stay valid.
"""

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import inspect
import uuid
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

import attrs

from pycluster.client.patterns.cache.keys.unicode_escapes import escape_recent_characters
from pycluster.client.patterns.values.forms import Form
from pycluster.client.patterns.values.library_types import FORMS, form_name, frame_form

type Encoding = tuple[str, str]
"""The text and the marks."""
type _Encoder = Callable[[Any], Encoding]

TEXT_LENGTH_MAX: Final = 200
"""Longer argument strings are hashed, because keys use memory too."""
PRIMITIVE_TYPES: Final = frozenset({int, str, float, bool, bytes, type(None)})
REPR_TYPES: Final = (datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, enum.Enum)
"""The text of these types is their ``repr``."""
PRIMITIVE_BASES: Final = (str, bytes, int, float)
ADDRESS_TEXT: Final = " at 0x"

# By name, so that no module has to be imported.
_STR_TYPES: Final = frozenset(
    {
        *("builtins.bytearray", "builtins.complex", "builtins.range", "fractions.Fraction"),
        *("pathlib.PurePath", "ipaddress._IPAddressBase", "zoneinfo.ZoneInfo"),
        *("pydantic.networks._BaseUrl", "pydantic.networks._BaseMultiHostUrl", "pydantic.networks.NameEmail"),
        *("pydantic_core._pydantic_core.Url", "pydantic_core._pydantic_core.MultiHostUrl"),
    }
)
"""The classes whose ``str`` identifies their instances."""
_DERIVED_ATTRIBUTES: Final = frozenset({"_attrs_cached_hash", "__orig_class__"})
_CLASSES_MAX: Final = 1_024


class NoEncodingError(Exception):
    """A value has no exact encoding. The message describes the part that has none."""


def encode_argument(value: Any) -> Encoding:
    """Return the text and the marks of a value. Raises NoEncodingError."""
    try:
        text, marks = _encode(value)
    except RecursionError:
        raise NoEncodingError(f"a {type(value).__name__} that contains itself") from None
    return escape_recent_characters(text), escape_recent_characters(marks)


def has_encoding(value: Any) -> bool:
    """Return whether :func:`encode_argument` accepts a value."""
    try:
        encode_argument(value)
    except NoEncodingError:
        return False
    return True


def shorten(text: str) -> str:
    """Return ``text``, or its digest if it is too long for a key."""
    return text if len(text) <= TEXT_LENGTH_MAX else _digest(text)


def qualified_name(definition: Any) -> str:
    """Return the full name of a class or a function. A ``multiprocessing`` child renames the main module."""
    module = definition.__module__
    return f"{'__main__' if module == '__mp_main__' else module}.{definition.__qualname__}"


@functools.lru_cache(maxsize=_CLASSES_MAX)
def is_scalar(kind: type) -> bool:
    """Return whether a class has an encoding, and its instances are single values with a readable ``str``."""
    return (
        kind in PRIMITIVE_TYPES
        or issubclass(kind, (*PRIMITIVE_BASES, *REPR_TYPES))
        or not _base_names(kind).isdisjoint({*_STR_TYPES, "numpy.generic"})
    )


def is_scalar_value(value: object) -> bool:
    """Return whether the class of a value :func:`is_scalar`."""
    kind: type = type(value)
    return is_scalar(kind)


def enum_repr(member: enum.Enum) -> str:
    """Return the ``repr`` of an enum's member, without the parts that depend on the process."""
    text, value = repr(member), member._value_
    has_address = ADDRESS_TEXT in text and not isinstance(value, (str, bytes))
    if has_address or (isinstance(value, (set, frozenset)) and len(value) > 1):
        return f"<{type(member).__name__}.{member._name_}>"
    if type(member).__repr__ is enum.Enum.__repr__ and dataclasses.is_dataclass(member):
        return f"<{type(member).__name__}.{member._name_}: {value!r}>"  # Python 3.12 dropped the class name
    return text


def _encode(value: Any) -> Encoding:
    kind: type = type(value)
    return (repr(value), "") if kind in PRIMITIVE_TYPES else _encoder(kind)(value)


@functools.lru_cache(maxsize=_CLASSES_MAX)
def _encoder(kind: Any) -> _Encoder:
    """Return the encoder of a class that is not primitive. Raises NoEncodingError."""
    name, bases = qualified_name(kind), _base_names(kind)
    if issubclass(kind, enum.Enum):
        return functools.partial(_encode_enum, name)
    if not bases.isdisjoint({"pandas.Timestamp", "pandas.Timedelta"}):
        return functools.partial(_encode_pandas_time, name)
    if issubclass(kind, REPR_TYPES):
        return functools.partial(_encode_repr, "" if kind in (*REPR_TYPES, datetime.datetime) else name)
    for base, encode in _BUILTIN_ENCODERS.items():
        if issubclass(kind, base):
            return encode if kind is base else _subclass_encoder(kind, encode)
    if hasattr(kind, "model_validate") and hasattr(kind, "model_fields"):
        return _model_encoder(kind)
    if kind.__hash__ is not object.__hash__ and (dataclasses.is_dataclass(kind) or attrs.has(kind)):
        return _record_encoder(kind)
    if not bases.isdisjoint(_STR_TYPES):
        return lambda value: _hashed(name, (str(value), ""))
    if "pydantic.types._SecretBase" in bases:
        return lambda secret: _hashed(name, _encode(secret.get_secret_value()))
    # A subclass of `ndarray` can have more state, such as a mask.
    if name in ("numpy.ndarray", "numpy.memmap") or "numpy.generic" in bases:
        return lambda array: _hashed(name, _encode_numpy(array))
    if name == "array.array":
        return lambda array: _hashed(name, (array.typecode + hashlib.blake2b(array).hexdigest(), ""))
    if form := frame_form(kind):
        return functools.partial(_encode_content, name, form)
    if issubclass(kind, datetime.tzinfo) and (zone := form_name(kind)):
        return functools.partial(_encode_content, name, FORMS[zone])
    raise NoEncodingError(f"a value of type {kind.__name__}")


def _base_names(kind: type) -> set[str]:
    return set(map(qualified_name, kind.__mro__))


def _digest(text: str) -> str:
    data = escape_recent_characters(text).encode("utf-8", "surrogateescape")
    return hashlib.blake2b(data, digest_size=20).hexdigest()


def _hashed(name: str, content: Encoding) -> Encoding:
    """Hash an object's text, which may hold secrets that any user who can list keys could read."""
    return f"{name}({_digest(content[0])})", content[1]


def _encode_enum(name: str, member: enum.Enum) -> Encoding:
    text = enum_repr(member)
    is_named = text.startswith(f"<{type(member).__name__}.{member._name_}: ")
    return text, name if is_named else f"{name}.{member._name_ or member._value_}"


def _encode_repr(marks: str, value: Any) -> Encoding:
    if ADDRESS_TEXT in (text := repr(value)):
        raise NoEncodingError(f"a {type(value).__name__} whose repr has a memory address")
    return text, marks


def _encode_numpy(array: Any) -> Encoding:
    if array.dtype.hasobject:
        raise NoEncodingError(f"an array of dtype {array.dtype}")
    text = f"{array.dtype.descr}{array.shape}{hashlib.blake2b(array.tobytes()).hexdigest()}"
    return text, "fortran" if array.flags.fnc else ""


def _encode_pandas_time(name: str, value: Any) -> Encoding:
    """Mark what the ``repr`` of a ``Timestamp`` or a ``Timedelta`` omits."""
    marks = f"{name}[{value.unit}]"
    if isinstance(value, datetime.datetime):
        marks += f"{value.fold}{qualified_name(type(value.tzinfo))}({value.tzname()})"
    return _encode_repr(marks, value)


def _encode_content(name: str, form: Form, value: Any) -> Encoding:
    try:
        parts = form.content_of(value)
    except ValueError as exc:
        raise NoEncodingError(f"a {type(value).__name__} that {exc}") from exc
    text, marks = _encode_list([None if type(one) is bytes else one for one in parts])
    digests = {at: hashlib.blake2b(one).hexdigest() for at, one in enumerate(parts) if type(one) is bytes}
    return _hashed(name, (f"{text}{digests}", shorten(marks)))


# Collections.


def _encode_each(values: Iterable[Any]) -> tuple[list[str], str]:
    """Return the text of each value, and their joined marks."""
    texts, marks = list[str](), list[str]()
    for value in values:
        kind: type = type(value)
        if kind in PRIMITIVE_TYPES:
            texts.append(repr(value))
        else:
            text, own = _encoder(kind)(value)
            if own:
                marks.append(f"{len(texts)}={own}")
            texts.append(text)
    return texts, f"[{','.join(marks)}]" if marks else ""


def _encode_list(values: Iterable[Any]) -> Encoding:
    texts, marks = _encode_each(values)
    return f"[{','.join(texts)}]", marks


def _encode_tuple(values: Iterable[Any]) -> Encoding:
    text, marks = _encode_list(values)
    return text, f"builtins.tuple{marks}"


def _encode_set(values: Collection[Any]) -> Encoding:
    members = sorted(map(_encode, values))
    marks = "".join([f"{index}({own})" for index, (_, own) in enumerate(members) if own])
    return f"{{{','.join([text for text, _ in members])}}}" if members else "set()", marks


def _encode_dict(value: Any) -> Encoding:
    pairs, sizes = value.items(), ""
    if callable(getattr(type(value), "lists", None)):  # in a multi-dict, `items` has one value per key
        pairs = [(key, group[0] if len(group) == 1 else tuple(group)) for key, group in value.lists()]
        sizes = str([len(group) for _, group in value.lists()])
    texts, marks = _encode_each([part for pair in pairs for part in pair])
    items = [f"{key}:{item}" for key, item in zip(texts[::2], texts[1::2], strict=True)]
    if not isinstance(value, collections.OrderedDict) and (ordered := sorted(items)) != items:
        marks += f"order{sorted(range(len(items)), key=items.__getitem__)}"
        items = ordered
    return f"{{{','.join(items)}}}", marks + sizes


def _marked(mark: str, encoding: Encoding) -> Encoding:
    return encoding[0], f"{mark}({encoding[1]})"


_BUILTIN_ENCODERS: Final[dict[type, _Encoder]] = {
    str: lambda value: (str.__repr__(value), ""),
    bytes: lambda value: (bytes.__repr__(value), ""),
    int: lambda value: (int.__repr__(value), ""),
    float: lambda value: (float.__repr__(value), ""),
    list: _encode_list,
    tuple: _encode_tuple,
    set: _encode_set,
    frozenset: lambda values: _marked("frozenset", _encode_set(values)),
    dict: _encode_dict,
    frozendict: lambda value: _marked("frozendict", _encode_dict(value)),
}


def _subclass_encoder(kind: type, encode_base: _Encoder) -> _Encoder:
    """Encode a subclass of a built-in type like its base, and mark its class and its attributes."""
    name = f"{qualified_name(kind)}{getattr(kind, '_fields', '')}"
    known = _derived_attributes(kind)

    def encode(value: Any) -> Encoding:
        text, marks = encode_base(value)
        if isinstance(value, collections.defaultdict) and (factory := value.default_factory) is not None:
            if not hasattr(factory, "__qualname__") or "<" in factory.__qualname__:
                raise NoEncodingError("a defaultdict whose factory is not a class or a top-level function")
            marks += qualified_name(factory)
        return text, f"{name}({marks}){_attribute_marks(value, known)}"

    return encode


# Value objects.


def _fields_encoder(kind: type, names: Iterable[str]) -> _Encoder:
    """Encode an object's fields like a dict of them."""
    labels = sorted((f"{name!r}:", name) for name in names)

    def encode(value: Any) -> Encoding:
        texts, marks, name = [], "", ""
        try:
            for label, name in labels:
                field = getattr(value, name)
                field_kind: type = type(field)
                if field_kind in PRIMITIVE_TYPES:
                    texts.append(f"{label}{field!r}")
                else:
                    text, own = _encoder(field_kind)(field)
                    texts.append(label + text)
                    if own:
                        marks += f"{name}({own})"
        except NoEncodingError as exc:
            raise NoEncodingError(f"{exc} in {kind.__name__}.{name}") from None
        except AttributeError as exc:
            raise NoEncodingError(f"a {kind.__name__} without its field {name}") from exc
        return f"{{{','.join(texts)}}}", marks

    return encode


def _model_encoder(kind: Any) -> _Encoder:
    name, encode_fields = qualified_name(kind), _fields_encoder(kind, kind.model_fields)
    usual_state = None, set(kind.model_fields), None
    usual_end = ",".join(_encode_each(usual_state)[0])

    def encode(model: Any) -> Encoding:
        text, marks = encode_fields(model)
        state = model.__pydantic_extra__, model.__pydantic_fields_set__, model.__pydantic_private__
        if state == usual_state:
            return f"{name}({_digest(f'[{text},{usual_end}]')})", marks
        texts, state_marks = _encode_each(state)
        return _hashed(name, (f"[{text},{','.join(texts)}]", marks + state_marks))

    return encode


def _record_encoder(kind: Any) -> _Encoder:
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else attrs.fields(kind)
    names = [one.name for one in fields]
    name, encode_fields = qualified_name(kind), _fields_encoder(kind, names)
    known = _derived_attributes(kind).union(names)

    def encode(record: Any) -> Encoding:
        text, marks = encode_fields(record)
        return _hashed(name, (text, marks + _attribute_marks(record, known)))

    return encode


def _derived_attributes(kind: type) -> frozenset[str]:
    """Return the attributes that only memoize what an object's other state determines."""
    names = {name for name, one in inspect.getmembers_static(kind) if "cached_prop" in type(one).__name__}
    # attrs replaces a slotted class's cached properties with slots, which its `__getattr__` fills.
    for base in filter(attrs.has, kind.__mro__):
        if "__getattr__" in vars(base):
            names.update(vars(base).get("__slots__", ()))
    return _DERIVED_ATTRIBUTES | names


def _attribute_marks(value: Any, known: frozenset[str]) -> str:
    """Encode an object's attributes other than ``known``, such as those that ``__post_init__`` has set."""
    state: Any = object.__getstate__(value)
    if isinstance(state, tuple):  # the dict and the slots
        state = {**(state[0] or {}), **state[1]}
    if not state or known.issuperset(state):
        return ""
    names = [name for name in state if name not in known]
    return "".join(_fields_encoder(type(value), names)(value))
