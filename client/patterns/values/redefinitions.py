"""Detects classes that were defined again, by a module's reload or by running a notebook's cell again."""

import sys
from collections.abc import Iterable, Mapping
from typing import Any

type Binding = tuple[Mapping[str, Any], str, object]
"""A module's globals, a name, and the value that the name had."""


def find_class(module: str, name: str) -> type | None:
    """Return the class that an imported module now has under a qualified name, if any."""
    found: Any = sys.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found if isinstance(found, type) else None


def redefinition_of(kind: type) -> type | None:
    """Return the later class that has replaced ``kind`` in its module, if any."""
    module, name = str(kind.__module__), kind.__qualname__
    found = find_class(module, name) if bindings_of([kind]) else None
    is_same_name = found is not None and (found.__module__, found.__qualname__) == (module, name)
    return found if is_same_name and found is not kind else None


def bindings_of(classes: Iterable[type]) -> list[Binding]:
    """Return the global variables that change if one of the classes is defined again."""
    bindings: list[Binding] = []
    for kind in classes:
        module, name = str(kind.__module__), kind.__qualname__.partition(".")[0]
        variables = getattr(sys.modules.get(module), "__dict__", {})
        if isinstance(variables.get(name), type) and module.partition(".")[0] not in sys.stdlib_module_names:
            bindings.append((variables, name, variables[name]))
    return bindings
