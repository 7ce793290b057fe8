"""Lets a package export names whose modules are imported on first use."""

import importlib.util
from collections.abc import Mapping
from typing import Any

from pycluster.client.forks import defer_forks


@defer_forks()
def load_export(namespace: dict[str, Any], name: str, module_by_name: Mapping[str, str]) -> Any:
    """Implement a package's ``__getattr__``: import an exported name or a submodule, and store it.

    Args:
        namespace: The package's globals.
        name: The missing attribute.
        module_by_name: The submodule that defines each exported name.
    """
    package = namespace["__name__"]
    if name in module_by_name:
        namespace[name] = getattr(importlib.import_module(f"{package}.{module_by_name[name]}"), name)
    elif name.isidentifier() and name[0] != "_" and importlib.util.find_spec(f"{package}.{name}") is not None:
        namespace[name] = importlib.import_module(f"{package}.{name}")
    else:
        raise AttributeError(f"module {package!r} has no attribute {name!r}")
    return namespace[name]
