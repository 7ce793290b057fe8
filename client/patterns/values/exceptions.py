"""Serializes exceptions as JSON and rebuilds them with the same class, ``args`` and attributes.

``__init__`` is not called, because its parameters may differ from the exception's ``args``. Cached data must
never execute code, so classes are looked up among the loaded modules and never imported.

The name of a class from outside the standard library is followed by a space and the class's digest, so a
process in which the class has other attributes does not rebuild the exception.
"""

import enum
import json
import sys
import types
from collections.abc import Iterable, Mapping
from typing import Any, Final

from pycluster.client.patterns.values.classes import class_digest
from pycluster.client.patterns.values.serializers import MSGPACK_EXTENSION_TYPES

_JSON_SCALAR_TYPES: Final = (str, int, float, bool, type(None))
_TYPE_PREFIX: Final = "\0"
"""Prefix of the single key of a dict that encodes a non-JSON type."""
_ARGS_DESCRIPTOR: Final = vars(BaseException)["args"]
_SKIPPED_OBJ_DESCRIPTOR: Final = vars(AttributeError)["obj"]
"""`AttributeError.obj` is skipped: it is almost never serializable, and handlers do not use it."""


def serialize_exception(error: Exception, known: Iterable[type[Exception]] = ()) -> str | None:
    """Serialize an exception. Return None if it would not round-trip exactly.

    The traceback and the cause are dropped. Earlier versions can read the result if the exception is from the
    standard library and contains only JSON types.

    Args:
        error: The exception.
        known: Classes that readers can resolve even if lookup by name fails.
    """
    try:
        text = json.dumps(_to_record(error))
        return text if type(deserialize_exception(text, known)) is type(error) else None
    except TypeError, ValueError, RecursionError:
        return None


def deserialize_exception(text: str | bytes, known: Iterable[type[Exception]] = ()) -> Exception | None:
    """Deserialize an exception. Return None if it cannot be rebuilt exactly."""
    try:
        return _from_record(json.loads(text), {(one.__module__, one.__qualname__): one for one in known})
    except TypeError, ValueError, LookupError, AttributeError, RecursionError:
        return None


def can_rebuild_from_args(kind: type[Exception]) -> bool:
    """Return whether calling the class with an exception's ``args`` recreates that exception."""
    return not any(isinstance(getattr(kind, name), types.FunctionType) for name in ("__init__", "__new__"))


def _to_record(error: Exception) -> list[Any]:
    kind, state, slots = type(error), vars(error), {}
    for name, slot in _slot_attributes(kind).items():
        value = getattr(error, name, None)
        if value is not None and slot is not _SKIPPED_OBJ_DESCRIPTOR:
            slots[name] = _to_plain(value)
    args, plain_state = (
        [_to_plain(one) for one in error.args],
        {name: _to_plain(one) for name, one in state.items()},
    )
    versioned_name = f"{kind.__qualname__} {class_digest(kind)}".rstrip()
    record = [kind.__module__, versioned_name, str(error), args, plain_state]
    return [*record, slots] if slots or (args, plain_state) != (list(error.args), state) else record


def _from_record(record: list[Any], known: Mapping[tuple[str, str], type[Exception]]) -> Exception:
    """Build an exception from its record. Raises one of several exception types on failure."""
    module, name, _, args, state, *more = record
    name, _, digest = name.partition(" ")
    kind = known.get((module, name)) or _find_loaded_class(module, name, Exception)
    if digest != class_digest(kind):
        raise LookupError(f"{module}.{name} has changed")
    # Use the first `__new__` implemented in C, because the `__new__` of a Python class may take different
    # arguments.
    constructors = (vars(one).get("__new__") for one in kind.__mro__)
    error: Exception = next(one for one in constructors if isinstance(one, types.BuiltinFunctionType))(kind)
    _ARGS_DESCRIPTOR.__set__(error, tuple(_from_plain(one, known) for one in args))
    vars(error).update({name: _from_plain(one, known) for name, one in state.items()})
    slots = _slot_attributes(kind)
    for name, one in (more[0] if more else {}).items():
        slots[name].__set__(error, _from_plain(one, known))
    return error


def _slot_attributes(kind: type) -> dict[str, Any]:
    """Return the attributes stored outside an exception's ``__dict__``, such as ``OSError.filename``."""
    return {
        name: slot
        for one in reversed(kind.__mro__)
        for name, slot in vars(one).items()
        if isinstance(slot, (types.MemberDescriptorType, types.GetSetDescriptorType))
        and name != "args"
        and not name.startswith("__")
    }


def _find_loaded_class[T](module: str, name: str, base: type[T]) -> type[T]:
    """Find a class in an already imported module. Raises LookupError."""
    found: Any = sys.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    if isinstance(found, type) and issubclass(found, base):
        return found
    raise LookupError(f"{module}.{name} is not loaded")


def _to_plain(value: Any) -> Any:
    """Convert a value to JSON types. Raises TypeError if it would not round-trip exactly."""
    kind = type(value)
    if kind in _JSON_SCALAR_TYPES:
        return value
    if kind is list:
        return [_to_plain(one) for one in value]
    if kind is dict:
        if all(type(name) is str and not name.startswith(_TYPE_PREFIX) for name in value):
            return {name: _to_plain(one) for name, one in value.items()}
        return {f"{_TYPE_PREFIX}dict": [[_to_plain(name), _to_plain(one)] for name, one in value.items()]}
    if kind is bytes:
        return {f"{_TYPE_PREFIX}bytes": value.decode("latin-1")}
    if isinstance(value, enum.Enum):
        return {f"{_TYPE_PREFIX}enum": [kind.__module__, kind.__qualname__, value.name]}
    if isinstance(value, Exception):
        return {f"{_TYPE_PREFIX}error": _to_record(value)}
    for code, (known, to_plain, _) in MSGPACK_EXTENSION_TYPES.items():
        if kind is known:
            return {f"{_TYPE_PREFIX}{code}": _to_plain(to_plain(value))}
    raise TypeError(f"{kind.__qualname__} cannot be serialized")


def _from_plain(plain: Any, known: Mapping[tuple[str, str], type[Exception]]) -> Any:
    if type(plain) is list:
        return [_from_plain(one, known) for one in plain]
    if type(plain) is not dict:
        return plain
    mark = next(iter(plain), "")
    if not mark.startswith(_TYPE_PREFIX):
        return {name: _from_plain(one, known) for name, one in plain.items()}
    content = plain[mark]
    match mark.removeprefix(_TYPE_PREFIX):
        case "dict":
            return {_from_plain(name, known): _from_plain(one, known) for name, one in content}
        case "bytes":
            return content.encode("latin-1")
        case "enum":
            module, name, member = content
            return _find_loaded_class(module, name, enum.Enum).__members__[member]
        case "error":
            return _from_record(content, known)
        case code:
            return MSGPACK_EXTENSION_TYPES[int(code)][2](_from_plain(content, known))
