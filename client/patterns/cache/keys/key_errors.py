"""The errors for a function or a call that has no default key. Each suggestion is ready to paste.

Only connections are ever left out of a suggested key, because any other object may identify a tenant.
"""

import inspect
import json
import types
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.arguments import (
    NoEncodingError,
    has_encoding,
    is_scalar,
    qualified_name,
)
from pycluster.client.patterns.cache.keys.naming import FunctionName
from pycluster.client.patterns.cache.keys.passed_connections import (
    annotated_classes,
    is_connection,
    is_connection_class,
)
from pycluster.client.patterns.cache.keys.signatures import parameter_annotations, signature_of


def check_default_key(function: FunctionName, definition: Callable[..., Any], ignore: Sequence[str]) -> None:
    """Raise UsageError if the results depend on an object that may change, or differ between processes."""
    parameters = signature_of(definition).parameters
    receiver = next(iter(parameters), None)
    is_method = receiver in ("self", "cls") and receiver not in ignore
    names = list(dict.fromkeys([*function.unrepresentable, *function.keyless]))
    if not (is_method or names):
        return
    keyed, annotations = (
        [name for name in parameters if name not in ignore],
        parameter_annotations(definition),
    )
    connections = [name for name in keyed if _names_connection(annotations.get(name))]
    others = [name for name in keyed if name not in connections]
    if is_method:
        # A subclass can inherit the method, and override what it calls.
        fields = ["self.__class__.__qualname__", "self.id"] if receiver == "self" else ["cls.__qualname__"]
        suggestion = _suggest_key(function, fields + others[1:], connections, uses_id=receiver == "self")
        raise UsageError(f"{function.text} is a method and needs an explicit key{suggestion}")
    if "self" in function.unrepresentable:
        raise UsageError(
            f"{function.text} is bound to an object and needs an explicit key template that identifies "
            "the object and has all parameters"
        )
    ignored = [*ignore, *(name.rpartition(".")[2] for name in names)]
    remedy = (
        f"pass an explicit key{_suggest_key(function, others, connections, uses_id=False)}. If the result "
        f"never depends on {' and '.join(names)}, pass {ignore_option(ignored)} instead"
    )
    if all(is_connection(function.captured.get(name)) for name in names):
        remedy = _suggest_ignore(ignored)
    raise UsageError(
        f"{function.text.partition('[')[0]} depends on {' and '.join(names)}, which cannot be part of a "
        f"cache key and may change or differ between processes; {remedy}"
    )


def rebound_error(function: FunctionName, variable: str) -> UsageError:
    """Return the error for a call after a captured variable got another value."""
    return UsageError(
        f"the default key of {function.text.partition('[')[0]} has the previous value of {variable}, which "
        f"was rebound; make {variable} a parameter, or pass {ignore_option([*function.ignore, variable])} "
        "if the result never depends on it"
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
        remedy = suggest_values(defaults)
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


def suggest_values(names: Sequence[str]) -> str:
    """Return the advice for parameters whose defaults have no encoding, such as FastAPI's ``Query(1)``."""
    return f"pass a value for {' and '.join(names)}, or use a default such as None"


def _names_connection(annotation: Any) -> bool:
    classes = [kind for kind in annotated_classes(annotation) if kind is not types.NoneType]
    return bool(classes) and all(map(is_connection_class, classes))


def _suggest_key(
    function: FunctionName, fields: Sequence[str], connections: Sequence[str], *, uses_id: bool
) -> str:
    """Suggest a key with these placeholders. It is an f-string if the function has captured values."""
    name = function.text.partition("[")[0]
    captured = _captured_fields(function, name)
    conditions = ["`id` identifies the object"] if uses_id or any(".id" in one for one in captured) else []
    conditions += [f"the result is the same for every {name}" for name in connections]
    condition = f" if {' and '.join(conditions)}" if conditions else ""
    placeholders = "".join(f":{{{field}}}" for field in fields)
    if not captured:
        return f', such as key="{name}{placeholders}"{condition}'
    values = "".join(f":{{{field}}}" for field in captured)
    placeholders = placeholders.replace("{", "{{").replace("}", "}}")
    definitions = "".join(
        f". Set {field} to a string that identifies {variable} in every process"
        for field, variable in captured.items()
        if variable
    )
    return f', such as key=f"{name}{values}{placeholders}"{condition}{definitions}'


def _captured_fields(function: FunctionName, name: str) -> dict[str, str]:
    """Return an f-string's fields for the captured values, each with its variable if the user must define it.

    Only the user knows what identifies an object. Two Flask applications, for example, often have one name.
    """
    fields, undefined = dict[str, str](), [*function.unrepresentable, *function.keyless]
    for variable, _, value in function.cells:
        kind: type = type(value)
        if is_scalar(kind):
            fields[variable] = ""
        elif kind is types.FunctionType:
            if qualified_name(value) != name:  # else it is the function that a decorator has wrapped
                fields[f"{variable}.__qualname__"] = ""
        elif (
            any(path.rpartition(".")[2] == variable for path in undefined)
            and inspect.getattr_static(value, "id", None) is not None
        ):
            fields[f"{variable}.id"] = ""
        elif has_encoding(value) or issubclass(kind, type):
            undefined.append(variable)
    if "[" in function.text and not function.cells:  # the arguments of a partial
        undefined.append("the function")
    for path in undefined:
        if f"{(variable := path.rpartition('.')[2])}.id" not in fields:
            fields[f"{variable.replace(' ', '_')}_id"] = path
    return fields


def _suggest_ignore(names: Sequence[str]) -> str:
    return (
        f"pass {ignore_option(names)} if the result is the same for every connection, and otherwise an "
        "explicit key template that identifies the connection's data"
    )


def ignore_option(names: Sequence[str]) -> str:
    """Return the option ``ignore`` with these names, as source text."""
    return f"ignore={json.dumps(list(dict.fromkeys(names)), ensure_ascii=False)}"
