"""Converts results whose types the serializer does not support, guided by the function's return annotation.

Results of ``-> User`` or ``-> dict[str, list[User]]`` are stored as plain values and rebuilt as their classes
on a cache hit. Types that cannot be rebuilt are rejected when the function is decorated.
"""

import base64
import collections
import collections.abc
import dataclasses
import datetime
import decimal
import enum
import functools
import inspect
import types
import typing
import uuid
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.errors import SerializationError, UnreadableValueError
from pycluster.client.patterns.values.annotations import UnresolvedAnnotationError, field_types, return_type
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.times import format_datetime, format_time, parse_datetime

type Change = Callable[[Any], Any]


@attrs.frozen
class Shape:
    """The conversion of one type to and from plain values.

    Attributes:
        to_plain: Converts a value to types that the serializer supports.
        from_plain: Converts a plain value back.
    """

    to_plain: Change
    from_plain: Change

    def encode(self, value: Any) -> Any:
        """Convert to a plain value. Raises SerializationError if it would not round-trip to an equal
        value.
        """
        try:
            plain = self.to_plain(value)
            restored = self.from_plain(plain)
        except Exception as exc:  # the value's own methods can raise any exception
            raise_if_interrupted(exc, lambda: self.from_plain(self.to_plain(value)))
            raise SerializationError(
                value, f"it does not match the function's return annotation: {exc!r}"
            ) from exc
        if type(restored) is not type(value) or restored != value:
            raise SerializationError(value, f"it would be read back as {restored!r:.200}")
        return plain

    def decode(self, plain: Any) -> Any:
        """Rebuild a value from its plain form. Raises UnreadableValueError, for example if its class has
        changed.
        """
        try:
            return self.from_plain(plain)
        except Exception as exc:
            raise_if_interrupted(exc, self.from_plain, plain)
            raise UnreadableValueError(f"it cannot be converted to the annotated type: {exc!r}") from exc


_STDLIB_TYPE_SHAPES: Final[Mapping[type, Shape]] = {
    datetime.datetime: Shape(format_datetime, parse_datetime),
    datetime.date: Shape(datetime.date.isoformat, datetime.date.fromisoformat),
    datetime.time: Shape(format_time, datetime.time.fromisoformat),
    datetime.timedelta: Shape(
        lambda one: [one.days, one.seconds, one.microseconds], lambda parts: datetime.timedelta(*parts)
    ),
    decimal.Decimal: Shape(str, decimal.Decimal),
    uuid.UUID: Shape(str, uuid.UUID),
}
_BYTES_MARKER_KEY: Final = "\0bytes"


def _bytes_to_plain(value: Any) -> Any:
    return {_BYTES_MARKER_KEY: base64.b64encode(value).decode()} if type(value) is bytes else value


def _bytes_from_plain(plain: Any) -> Any:
    return (
        base64.b64decode(plain[_BYTES_MARKER_KEY])
        if type(plain) is dict and _BYTES_MARKER_KEY in plain
        else plain
    )


_BYTES_SHAPE: Final = Shape(_bytes_to_plain, _bytes_from_plain)
"""Encodes nested bytes for JSON. Other values are left unchanged, so that earlier versions can read them."""
_LIST_LIKE_TYPES: Final = (list, tuple, set, frozenset)
_SCALAR_CONVERTERS: Final[Mapping[type, Change]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
}


def shape_of_result(function: Callable[..., Any], native: frozenset[type]) -> Shape | None:
    """Return the conversion for a function's results, or None if none is needed.

    Args:
        function: The function. Without a return annotation, values are stored unconverted.
        native: The non-JSON types that the serializer supports.

    Raises:
        UsageError: the results cannot be rebuilt.
        UnresolvedAnnotationError: the result type is not defined yet; use :func:`shape_at_call_time` later.
    """
    try:
        return _shape_of(return_type(function), native)
    except _UnsupportedTypeError as exc:
        raise UsageError(
            f"{function} returns {exc}, which cannot be rebuilt from JSON or MessagePack; return a "
            'dataclass or plain values, or set the cache option serializer to "pickle"'
        ) from None


def shape_at_call_time(
    loader: Callable[..., Any],
    native: frozenset[type] | None,
    *,
    many: bool = False,
    receiver: type | None = None,
) -> Shape | None:
    """Like :func:`shape_of_result`, but evaluated at call time. Returns None for unsupported annotations.

    Args:
        loader: The function.
        native: The non-JSON types that the serializer supports, or None if it supports all types.
        many: Whether the loader returns a mapping, in which case the shape applies to its values.
        receiver: For an unbound method, the class that it is called on.
    """
    if native is None:
        return None
    try:
        hint = return_type(loader, receiver, at_call=True)
        if many:
            args = typing.get_args(hint)
            hint = args[1] if len(args) == 2 else Any
        return _shape_of(hint, native)
    except _UnsupportedTypeError, UnresolvedAnnotationError:
        return None  # the serializer rejects the value unless it is plain


def no_shape() -> None:
    """Return no shape, for values that the serializer supports natively."""


def _shape_of(hint: Any, native: frozenset[type]) -> Shape | None:
    try:
        shape = _cached_shape(hint, repr(hint), native)
    except TypeError:  # the annotation is unhashable
        shape = _ShapeBuilder(native).shape_for(hint)
    return None if shape is _BYTES_SHAPE else shape  # top-level bytes are stored without a serializer


@functools.lru_cache(maxsize=256)
def _cached_shape(hint: Any, _text: str, native: frozenset[type]) -> Shape | None:
    """Memoize a shape. ``_text`` distinguishes ``A | B`` from ``B | A``, which are equal but encode
    differently.
    """
    return _ShapeBuilder(native).shape_for(hint)


class _UnsupportedTypeError(Exception):
    """Raised for a type that cannot be rebuilt."""


class _ShapeBuilder:
    def __init__(self, native: frozenset[type]) -> None:
        self._native = native
        self._registered: dict[Any, Shape | None] = {}

    def shape_for(self, hint: Any) -> Shape | None:
        """Return the conversion for a type. Raises _UnknownError."""
        if hint in self._registered:  # recursive type
            return Shape(
                lambda one: self._lookup(hint).to_plain(one), lambda one: self._lookup(hint).from_plain(one)
            )
        origin, args = typing.get_origin(hint), typing.get_args(hint)
        if origin is typing.Annotated:
            return self.shape_for(args[0])
        if isinstance(hint, typing.NewType):
            return self.shape_for(hint.__supertype__)
        if origin in (typing.Union, types.UnionType):
            return self._union_shape(
                [arg for arg in args if arg is not type(None)], optional=type(None) in args
            )
        kind = origin or hint
        if not isinstance(kind, type) or kind in (type(None), object, Any):
            return None
        if kind in self._native and not args:
            return None
        if kind in _STDLIB_TYPE_SHAPES:
            return None if kind in self._native else _require_exact_type(kind, _STDLIB_TYPE_SHAPES[kind])
        if kind in _LIST_LIKE_TYPES or kind in (
            collections.abc.Sequence,
            collections.abc.Collection,
            collections.abc.Iterable,
        ):
            return self._list_shape(kind if kind in _LIST_LIKE_TYPES else list, args)
        if kind in (dict, collections.abc.Mapping, collections.abc.MutableMapping):
            return self._dict_shape(dict, args)
        if kind in (collections.Counter, collections.OrderedDict):
            return self._dict_shape(
                kind, (*args, int) if kind is collections.Counter and args else args, always=True
            )
        return self._class_shape(hint, kind)

    def _lookup(self, hint: Any) -> Shape:
        return self._registered.get(hint) or Shape(_identity, _identity)

    def _list_shape(self, kind: type, args: tuple[Any, ...]) -> Shape | None:
        if kind is tuple and args and args[-1] is not Ellipsis:
            return self._fixed_tuple_shape(tuple, tuple, [self.shape_for(arg) for arg in args])
        item = self.shape_for(args[0]) if args else None
        if item is None and (kind is list or kind in self._native):
            return None
        encode, decode = (item.to_plain, item.from_plain) if item else (_identity, _identity)
        return _require_exact_type(
            kind,
            Shape(
                lambda many: [encode(one) for one in many], lambda many: kind([decode(one) for one in many])
            ),
        )

    def _fixed_tuple_shape(
        self, kind: type, make: Callable[[list[Any]], Any], shapes: list[Shape | None]
    ) -> Shape | None:
        if not any(shapes) and kind in self._native:
            return None
        each = [shape or Shape(_identity, _identity) for shape in shapes]
        return _require_exact_type(
            kind,
            Shape(
                lambda row: [shape.to_plain(one) for shape, one in zip(each, row, strict=True)],
                lambda row: make([shape.from_plain(one) for shape, one in zip(each, row, strict=True)]),
            ),
        )

    def _dict_shape(self, kind: type, args: tuple[Any, ...], *, always: bool = False) -> Shape | None:
        key, value = (self.shape_for(args[0]), self.shape_for(args[1])) if len(args) == 2 else (None, None)
        if args[:1] == (str,) or not (args or always):
            if value is None:
                return _require_exact_type(kind, Shape(dict, kind)) if always else None
            encode, decode = value.to_plain, value.from_plain
            return _require_exact_type(
                kind,
                Shape(
                    lambda many: {name: encode(one) for name, one in many.items()},
                    lambda many: kind({name: decode(one) for name, one in many.items()}),
                ),
            )
        if key is None and value is None and self._native and not always:
            return None
        pair = [shape or Shape(_identity, _identity) for shape in (key, value)]
        return _require_exact_type(
            kind,
            Shape(  # stored as pairs, because JSON would turn non-string keys into strings
                lambda many: [[pair[0].to_plain(name), pair[1].to_plain(one)] for name, one in many.items()],
                lambda many: kind({pair[0].from_plain(name): pair[1].from_plain(one) for name, one in many}),
            ),
        )

    def _union_shape(self, members: list[Any], *, optional: bool) -> Shape | None:
        shapes = [self.shape_for(member) for member in members]
        if not any(shapes):
            return None
        if all(shape is None or shape is _BYTES_SHAPE for shape in shapes):
            return _BYTES_SHAPE
        if len(shapes) == 1 and optional and shapes[0] is not None:
            encode, decode = shapes[0].to_plain, shapes[0].from_plain
            return Shape(
                lambda one: None if one is None else encode(one),
                lambda one: None if one is None else decode(one),
            )
        each = [shape or Shape(_identity, _identity) for shape in shapes]
        kinds = [typing.get_origin(member) or member for member in members]

        def to_plain(value: Any) -> Any:
            if value is None:
                return None
            matches = [index for index, kind in enumerate(kinds) if type(value) is kind]
            matches += [index for index, kind in enumerate(kinds) if isinstance(value, kind)]
            return [matches[0], each[matches[0]].to_plain(value)]

        return Shape(to_plain, lambda plain: None if plain is None else each[plain[0]].from_plain(plain[1]))

    def _class_shape(self, hint: Any, kind: type) -> Shape | None:
        if hasattr(kind, "model_validate") and hasattr(kind, "model_dump"):  # a pydantic model
            model: Any = hint
            return Shape(
                lambda one: one.model_dump(mode="json", by_alias=True, round_trip=True), model.model_validate
            )
        if issubclass(kind, enum.Enum):
            return Shape(lambda one: one.value, kind)
        if issubclass(kind, tuple) and hasattr(kind, "_make"):  # a NamedTuple
            hints = _resolve_field_types(hint, kind)
            fields = [self.shape_for(hints.get(name, Any)) for name in kind._fields]  # type: ignore[attr-defined]
            return self._fixed_tuple_shape(kind, kind._make, fields)
        if dataclasses.is_dataclass(kind):
            return self._dataclass_shape(
                hint, kind, {one.name: one.name if one.init else "" for one in dataclasses.fields(kind)}
            )
        if attrs.has(kind):
            return self._dataclass_shape(
                hint, kind, {one.name: one.alias if one.init else "" for one in attrs.fields(kind)}
            )
        if typing.is_typeddict(kind):
            return self._typed_dict_shape(hint, kind)
        if inspect.isabstract(kind) or getattr(kind, "_is_protocol", False):
            return None
        if kind is bytes:
            return _BYTES_SHAPE
        if kind in (str, int, float, bool):
            return None
        for base, to_plain in _SCALAR_CONVERTERS.items():
            if issubclass(kind, base):
                return _require_exact_type(kind, Shape(to_plain, kind))
        raise _UnsupportedTypeError(f"{kind.__module__}.{kind.__qualname__}")

    def _typed_dict_shape(self, hint: Any, kind: type) -> Shape | None:
        self._registered[hint] = None
        shapes = {name: self.shape_for(one) for name, one in _resolve_field_types(hint, kind).items()}
        if not any(shapes.values()):
            del self._registered[hint]
            return None
        fields = {name: shape or Shape(_identity, _identity) for name, shape in shapes.items()}
        shape = self._registered[hint] = _require_exact_type(
            dict,
            Shape(
                lambda row: {name: fields[name].to_plain(one) for name, one in row.items()},
                lambda row: {name: fields[name].from_plain(one) for name, one in row.items()},
            ),
        )
        return shape

    def _dataclass_shape(self, hint: Any, kind: Any, arguments: Mapping[str, str]) -> Shape:
        """Return the shape of a dataclass or attrs class.

        ``arguments`` maps each field to its ``__init__`` parameter, or to "" if the field has ``init=False``.
        """
        self._registered[hint] = None
        hints = _resolve_field_types(hint, kind)
        fields = {
            name: self.shape_for(hints.get(name, Any)) or Shape(_identity, _identity) for name in arguments
        }

        def build(plain: Mapping[str, Any]) -> Any:
            values = {name: fields[name].from_plain(one) for name, one in plain.items()}
            instance = kind(**{arguments[name]: one for name, one in values.items() if arguments[name]})
            for name, one in values.items():
                if not arguments[name]:
                    object.__setattr__(instance, name, one)
            return instance

        shape = Shape(
            lambda one: {name: field.to_plain(getattr(one, name)) for name, field in fields.items()}, build
        )
        self._registered[hint] = shape
        return shape


def _resolve_field_types(hint: Any, kind: type) -> dict[str, Any]:
    """Return a class's field types, substituting type arguments such as ``User`` in ``Page[User]``."""
    type_arguments = _type_arguments(kind, typing.get_args(hint))
    return {name: _substitute(one, type_arguments) for name, one in field_types(kind).items()}


def _type_arguments(kind: type, args: tuple[Any, ...]) -> dict[Any, Any]:
    """Map the type variables of a class and its bases to their type arguments."""
    type_arguments = dict(zip(getattr(kind, "__parameters__", ()), args, strict=False))
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        origin = typing.get_origin(base) or base
        if isinstance(origin, type) and origin is not typing.Generic:
            type_arguments |= _type_arguments(
                origin, tuple(_substitute(arg, type_arguments) for arg in typing.get_args(base))
            )
    return type_arguments


def _substitute(hint: Any, type_arguments: Mapping[Any, Any]) -> Any:
    """Substitute the type variables in ``hint``."""
    if isinstance(hint, typing.TypeVar):
        return type_arguments.get(hint, Any)
    variables = () if isinstance(hint, type) else getattr(hint, "__parameters__", ())
    return hint[tuple(type_arguments.get(one, Any) for one in variables)] if variables else hint


def _require_exact_type(kind: type, shape: Shape) -> Shape:
    """Restrict a shape to instances of exactly ``kind``, because a subclass would be read back as its
    base.
    """

    def to_plain(value: Any) -> Any:
        if type(value) is not kind:
            raise TypeError(f"a {type(value).__name__} would be read back as {kind.__name__}")
        return shape.to_plain(value)

    return Shape(to_plain, shape.from_plain)


def _identity(value: Any) -> Any:
    return value
