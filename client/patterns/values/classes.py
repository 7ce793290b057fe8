"""Finds the classes that a return annotation admits, and describes them for the result's fingerprint."""

import dataclasses
import enum
import functools
import hashlib
import inspect
import re
import sys
import types
import typing
from annotationlib import ForwardRef
from collections.abc import Callable, Iterable
from typing import Any, Final

from pycluster.client.patterns.values.annotations import (
    UndefinedName,
    alias_value,
    attempt,
    field_types,
    return_type,
    type_variable_limits,
)
from pycluster.client.patterns.values.layouts import (
    has_declared_fields,
    is_model,
    is_orm_row,
    refusal_reason,
    slots_of,
)
from pycluster.client.patterns.values.library_types import form_name, qualified_name
from pycluster.client.patterns.values.methods import assigned_attributes
from pycluster.client.patterns.values.redefinitions import redefinition_of

CLASSES_MAX: Final = 1_024
"""Maximum number of classes whose digests are memoized."""
SCALAR_TYPES: Final = frozenset({str, int, float, bool, types.NoneType})
_STRUCTURAL_MODULES: Final = frozenset({"builtins", "typing", "collections.abc", "abc"})
"""The classes of these modules only give a result its structure. They do not admit their subclasses."""
_OPTIONAL: Final = re.compile(r"builtins\.NoneType\||\|builtins\.NoneType")
_URL_BASES: Final = ("pydantic.networks._BaseUrl", "pydantic.networks._BaseMultiHostUrl")


class AnnotatedClasses:
    """The classes in an annotation, and recursively in their fields.

    A class that was defined again counts with both definitions, because a function may return either.

    Args:
        hint: The annotation.
        only_records: Whether to omit the fields of nested classes that have no declared fields.

    Attributes:
        structure: The annotation's containers and classes, without ``| None``.
        undefined: The names in the annotations that are not defined at run time.
        definitions: A description of each class with its fields and their types, equal in every process.
        unsupported: The classes that the annotation requires, but whose instances can never be stored.
    """

    def __init__(self, hint: Any, *, only_records: bool = False) -> None:
        self._only_records = only_records
        self.undefined: set[str] = set()
        self.definitions: dict[type, str] = {}
        self.unsupported: list[type] = []
        self._expanding: set[Any] = set()
        self.structure = _OPTIONAL.sub("", self._describe(hint, is_required=True))

    def digest(self, *extra: str) -> str:
        """Return 16 hexadecimal digits that identify the definitions and ``extra``."""
        return digest_of([*sorted(set(self.definitions.values())), *extra])

    def _describe(self, hint: Any, is_required: bool = False) -> str:
        """Return the text of a type, and record its classes."""
        origin, args = typing.get_origin(hint), typing.get_args(hint)
        if isinstance(hint, UndefinedName):
            self.undefined.add(hint.__name__)
            return hint.__name__
        if origin is typing.Annotated:
            return self._describe(args[0], is_required)
        if origin is typing.Union:
            return "|".join(sorted({self._describe(one, is_required) for one in args}))
        if origin is typing.Literal:
            return "|".join(sorted(f"{self._describe(type(one))}={_constant_text(one)}" for one in args))
        if origin is not None and origin is not hint:
            is_class = isinstance(origin, type) and not isinstance(origin, UndefinedName)
            is_required = is_required and is_class and not is_model(origin)
            items = ",".join(self._describe(one, is_required) for one in args)
            return f"{self._describe(origin, is_required)}[{items}]"
        if hint is None or isinstance(hint, type):
            return self._describe_class(hint or types.NoneType, is_required)
        if isinstance(hint, typing.NewType):
            return self._describe(hint.__supertype__, is_required)
        if isinstance(hint, typing.TypeVar) or type(hint).__name__ == "TypeAliasType":
            return self._expand(hint)
        if isinstance(hint, str | ForwardRef):
            return hint if isinstance(hint, str) else hint.__forward_arg__
        return ""

    def _expand(self, hint: Any) -> str:
        """Describe what an alias or a type variable stands for. Both can be recursive."""
        if hint in self._expanding:
            return "..."
        self._expanding.add(hint)
        meanings = type_variable_limits(hint) if isinstance(hint, typing.TypeVar) else [alias_value(hint)]
        text = "|".join(map(self._describe, meanings))
        self._expanding.remove(hint)
        return text

    def _describe_class(self, kind: type, is_required: bool) -> str:
        name = qualified_name(kind)
        if kind in self.definitions or kind.__module__ in _STRUCTURAL_MODULES:
            return name
        is_declared = has_declared_fields(kind)
        is_skipped = self._only_records and bool(self.definitions) and not is_declared
        self.definitions[kind] = name
        if is_skipped or form_name(kind) is not None:
            return name
        is_abstract = inspect.isabstract(kind) or typing.is_protocol(kind)
        if is_required and not (is_declared or is_abstract) and refusal_reason(kind):
            self.unsupported.append(kind)
        # A model's field can name a class that only selects a validator, such as `EmailStr`.
        is_required = is_required and is_declared and not (is_model(kind) or is_orm_row(kind))
        outer, self._expanding = self._expanding, set()
        fields = [f"{field}:{self._describe(hint, is_required)}" for field, hint in _fields_of(kind).items()]
        fields += map(self._describe, _type_arguments(kind))
        fields += [f"required {key}" for key in sorted(vars(kind).get("__required_keys__", ()))]
        if is_declared:
            fields += [f"{field}:{self._describe(hint)}" for field, hint in _cached_properties(kind).items()]
        self._expanding = outer
        self.definitions[kind] = f"{name}({','.join([*fields, *sorted(slots_of(kind))])})"
        if (later := redefinition_of(kind)) is not None:
            self._describe_class(later, is_required=False)
        return name


def digest_of(lines: Iterable[str]) -> str:
    """Return 16 hexadecimal digits that identify ``lines``."""
    return hashlib.blake2b("\n".join(lines).encode("utf-8", "surrogatepass"), digest_size=8).hexdigest()


def _class_digest(kind: type) -> str:
    """Return the digest of a class that no annotation names, or "" if no deploy changes the class."""
    if is_standard_module(str(kind.__module__)) or form_name(kind) is not None:
        return ""
    # Some classes do not support introspection. Only their names are compared.
    return attempt(lambda: AnnotatedClasses(kind, only_records=True).digest(), "unknown")


class_digest: Final[Callable[[type], str]] = functools.lru_cache(maxsize=CLASSES_MAX)(_class_digest)


def is_standard_module(name: str) -> bool:
    """Return whether a module belongs to the standard library."""
    return name.partition(".")[0] in sys.stdlib_module_names


def class_tag(kind: type) -> str:
    """Return the name of a class in a stored result. Its prefix selects the plain form of an instance."""
    if issubclass(kind, enum.Enum):
        category = "enum"
    else:
        is_url = any(qualified_name(base) in _URL_BASES for base in kind.__mro__)
        category = "wrapper" if is_url or getattr(kind, "__pydantic_root_model__", False) else "object"
    return f"{category}:{kind.__name__}:{AnnotatedClasses(kind).digest(qualified_name(kind))}"


def model_fields(kind: Any) -> dict[str, Any]:
    """Return the types of a pydantic model's fields."""
    if not getattr(kind, "__pydantic_fields_complete__", kind.__pydantic_complete__) and kind.model_fields:
        # Resolve the forward references, as the first instance would.
        attempt(lambda: kind.model_rebuild(raise_errors=False), None)
    return {name: field.annotation for name, field in kind.model_fields.items()}


def _fields_of(kind: Any) -> dict[str, Any]:
    """Return the attributes that the instances of a class are known to have, with their types or a text."""
    if issubclass(kind, enum.Enum):
        return {name: _constant_text(one._value_) for name, one in kind.__members__.items()}
    if is_standard_module(kind.__module__) and not has_declared_fields(kind):
        return {}
    hints = field_types(kind)
    if is_model(kind):
        others = [
            *getattr(kind, "__private_attributes__", ()),
            *getattr(kind, "__sqlmodel_relationships__", ()),
        ]
        if kind.model_config.get("extra") == "allow":
            others.append("__pydantic_extra__")
        return model_fields(kind) | {name: hints.get(name, Any) for name in others}
    if dataclasses.is_dataclass(kind):
        names = [one.name for one in dataclasses.fields(kind)]
    elif hasattr(kind, "__attrs_attrs__"):
        hints = {one.name: one.type for one in kind.__attrs_attrs__ if one.type is not None} | hints
        names = [one.name for one in kind.__attrs_attrs__]
    elif issubclass(kind, tuple) and hasattr(kind, "_fields"):
        names = list(kind._fields)
    else:
        names = [name for name, hint in hints.items() if typing.get_origin(hint) is not typing.ClassVar]
    assigned = assigned_attributes(kind)
    return {name: hints.get(name, Any) for name in (*names, *sorted(assigned))} | _columns_of(kind)


def _cached_properties(kind: type) -> dict[str, Any]:
    """Return the types of the properties whose values become part of an instance's state."""
    members = {name: one for base in reversed(kind.__mro__) for name, one in vars(base).items()}
    return {
        name: return_type(one.func) for name, one in members.items() if type(one) is functools.cached_property
    }


def _columns_of(kind: Any) -> dict[str, str]:
    """Return the column types of a Django or SQLAlchemy model, which annotations need not declare."""
    if not is_orm_row(kind):
        return {}
    if (table := getattr(kind, "__table__", None)) is not None:
        return {f"column {one.key}": type(one.type).__name__ for one in table.columns}
    fields = getattr(getattr(kind, "_meta", None), "concrete_fields", ())
    return {f"column {one.attname}": type(one).__name__ for one in fields}


def _type_arguments(kind: type) -> list[Any]:
    """Return the types that a class passes to its generic bases. pydantic's ``Page[int]`` admits ``Page``."""
    generic = getattr(kind, "__pydantic_generic_metadata__", {})
    found = [generic["origin"], *generic["args"]] if generic.get("origin") else []
    for base in kind.__mro__:
        found += [arg for alias in vars(base).get("__orig_bases__", ()) for arg in typing.get_args(alias)]
    return found


def _constant_text(value: Any) -> str:
    """Return a text for a constant, without the memory address that an object's ``repr`` may contain."""
    if isinstance(value, enum.Enum):
        return str(value.name)
    return repr(value) if type(value) in SCALAR_TYPES or type(value) is bytes else type(value).__name__
