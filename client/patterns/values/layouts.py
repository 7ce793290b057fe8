"""Where the instances of a class hold their state, and whether they can be rebuilt without its code."""

import dataclasses
import datetime
import decimal
import enum
import types
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

_HEAP_TYPE_FLAG: Final = 1 << 9
_IMMUTABLE_TYPE_FLAG: Final = 1 << 8
_CODE_TYPES: Final = (type, types.ModuleType, types.FunctionType, types.BuiltinFunctionType, types.MethodType)


@attrs.frozen
class BuiltinBase:
    """How the built-in part of a subclass's instance is copied. Neither function runs the subclass's code.

    Attributes:
        kind: The built-in type.
        extract: Returns an instance's value as exactly ``kind``.
        create: Takes the subclass and such a value, and returns an instance.
    """

    kind: type
    extract: Callable[[Any], Any]
    create: Callable[[Any, Any], Any]

    def build(self, subclass: type, value: Any) -> Any:
        """Create an instance from a stored value. Raises TypeError if the value has another type."""
        if type(value) is not self.kind:
            raise TypeError(f"expected {self.kind.__name__}, got {type(value).__name__}")
        return self.create(subclass, value)


def _immutable(kind: Any, extract: Callable[[Any], Any]) -> BuiltinBase:
    return BuiltinBase(kind, extract, kind.__new__)


def _mutable(kind: Any, items: Callable[[Any], Any]) -> BuiltinBase:
    def create(subclass: type, value: Any) -> Any:
        kind.__init__(instance := kind.__new__(subclass), value)
        return instance

    return BuiltinBase(kind, lambda one: kind(items(one)), create)


def _with_fields(kind: Any, *names: str) -> BuiltinBase:
    def create(subclass: type, value: Any) -> Any:
        return kind.__new__(subclass, **{name: getattr(kind, name).__get__(value) for name in names})

    return BuiltinBase(kind, lambda one: create(kind, one), create)


_DATE_FIELDS: Final = ("year", "month", "day")
_TIME_FIELDS: Final = ("hour", "minute", "second", "microsecond", "tzinfo", "fold")
_BUILTIN_BASES: Final[Mapping[type, BuiltinBase]] = {
    one.kind: one
    for one in (
        _immutable(str, str.__str__),
        _immutable(int, int.__int__),
        _immutable(float, float.__float__),
        _immutable(bytes, bytes.__bytes__),
        _immutable(decimal.Decimal, decimal.Decimal),
        _immutable(tuple, lambda one: tuple(tuple.__iter__(one))),
        _immutable(frozenset, lambda one: frozenset(frozenset.__iter__(one))),
        _mutable(list, list.__iter__),
        _mutable(set, set.__iter__),
        _mutable(dict, dict.items),
        _with_fields(datetime.datetime, *_DATE_FIELDS, *_TIME_FIELDS),
        _with_fields(datetime.date, *_DATE_FIELDS),
        _with_fields(datetime.time, *_TIME_FIELDS),
        _with_fields(datetime.timedelta, "days", "seconds", "microseconds"),
    )
}


def refusal_reason(kind: type, *, is_derived: bool = False) -> str | None:
    """Return why the instances of a class cannot be rebuilt from their attributes, or None if they can.

    Args:
        kind: The class.
        is_derived: Whether the code of another class creates the instances, so that none is a sentinel.
    """
    if is_orm_row(kind):
        return "is an ORM row, whose state includes its session and its relationships"
    if hasattr(kind, "get_secret_value"):
        return "is a secret, which would be stored in clear text"
    if issubclass(kind, _CODE_TYPES):
        return "is code, which cached data must not select"
    if issubclass(kind, enum.Enum):
        return None
    if not _can_allocate(kind):
        return "has state outside its attributes"
    if has_declared_fields(kind) or builtin_base(kind) is not None:
        return None
    if hasattr(kind, "__del__"):
        return "has a finalizer"
    return "is compared by identity" if kind.__eq__ is object.__eq__ and not is_derived else None


def builtin_base(kind: type) -> BuiltinBase | None:
    """Return the built-in type whose value the instances of a class hold in addition to their attributes."""
    return _BUILTIN_BASES.get(_native_base(kind))


def allocator(kind: type) -> Any:
    """Return the ``__new__`` for a class without a :func:`builtin_base`. It runs none of the class's code."""
    return BaseException.__new__ if issubclass(kind, BaseException) else object.__new__


def has_own_pickling(kind: type) -> bool:
    """Return whether a class overrides pickling, which may omit state that is valid in only one process."""
    hooks = ("__getstate__", "__reduce__", "__reduce_ex__")
    return any(getattr(kind, name) is not getattr(object, name) for name in hooks)


def is_model(kind: type) -> bool:
    """Return whether a class is a pydantic model."""
    return hasattr(kind, "__pydantic_fields_set__")


def slots_of(kind: type) -> dict[str, Any]:
    """Return the descriptor of each slot of a class and its bases. An exception's ``args`` count as one."""
    slots = {
        name: one
        for base in reversed(kind.__mro__)
        if base not in _BUILTIN_BASES
        for name, one in vars(base).items()
        if type(one) is types.MemberDescriptorType and one.__objclass__ is base and name == one.__name__
    }
    return slots | {"args": vars(BaseException)["args"]} if issubclass(kind, BaseException) else slots


def slot_values(instance: object, slots: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values of those ``slots`` that are not empty."""
    values = {}
    for name, slot in slots.items():
        try:
            values[name] = slot.__get__(instance)
        except AttributeError:
            continue
    return values


def has_declared_fields(kind: type) -> bool:
    """Return whether a class is a record, such as a dataclass, a model or a named tuple."""
    return (
        dataclasses.is_dataclass(kind)
        or is_model(kind)
        or _is_typed_dict(kind)
        or hasattr(kind, "__attrs_attrs__")
        or (issubclass(kind, tuple) and hasattr(kind, "_fields"))
    )


def _is_typed_dict(kind: type) -> bool:
    return issubclass(kind, dict) and hasattr(kind, "__required_keys__")  # also from typing_extensions


def is_orm_row(kind: type) -> bool:
    """Recognize the models of SQLAlchemy and SQLModel, and those of Django and the ORMs that follow it."""
    is_active_record = hasattr(kind, "_meta") and hasattr(kind, "save") and not has_declared_fields(kind)
    return is_active_record or hasattr(kind, "_sa_class_manager")


def _native_base(kind: type) -> type:
    """Return the nearest base that is implemented in C, which determines the memory layout."""
    while kind.__base__ and kind.__flags__ & (_HEAP_TYPE_FLAG | _IMMUTABLE_TYPE_FLAG) == _HEAP_TYPE_FLAG:
        kind = kind.__base__
    return kind


def _can_allocate(kind: type) -> bool:
    native = _native_base(kind)
    if native is kind and not issubclass(kind, BaseException):
        return False
    if hasattr(kind, "n_sequence_fields"):  # a tuple with hidden fields, such as `time.struct_time`
        return False
    if hasattr(kind, "__del__"):  # a trial instance would be finalized without its attributes
        return native is object or native in _BUILTIN_BASES or issubclass(kind, BaseException)
    if native in _BUILTIN_BASES:
        return True
    try:
        allocator(kind)(kind)
    except TypeError:
        return False
    return True
