"""The errors for a function or a call that has no default key. Each suggestion is safe to paste.

Only connections are ever left out of a suggestion, because any other object may identify a user or a tenant.
"""

import inspect
import json
import types
from collections.abc import Mapping, Sequence
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.arguments import NoEncodingError, has_encoding
from pycluster.client.patterns.cache.naming import FunctionName
from pycluster.client.patterns.cache.passed_connections import (
    annotated_classes,
    is_connection,
    is_connection_class,
)


def check_default_key(function: FunctionName, signature: inspect.Signature, ignore: Sequence[str]) -> None:
    """Raise UsageError if the results depend on an object that may differ between processes."""
    parameters = signature.parameters
    if (receiver := next(iter(parameters), None)) in ("self", "cls") and receiver not in ignore:
        # A subclass can inherit the method, and override what it calls.
        fields = ["self.__class__.__qualname__", "self.id"] if receiver == "self" else ["cls.__qualname__"]
        others = [name for name in parameters if name != receiver and name not in ignore]
        connections = [name for name in others if _is_annotated_as_connection(parameters[name])]
        fields += [name for name in others if name not in connections]
        suggestion = _suggest_key(function, fields, connections, uses_id=receiver == "self")
        raise UsageError(f"{function.text} is a method and needs an explicit key{suggestion}")
    if "self" in function.unrepresentable:
        raise UsageError(
            f"{function.text} is bound to an object and needs an explicit key template that identifies "
            "the object and has all parameters"
        )
    if names := [*function.unrepresentable, *function.keyless]:
        remedy = "pass an explicit key template that identifies the object and has all parameters"
        if all(is_connection(function.captured.get(name)) for name in names):
            remedy = _suggest_ignore([*ignore, *(name.rpartition(".")[2] for name in names)])
        raise UsageError(
            f"{function.text} depends on {' and '.join(names)}, which cannot be part of a cache key and "
            f"may differ between processes; {remedy}"
        )


def argument_error(
    function: FunctionName,
    signature: inspect.Signature,
    ignore: Sequence[str],
    arguments: Mapping[str, Any],
    cause: NoEncodingError,
) -> UsageError:
    """Return the error for a call, given the ``arguments`` of its key, of which some have no encoding."""
    refused = [name for name, value in arguments.items() if not has_encoding(value)]
    connections = [name for name in refused if is_connection(arguments[name])]
    objects = [name for name in refused if name not in connections]
    defaults = [name for name in objects if arguments[name] is signature.parameters[name].default]
    if not objects:
        remedy = _suggest_ignore([*ignore, *connections])
    elif all(has_encoding(getattr(arguments[name], "id", NotImplemented)) for name in objects):
        fields = [f"{name}.id" if name in objects else name for name in arguments if name not in connections]
        remedy = f"pass an explicit key{_suggest_key(function, fields, connections, uses_id=True)}"
    elif defaults:
        remedy = f"pass a value for {' and '.join(defaults)}, or use a default such as None"
    else:
        exceptions = f" except {' and '.join(connections)}" if connections else ""
        remedy = (
            "pass an explicit key template that names the attributes which identify "
            f"{' and '.join(objects)}, and has the other parameters{exceptions}"
        )
    return UsageError(
        f"cannot derive a cache key for {function.text} from {' and '.join(refused)}, because {cause} has no "
        f"exact encoding; {remedy}"
    )


def _is_annotated_as_connection(parameter: inspect.Parameter) -> bool:
    classes = [kind for kind in annotated_classes(parameter.annotation) if kind is not types.NoneType]
    return bool(classes) and all(map(is_connection_class, classes))


def _suggest_key(
    function: FunctionName, fields: Sequence[str], connections: Sequence[str], *, uses_id: bool
) -> str:
    """Suggest a key with these placeholders, unless the function also depends on captured values."""
    if "[" in function.text or function.captured or "<lambda>" in function.text:
        return " template that has all parameters except connections, and identifies the captured values"
    conditions = ["`id` identifies the object"] if uses_id else []
    conditions += [f"the result is the same for every {name}" for name in connections]
    placeholders = "".join(f":{{{field}}}" for field in fields)
    condition = f" if {' and '.join(conditions)}" if conditions else ""
    return f', such as key="{function.text}{placeholders}"{condition}'


def _suggest_ignore(names: Sequence[str]) -> str:
    return (
        f"pass ignore={json.dumps(list(dict.fromkeys(names)), ensure_ascii=False)} if the result is the same "
        "for every connection, and otherwise an explicit key template that identifies the connection's data"
    )
