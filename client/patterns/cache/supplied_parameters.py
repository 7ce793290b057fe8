"""Finds the parameters whose values come from a wrapper, so that a call's arguments do not identify them."""

import functools
import inspect
import itertools
import sys
import types
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from pycluster.client.patterns.cache.arguments import is_same_value
from pycluster.client.patterns.cache.bytecode import Operation, changes_dict, statements_of
from pycluster.client.patterns.cache.naming import TRANSPARENT_PACKAGES, contents_of, package_of, signature_of
from pycluster.client.patterns.cache.wrappers import caller_of, wrappers_of

_FALLBACKS: Final = ("COPY", "POP_JUMP_IF_NONE", "POP_JUMP_IF_NOT_NONE")
"""These follow ``a`` in ``a or b`` and in ``b if a is None else a``."""
_BOUND_ARGUMENTS: Final = (("LOAD_ATTR", "arguments"), ("LOAD_ATTR", "kwargs"))
_ITERATIONS: Final = (("GET_ITER", 0), ("LOAD_ATTR", "items"), ("LOAD_ATTR", "keys"))
_COPIES: Final = ("dict", "copy", "deepcopy")
_HELPER_DEPTH_MAX: Final = 3


def supplied_parameters(function: Any) -> set[str]:
    """Return the parameters for which a wrapper may pass a value or a default of its own."""
    found = set[str]()
    is_partial = isinstance(function, functools.partial) and not hasattr(function, "__wrapped__")
    bound = function.keywords if is_partial else ()  # every call passes these, so they need no default
    for wrapper, wrapped in wrappers_of(function):
        inner, instance = signature_of(wrapped).parameters, wrapper
        if isinstance(wrapper, functools.partial):
            found.update(wrapper.keywords.keys() - bound)
            continue
        if caller := caller_of(wrapper):
            wrapper, own = caller, list(signature_of(caller).parameters.values())[1:]
        elif type(wrapper) is types.FunctionType:
            own = list(signature_of(wrapper, follow_wrapped=False).parameters.values())
        elif inspect.isfunction(advice := getattr(wrapper, "_self_wrapper", None)):  # wrapt
            wrapper, own = advice, []
        elif inspect.isfunction(wrapper := type(wrapper).__call__):
            own = list(signature_of(wrapper).parameters.values())[1:]
        else:
            continue
        found.update(name for name in _other_defaults(own, inner) if name not in bound)
        if package_of(wrapper) not in TRANSPARENT_PACKAGES:
            found.update(_WrapperCode(wrapper, wrapped, own, inner, instance).supplied())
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
        instance: Any = None,
    ) -> None:
        code, self._wrapped = wrapper.__code__, wrapped
        captured = dict(zip(code.co_freevars, map(contents_of, wrapper.__closure__ or ()), strict=True))
        self._values = wrapper.__globals__ | dict.fromkeys(code.co_varnames + code.co_cellvars) | captured
        self._values["self"] = captured.get("self", instance)
        self._aliases = {name for name, value in captured.items() if value is wrapped}
        self._own, self._inner = {one.name: one for one in own}, inner
        self._statements = list(statements_of(code))

    def supplied(self, depth: int = 0) -> Iterator[str]:
        """Yield the parameters that the wrapper adds to its call, or to a dict that the call unpacks."""
        calls = list(filter(self._is_call, self._statements))
        dicts = {name for name, one in self._own.items() if one.kind is one.VAR_KEYWORD}
        dicts.add("arguments")  # the attribute of `inspect.BoundArguments`
        optional = {
            one.name
            for one in (*self._own.values(), *self._inner.values())
            if one.name in self._own and one.default is not one.empty
        }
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
            is_write = changes_dict(statement, dicts)
            if is_write or statement in calls:
                has_keywords = (
                    is_write
                    or any(one.opname == "BUILD_MAP" and one.value for one in statement)
                    or sum(one.opname == "DICT_MERGE" for one in statement) > 1
                )
                for name in self._names(statement):
                    yield from [name] if name in self._inner or not has_keywords else rest
                if self._has_unknown_keywords(statement, dicts, is_write=is_write):
                    yield from self._inner
            yield from self._supplied_by_helpers(statement, dicts, depth)

    def _has_unknown_keywords(
        self, statement: Sequence[Operation], dicts: set[str], *, is_write: bool
    ) -> bool:
        """Return whether a call, or a write to its keywords, has names that only running it would show."""
        loaded = {one.value for one in statement if one.opname == "LOAD"}
        if not is_write and loaded.isdisjoint({*self._aliases, *self._own, *dicts}):
            return False
        for at, one in enumerate(statement):
            is_source = one.opname.startswith("DICT_") or (one.opname == "STORE" and one.value in dicts)
            if is_source and not self._is_known_dict(statement[:at], dicts):
                return True
            if is_write and one == ("LOAD_ATTR", "setdefault"):
                return not self._is_known_name(statement[at + 1], dicts)
        if is_write and statement[-1].opname == "STORE_SUBSCR":
            return not self._is_known_name(statement[-2], dicts)
        is_update = is_write and ("LOAD_ATTR", "update") in statement and statement[-2] == ("CALL", 1)
        return is_update and not self._is_known_dict(statement[:-2], dicts)

    def _is_known_dict(self, expression: Sequence[Operation], dicts: set[str]) -> bool:
        """Return whether the expression that ends here is a literal, or has only the keys of known dicts."""
        if not expression:
            return False
        *before, last = expression
        if last.opname == "LOAD":
            value = self._values.get(last.value)
            return last.value in dicts if value is None else type(value) is dict and bool(value)
        if (
            last.opname == "BINARY_OP"
        ):  # in `a | b`, one side must be a literal and the other a known variable
            if before[-1].opname == "LOAD":
                return self._is_known_dict(before, dicts) and self._is_known_dict(before[:-1], dicts)
            return before[-1].opname == "BUILD_MAP" and any(("LOAD", name) in before for name in dicts)
        if last == ("CALL", 0):
            return before[-1].value in _COPIES
        if last == ("CALL", 1):
            return before[-2].value in _COPIES and self._is_known_dict(before, dicts)
        if last.opname.startswith("CALL"):
            return ("LOAD", "dict") in before
        if last.opname in ("POP_ITER", "SWAP", "STORE"):  # a comprehension
            return self._iterates(dicts)
        return last.opname in ("BUILD_MAP", "DICT_UPDATE") or last in _BOUND_ARGUMENTS

    def _is_known_name(self, key: Operation, dicts: set[str]) -> bool:
        """Return whether a key is a constant, or may be one that the dict already has."""
        value = self._values.get(key.value) if key.opname == "LOAD" else key.value
        if key.opname in ("LOAD", "LOAD_CONST") and type(value) is str:
            return True
        return self._iterates(dicts)

    def _iterates(self, dicts: set[str]) -> bool:
        """Return whether the wrapper loops over one of the variables in ``dicts``."""
        return any(
            one.opname in ("LOAD", "LOAD_ATTR") and one.value in dicts and following in _ITERATIONS
            for one, following in itertools.pairwise(itertools.chain.from_iterable(self._statements))
        )

    def _supplied_by_helpers(
        self, statement: Sequence[Operation], dicts: set[str], depth: int
    ) -> Iterator[str]:
        """Yield what is supplied by a function to which the statement passes the keywords or the call."""
        passed = {
            one.value
            for one, following in itertools.pairwise(statement)
            if one.opname == "LOAD" and not following.opname.startswith(("DICT_", "LOAD_ATTR", "PUSH_NULL"))
        }
        has_call = not passed.isdisjoint(self._aliases)
        if depth >= _HELPER_DEPTH_MAX or not (has_call or passed & dicts):
            return
        for helper in self._helpers(statement):
            own = list(signature_of(helper, follow_wrapped=False).parameters.values())
            code, names = _WrapperCode(helper, self._wrapped, own, self._inner), {one.name for one in own}
            if has_call:
                yield from code.supplied(depth + 1)
            for inside in code._statements if passed & dicts else ():
                if inside[-1].opname != "STORE" and changes_dict(inside, names):
                    is_unknown = code._has_unknown_keywords(inside, names, is_write=True)
                    yield from self._inner if is_unknown else code._names(inside)
                yield from code._supplied_by_helpers(inside, names, depth + 1)

    def _helpers(self, statement: Sequence[Operation]) -> Iterator[types.FunctionType]:
        """Yield the functions outside the standard library that a statement names."""
        value: Any = None
        for one in statement:
            if one.opname == "LOAD_ATTR":
                value = inspect.getattr_static(value, one.value, None)
            else:
                value = self._values.get(one.value) if one.opname == "LOAD" else None
            function = (
                value.__func__ if type(value) in (staticmethod, classmethod, types.MethodType) else value
            )
            is_other = type(function) is types.FunctionType and function is not self._wrapped
            if is_other and package_of(function) not in {*sys.stdlib_module_names, *TRANSPARENT_PACKAGES}:
                yield function

    def _is_call(self, statement: Sequence[Operation]) -> bool:
        if not self._aliases:  # the function is an attribute or an argument
            return any(one.opname in ("DICT_MERGE", "RETURN_VALUE") for one in statement)
        return any(
            one.opname == "LOAD" and one.value in self._aliases and following.opname != "LOAD_ATTR"
            for one, following in itertools.pairwise(statement)
        )

    def _positional(self, call: Sequence[Operation]) -> Iterator[str]:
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

    def _names(self, statement: Sequence[Operation]) -> Iterator[str]:
        """Yield a statement's keywords and strings, unless it only reads them or passes them on."""
        padded = [Operation("", None), *statement, Operation("", None), Operation("", None)]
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
