"""Names a cached function in its default keys."""

import _thread
import contextlib
import dataclasses
import functools
import inspect
import itertools
import logging
import threading
import types
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

import attrs

from pycluster.client.patterns.cache.keys.arguments import (
    PRIMITIVE_BASES,
    REPR_TYPES,
    Encoding,
    NoEncodingError,
    encode_argument,
    has_encoding,
    qualified_name,
)
from pycluster.client.patterns.cache.keys.code_digest import bytecode_digest, own_function
from pycluster.client.patterns.cache.keys.immutability import is_global, is_immutable
from pycluster.client.patterns.cache.keys.scripts_and_notebooks import module_run, script_identity
from pycluster.client.patterns.cache.keys.signatures import signature_of

UNASSIGNED: Final = object()
"""Stands for the value of a captured variable that has none."""
TRANSPARENT_PACKAGES: Final = ("backoff", "opentelemetry", "tenacity")
"""The packages whose decorators pass arguments and results on unchanged."""
_DECORATOR_PACKAGES: Final = (*TRANSPARENT_PACKAGES, "pydantic", "stamina")
"""The packages whose decorators capture only their own settings."""
_INERT_TYPES: Final = (
    *(logging.Logger, logging.LoggerAdapter, inspect.Signature),
    *(_thread.LockType, _thread.RLock, threading.Semaphore),
)
"""The types whose instances cannot affect a result."""
_TELEMETRY_PACKAGES: Final = ("loguru", "prometheus_client", "structlog")


@attrs.define
class FunctionName:
    """The name that identifies a function in cache keys. It is the same in every process.

    Closures and lambdas share their qualified names, so the name also includes their captured values and, for
    a lambda, a digest of its code.

    Attributes:
        text: The name.
        unrepresentable: Bound values without a stable representation, such as a method's receiver. These
            require an explicit key.
        captured: The closure variables that are mutable or not part of the name, and their values.
        keyless: Those of them that a default key does not accept, such as a list or a connection.
        ignore: The option ``ignore``.
        ignored: The variables that it has excluded.
        source: The file and line of the definition, to detect two functions of the same name in one file.
        module_identity: Identifies the run of the module. A later run redefines all its functions.
        inner: The underlying function, without its ``functools.wraps`` wrappers.
        wrappers: The names of those wrappers, outermost first.
        marks: The marks of the values in the name, the captured value objects, and the script.
        cells: The captured variables, with their cells and their values.
    """

    text: str
    unrepresentable: list[str] = attrs.field(factory=list)
    captured: dict[str, Any] = attrs.field(factory=dict)
    keyless: list[str] = attrs.field(factory=list)
    ignored: set[str] = attrs.field(factory=set)
    source: tuple[str, int] | None = None
    module_identity: tuple[object, ...] = attrs.field(default=(), repr=False)
    inner: Any = None
    wrappers: tuple[str, ...] = ()
    marks: str = ""
    cells: list[tuple[str, types.CellType, Any]] = attrs.field(factory=list, repr=False)
    ignore: Collection[str] = ()
    _enclosing: tuple[Any, ...] = ()

    @classmethod
    def of(
        cls, function: Callable[..., Any], ignore: Collection[str] = (), enclosing: tuple[Any, ...] = ()
    ) -> FunctionName:
        """Derive the name of a function or other callable, without the variables in ``ignore``.

        ``enclosing`` has the closures through which the function was reached.
        """
        if isinstance(function, functools.partial):
            name = cls.of(function.func, ignore, enclosing)
            for position, value in enumerate(function.args):
                name._add(f"argument {position}", value)
            # A keyword that names a parameter becomes its default, and so is part of each call's key.
            parameters = signature_of(function).parameters if function.keywords else {}
            for keyword, value in sorted(function.keywords.items()):
                if keyword not in parameters or parameters[keyword].default is not value:
                    name._add(keyword, value, is_captured=True)
            return name
        if isinstance(function, types.MethodType):
            name, owner = cls.of(function.__func__, ignore, enclosing), function.__self__
            owner_name = qualified_name(owner) if isinstance(owner, type) else "<object>"
            # else the name already identifies the class
            if "<" in owner_name or name.text != f"{owner_name}.{function.__name__}":
                name._add("self", owner)
            return name
        try:
            name = cls(qualified_name(function), ignore=ignore, enclosing=(*enclosing, function))
        except AttributeError:
            return cls(qualified_name(type(function)), ["self"], ignore=ignore)
        if isinstance(function, types.FunctionType):
            name.module_identity = module_run(function)
            defined = function
            if "<" in name.text:  # <locals> or <lambda>
                name._add_closure(function)
            else:
                name.inner, name.wrappers = _unwrap_function(function)
                defined = name.inner
                for wrapper in _later_wrappers(function):
                    if type(wrapper) is types.FunctionType:  # wrapt's proxies are objects
                        name._mark_wrapper(wrapper)
                if defined is not function and not inspect.isfunction(defined):
                    below = cls.of(defined, ignore, name._enclosing)
                    name._merge(below)
                    name.inner, name.wrappers = below.inner or defined, name.wrappers + below.wrappers
            if isinstance(defined, types.FunctionType):
                name.source = defined.__code__.co_filename, defined.__code__.co_firstlineno
                text, marks = script_identity(defined)
                name.text, name.marks = name.text + text, name.marks + marks
        elif hasattr(function, "__wrapped__"):  # a class-based decorator, or functools.cache
            if not any(function.__wrapped__ is one for one in enclosing):  # else it is a recursive closure
                name = cls.of(function.__wrapped__, ignore, name._enclosing)
        elif not isinstance(
            owner := getattr(function, "__self__", None), (types.ModuleType, type, type(None))
        ):
            name._add("self", owner)  # a method implemented in C
        elif "<" in name.text:  # a local class, or a compiled closure, whose variables are hidden
            name.unrepresentable.append(function.__name__)
        if state := _decorator_state(function):
            name._add_decorator(function, state)
        return name

    def without_values(self, function: Callable[..., Any]) -> FunctionName:
        """Return a name with the same text, to which :meth:`add_marks` can add later values."""
        return FunctionName(self.text, ignore=self.ignore, enclosing=(function,))

    def add_marks(self, values: Mapping[str, Any]) -> None:
        """Add values to the marks only, because the text must stay the same in all releases."""
        self._merge(self._name_of(values))

    def _name_of(self, values: Mapping[str, Any], *enclosing: Any) -> FunctionName:
        """Return a name that has these values in its marks, and no text."""
        name = FunctionName("", ignore=self.ignore, enclosing=(*self._enclosing, *enclosing))
        for variable, value in values.items():
            name._add(variable, value, is_captured=True)
        name.text, name.marks = "", name.text + name.marks
        name.keyless, name.unrepresentable = name.keyless + name.unrepresentable, []
        return name

    def _merge(self, other: FunctionName) -> None:
        self.marks += other.marks
        self.keyless += other.keyless
        self.captured |= {name: other.captured[name] for name in other.keyless if name in other.captured}
        self._merge_variables(other)

    def _merge_variables(self, other: FunctionName) -> None:
        self.ignored |= other.ignored
        self.cells += other.cells

    def _add_decorator(self, decorator: Any, state: Mapping[str, Any]) -> None:
        """Add the state of a decorator that is an object.

        A top-level function is defined once, so the decorators of its definition may hold any object.
        """
        own = self._name_of(state, decorator)
        own.marks = f"[{qualified_name(type(decorator))}{own.marks}]"
        if "<" not in self.text and not _later_wrappers(decorator):
            objects = [id(own.captured.get(name, decorator)) for name in own.keyless]
            self.wrappers = (str(objects), *self.wrappers) if objects else self.wrappers
            own.keyless, own.cells = [], []
        self._merge(own)

    def _add_closure(self, function: types.FunctionType) -> None:
        code = function.__code__
        if function.__name__ == "<lambda>":
            self.text += bytecode_digest(code)
        for variable, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
            value, known = contents_of(cell), ([*self.keyless], [*self.unrepresentable], {**self.captured})
            self._add(variable, value, is_captured=True)
            if _is_decorator_setting(function, value):
                self.keyless, self.unrepresentable, self.captured = known
            if variable not in self.ignore:
                self.cells.append((variable, cell, value))
        wrapped = vars(function).get("__wrapped__")
        if package_of(function) == "pydantic":  # `validate_call` holds the function inside an object
            self.add_marks({"function": wrapped})
        inherited = getattr(wrapped, "__dict__", {})
        for attribute, value in vars(function).items():  # as in `wrapper.rate = rate`
            if attribute.startswith(("__", "_is_coroutine")) or attribute in inherited or value is wrapped:
                continue
            if attribute in self.ignore:
                self.ignored.add(attribute)
            elif has_encoding(value):
                self._mark(attribute, value)
                if not _is_decorator_setting(function, value):
                    self._require_immutable(attribute, value)
            elif not _is_decorator_setting(function, value):
                self.add_marks({attribute: value})

    def _mark_wrapper(self, wrapper: types.FunctionType) -> None:
        """Add a wrapper's captured values to the marks only, because the text must stay the same."""
        wrapped = vars(wrapper)["__wrapped__"]
        cells = zip(wrapper.__code__.co_freevars, wrapper.__closure__ or (), strict=True)
        aliases = [variable for variable, cell in cells if contents_of(cell) is wrapped]
        own = FunctionName("", ignore=(*self.ignore, *aliases), enclosing=self._enclosing)
        own._add_closure(wrapper)
        own.marks = "".join(own.text.partition("[")[1:]) + own.marks  # without the digest of a lambda
        own.keyless += own.unrepresentable
        self._merge(own)

    def _add(self, variable: str, value: Any, *, is_captured: bool = False) -> None:
        """Add a value to the name."""
        if variable in self.ignore:
            self.ignored.add(variable)
        elif value is UNASSIGNED or _is_inert(value):
            return
        elif isinstance(value, (list, dict, set)) and not value:
            self._require_immutable(variable, value)
        elif (encoding := self._encode(variable, value)) is not None:
            self.text += f"[{variable}={encoding[0]}]"
            self.marks += f"[{variable}={encoding[1]}]" if encoding[1] else ""
            if not _is_function(value):
                self._require_immutable(variable, value)
        elif not is_captured:
            self.unrepresentable.append(variable)
        else:
            self.captured[variable] = value
            self._mark(variable, value)
            if has_encoding(value):
                self._require_immutable(variable, value)

    def _require_immutable(self, variable: str, value: Any) -> None:
        if not is_immutable(value):
            self.captured[variable] = value
            self.keyless.append(variable)

    def _mark(self, variable: str, value: Any) -> None:
        """Add a value to the marks only, because the name must stay the same in all releases."""
        if isinstance(value, contextlib._GeneratorContextManagerBase):  # used as a decorator
            parts = {part: vars(value).get(part) for part in ("func", "args", "kwds")}
            own = self._name_of({f"{variable}.{part}": one for part, one in parts.items()})
            if has_encoding(parts["kwds"]) and is_immutable(frozendict(parts["kwds"] or {})):
                own.keyless = [one for one in own.keyless if one != f"{variable}.kwds"]  # a private copy
            self._merge(own)
            return
        if type(value) is tuple and value and all(isinstance(one, type) for one in value):  # of exceptions
            self.add_marks({f"{variable}.{at}": one for at, one in enumerate(value)})
            return
        try:
            self.marks += f"[{variable}={''.join(encode_argument(value))}]"
        except NoEncodingError:
            self.keyless.append(variable)

    def _mark_defaults(self, function: types.FunctionType, *, is_wrapped: bool) -> None:
        """Add the defaults of a nested function, which may differ each time that it is defined.

        The cached function has the parameters of a function that it wraps, so calls check those defaults.
        """
        defaults = self._name_of(_defaults(function), function)
        if is_wrapped:
            defaults.keyless = []
        self._merge(defaults)

    def _function_with_defaults(self, value: Any) -> types.FunctionType | None:
        """Return the nested function behind a captured callable, unless the name has its defaults already."""
        if isinstance(value, types.FunctionType):
            return None if value.__name__ == "<lambda>" else value
        function = own_function(value)  # behind `functools.cache`, for example
        return None if is_global(function) or function in self._enclosing else function

    def _encode(self, variable: str, value: Any) -> Encoding | None:
        """Return the encoding of a value that can be part of the name, or else None."""
        if isinstance(value, types.ModuleType):
            return value.__name__, ""
        if isinstance(value, type):  # a class defined inside a function may differ on each call
            return None if "<" in value.__qualname__ else (qualified_name(value), "")
        if _is_function(value):
            if any(value is one for one in self._enclosing):  # a recursive closure
                return qualified_name(value), ""
            inner = FunctionName.of(value, self.ignore, self._enclosing)
            if "<" in inner.text and (defined := self._function_with_defaults(value)):
                chain = itertools.pairwise((*self._enclosing, value))
                is_wrapped = all(getattr(outer, "__wrapped__", None) is one for outer, one in chain)
                inner._mark_defaults(defined, is_wrapped=is_wrapped)
            for parameter, default in _bound_defaults(value).items():
                inner._add(parameter, default, is_captured=True)
            self.unrepresentable += [f"{variable}.{name}" for name in inner.unrepresentable]
            self.captured |= {f"{variable}.{name}": one for name, one in inner.captured.items()}
            self.keyless += [f"{variable}.{name}" for name in inner.keyless]
            self._merge_variables(inner)
            return inner.text, inner.marks
        if not dataclasses.is_dataclass(value):
            return _encode_plain(value)
        fields = _encode_plain({one.name: getattr(value, one.name) for one in dataclasses.fields(value)})
        # Unlike the text, the marks have the class's module and the attributes that are not fields.
        state = value if has_encoding(value) else [qualified_name(type(value)), object.__getstate__(value)]
        if fields is None or not has_encoding(state):
            return None
        return type(value).__qualname__ + fields[0], "".join(encode_argument(state))


def contents_of(cell: types.CellType) -> Any:
    """Return the value of a captured variable, or :data:`UNASSIGNED`."""
    try:
        return cell.cell_contents
    except ValueError:
        return UNASSIGNED


def package_of(definition: Any) -> str:
    """Return the top-level package of a class or a function's code, whatever ``functools.wraps`` copied."""
    is_function = type(definition) is types.FunctionType
    module = definition.__globals__.get("__name__") if is_function else definition.__module__
    return str(module).partition(".")[0]


def _is_decorator_setting(function: types.FunctionType, value: Any) -> bool:
    """Return whether a captured value, such as a tracer or a retry policy, belongs to a known decorator."""
    if package_of(function) in _DECORATOR_PACKAGES:
        return value is not vars(function).get("__wrapped__")
    return package_of(type(value)) in TRANSPARENT_PACKAGES


def _decorator_state(function: Any) -> dict[str, Any]:
    """Return the attributes of a callable object, except those that it has copied from a wrapped function."""
    kind = type(function)
    if (wrapper := getattr(function, "_self_wrapper", None)) is not None:  # wrapt's proxy
        is_global = inspect.isfunction(wrapper) and "<" not in wrapper.__qualname__
        return {} if is_global else {"wrapper": wrapper}
    if isinstance(function, type):
        return {}
    if not inspect.isfunction(kind.__call__):  # a compiled wrapper, such as Cython's, hides its state
        is_opaque = hasattr(function, "__wrapped__") and package_of(kind) not in ("builtins", "functools")
        return {"wrapper": object()} if is_opaque else {}
    if package_of(kind) == "pycluster":  # another cached function
        return {"receiver": bound[0]} if (bound := getattr(function, "_bound", ())) else {}
    state: Any = object.__getstate__(function) or {}
    if isinstance(state, tuple):  # the dict and the slots
        state = {**(state[0] or {}), **state[1]}
    wrapped = getattr(function, "__wrapped__", UNASSIGNED)
    own = {
        name: value
        for name, value in state.items()
        if not name.startswith("__")
        and value is not wrapped
        and value is not getattr(wrapped, name, UNASSIGNED)
    }
    return {"__call__": kind.__call__, **own}


def _encode_plain(value: Any) -> Encoding | None:
    """Encode a primitive value, a date, a UUID, an enum or a collection of them. Otherwise return None."""
    try:
        encoding = encode_argument(value)
    except NoEncodingError:
        return None
    return encoding if _is_plain(value) else None


def _is_plain(value: Any) -> bool:
    if value is None or isinstance(value, (*PRIMITIVE_BASES, *REPR_TYPES)):
        return True
    if isinstance(value, (list, tuple, set, frozenset, dict)):
        return all(map(_is_plain, value.items() if isinstance(value, dict) else value))
    return False


def _is_function(value: Any) -> bool:
    try:
        return callable(value) and (hasattr(value, "__qualname__") or isinstance(value, functools.partial))
    except RuntimeError:  # a context-local proxy outside its context, such as Flask's `current_app`
        return False


def _is_inert(value: Any) -> bool:
    if qualified_name(type(value)) == "django.db.transaction.Atomic":
        return True
    return isinstance(value, _INERT_TYPES) or package_of(type(value)) in _TELEMETRY_PACKAGES


def _bound_defaults(function: Any) -> dict[str, Any]:
    """Return the values that a partial binds as keywords, or a lambda as defaults."""
    if isinstance(function, functools.partial):
        return dict(sorted(function.keywords.items()))
    if not isinstance(function, types.FunctionType) or function.__name__ != "<lambda>":
        return {}
    return _defaults(function)


def _defaults(function: types.FunctionType) -> dict[str, Any]:
    parameters = signature_of(function, follow_wrapped=False).parameters
    return {name: one.default for name, one in parameters.items() if one.default is not one.empty}


def _later_wrappers(function: Any) -> list[Any]:
    """Return the wrappers that were put around a module's function after its definition.

    An application factory can create any number of them, each with its own captured values.
    """
    chain = [function]
    while hasattr(chain[-1], "__wrapped__"):
        chain.append(chain[-1].__wrapped__)
    first, *attributes = function.__qualname__.split(".")
    defined = getattr(chain[-1], "__globals__", {}).get(first)
    for attribute in attributes:
        defined = getattr(defined, attribute, None)
    return next((chain[:at] for at, one in enumerate(chain) if one is defined), [])


def _unwrap_function(function: Any) -> tuple[Any, tuple[str, ...]]:
    """Return the underlying function, and a description of each wrapper including its captured values."""
    wrappers = []
    while isinstance(function, types.FunctionType) and hasattr(function, "__wrapped__"):
        cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
        values = [f"{name}={text}" for name, cell in cells if (text := _encode_plain(contents_of(cell)))]
        wrappers.append(f"{function.__code__.co_qualname} {' '.join(values)}")
        function = function.__wrapped__
    return function, tuple(wrappers)
