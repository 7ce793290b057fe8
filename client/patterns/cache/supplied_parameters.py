"""Finds the parameters whose values come from a wrapper, so that a call's arguments do not identify them."""

import dis
import functools
import inspect
import itertools
import types
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from pycluster.client.patterns.cache.arguments import is_same_value
from pycluster.client.patterns.cache.naming import TRANSPARENT_PACKAGES, contents_of, package_of, signature_of
from pycluster.client.patterns.cache.wrappers import variables_of, wrappers_of

_STATEMENT_ENDS: Final = ("STORE", "POP_TOP", "RETURN_VALUE", "RAISE_VARARGS")
_INSIDE_EXPRESSION: Final = ("NOT_TAKEN", "FOR_ITER", "POP_ITER", "SWAP")
"""These precede the ``POP_TOP`` of ``a or b``, and the stores of a comprehension."""
_FALLBACKS: Final = ("COPY", "POP_JUMP_IF_NONE", "POP_JUMP_IF_NOT_NONE")
"""These follow ``a`` in ``a or b`` and in ``b if a is None else a``."""


class _Operation(NamedTuple):
    """An instruction. The opnames ``LOAD`` and ``STORE`` stand for every access to a variable."""

    opname: str
    value: Any


def supplied_parameters(function: Any) -> set[str]:
    """Return the parameters for which a wrapper passes a value or a default of its own."""
    found = set[str]()
    is_partial = isinstance(function, functools.partial) and not hasattr(function, "__wrapped__")
    bound = function.keywords if is_partial else ()  # every call passes these, so they need no default
    for wrapper, wrapped in wrappers_of(function):
        inner = signature_of(wrapped).parameters
        if isinstance(wrapper, functools.partial):
            found.update(wrapper.keywords.keys() - bound)
            continue
        if type(wrapper) is types.FunctionType:
            own = list(signature_of(wrapper, follow_wrapped=False).parameters.values())
        elif inspect.isfunction(advice := getattr(wrapper, "_self_wrapper", None)):  # wrapt
            wrapper, own = advice, []
        elif inspect.isfunction(wrapper := type(wrapper).__call__):
            own = list(signature_of(wrapper).parameters.values())[1:]
        else:
            continue
        found.update(name for name in _other_defaults(own, inner) if name not in bound)
        if package_of(wrapper) not in TRANSPARENT_PACKAGES:
            found.update(_WrapperCode(wrapper, wrapped, own, inner).supplied())
    return found


def _other_defaults(
    own: Sequence[inspect.Parameter], inner: Mapping[str, inspect.Parameter]
) -> Iterator[str]:
    for at, one in enumerate(own):
        is_renamed = one.name not in inner and one.kind < one.VAR_POSITIONAL and at < len(inner)
        if (name := list(inner)[at] if is_renamed else one.name) in inner and one.default is not one.empty:
            default = inner[name].default
            if not (default is one.empty or one.default is default or is_same_value(one.default, default)):
                yield name


class _WrapperCode:
    """The statements of a wrapper with the parameters ``own``, around a function with those in ``inner``."""

    def __init__(
        self,
        wrapper: types.FunctionType,
        wrapped: Any,
        own: Sequence[inspect.Parameter],
        inner: Mapping[str, inspect.Parameter],
    ) -> None:
        code = wrapper.__code__
        captured = dict(zip(code.co_freevars, map(contents_of, wrapper.__closure__ or ()), strict=True))
        self._values = wrapper.__globals__ | dict.fromkeys(code.co_varnames + code.co_cellvars) | captured
        self._aliases = {name for name, value in captured.items() if value is wrapped}
        self._own, self._inner = {one.name: one for one in own}, inner
        self._statements = list(_statements_of(code))

    def supplied(self) -> Iterator[str]:
        """Yield the parameters that the wrapper adds to its call, or to a dict that the call unpacks."""
        calls = list(filter(self._is_call, self._statements))
        dicts = {name for name, one in self._own.items() if one.kind is one.VAR_KEYWORD}
        dicts.add("arguments")  # the attribute of `inspect.BoundArguments`
        optional = {name for name, one in self._own.items() if one.default is not one.empty}
        for call in calls:
            yield from self._positional(call)
            for one, following in itertools.pairwise(call):
                if one.opname == "LOAD" and following.opname.startswith("DICT_"):
                    dicts.add(one.value)
                elif one.opname == "LOAD" and one.value in optional and following.opname in _FALLBACKS:
                    yield one.value
        rest = [name for name, one in self._inner.items() if one.kind is one.VAR_KEYWORD]
        for statement in self._statements:
            if statement[-1].opname == "STORE" and statement[-1].value in optional:
                yield statement[-1].value
            is_write = _changes_dict(statement, dicts)
            if is_write or statement in calls:
                has_keywords = (
                    is_write
                    or any(one.opname == "BUILD_MAP" and one.value for one in statement)
                    or sum(one.opname == "DICT_MERGE" for one in statement) > 1
                )
                for name in self._names(statement):
                    yield from [name] if name in self._inner or not has_keywords else rest

    def _is_call(self, statement: Sequence[_Operation]) -> bool:
        if not self._aliases:  # the function is an attribute or an argument
            return any(one.opname in ("DICT_MERGE", "RETURN_VALUE") for one in statement)
        return any(
            one.opname == "LOAD" and one.value in self._aliases and following.opname != "LOAD_ATTR"
            for one, following in itertools.pairwise(statement)
        )

    def _positional(self, call: Sequence[_Operation]) -> Iterator[str]:
        """Yield the parameters that get ``x`` in ``function(x, *args)`` or ``function(*args, x)``."""
        inner = [name for name, one in self._inner.items() if one.kind < one.VAR_POSITIONAL]
        named = [name for name, one in self._own.items() if one.kind < one.VAR_POSITIONAL]
        variadic = [("LOAD", name) for name, one in self._own.items() if one.kind is one.VAR_POSITIONAL]
        if not any(
            one.opname == "LOAD" and one.value in self._aliases and following.opname == "PUSH_NULL"
            for one, following in itertools.pairwise(call)
        ):
            return  # other code makes the call, and takes arguments of its own
        count = max((inner.index(name) + 1 for name in named if name in inner), default=0)
        for at, (before, one, after) in enumerate(zip(call, call[1:], call[2:], strict=False)):
            if one in variadic and (before.opname, after.opname) == ("BUILD_LIST", "LIST_EXTEND"):
                count = before.value
                yield from inner[::-1][: sum(later.opname == "LIST_APPEND" for later in call[at:])]
        if count > len(named):
            yield from (name for name in inner[:count] if name not in named)

    def _names(self, statement: Sequence[_Operation]) -> Iterator[str]:
        """Yield a statement's keywords and strings, unless it only reads them or passes them on."""
        padded = [_Operation("", None), *statement, _Operation("", None), _Operation("", None)]
        for before, one, after, later in zip(padded, statement, padded[2:], padded[3:], strict=False):
            if one.opname not in ("LOAD", "LOAD_CONST") or later.opname == "CONTAINS_OP":
                continue
            if after == ("BINARY_OP", "[]") or before in (("LOAD_ATTR", "get"), ("LOAD_ATTR", "pop")):
                continue
            value: Any = self._values.get(one.value) if one.opname == "LOAD" else one.value
            is_unpacked = type(value) is dict and after.opname.startswith("DICT_")
            for name in value if is_unpacked or after.opname == "CALL_KW" else [value]:
                if type(name) is str and not (name in self._own and ("LOAD", name) in statement):
                    yield name


def _changes_dict(statement: Sequence[_Operation], dicts: set[str]) -> bool:
    """Return whether a statement assigns or updates one of the variables in ``dicts``."""
    for at, one in enumerate(statement):
        if one.opname in ("LOAD", "LOAD_ATTR", "STORE") and one.value in dicts:
            rest = statement[at + 1 :]
            if (
                one.opname == "STORE"
                or rest[0] in (("LOAD_ATTR", "update"), ("LOAD_ATTR", "setdefault"))
                or [later.opname for later in rest[1:]] == ["STORE_SUBSCR"]
            ):
                return True
    return False


def _statements_of(code: types.CodeType) -> Iterator[list[_Operation]]:
    """Split code, including nested functions, into statements. A condition joins the next statement."""
    statement = list[_Operation]()
    for one in itertools.chain.from_iterable(map(_operations_of, dis.get_instructions(code))):
        is_inside = bool(statement) and statement[-1].opname in _INSIDE_EXPRESSION
        statement.append(one)
        if one.opname.startswith(_STATEMENT_ENDS) and not is_inside:
            yield statement
            statement = []
        elif isinstance(one.value, types.CodeType):
            yield from _statements_of(one.value)


def _operations_of(instruction: dis.Instruction) -> list[_Operation]:
    opname = instruction.opname
    if opname == "LOAD_GLOBAL":
        return [_Operation("LOAD", instruction.argval)]
    kinds = [word for word in opname.split("_") if word in ("LOAD", "STORE")]
    if kinds and (names := variables_of(instruction)):  # one instruction can access two variables
        return [_Operation(kind, name) for kind, name in zip(kinds, names, strict=False)]
    value = instruction.argrepr if opname == "BINARY_OP" else instruction.argval
    return [] if opname == "EXTENDED_ARG" else [_Operation(opname, value)]
