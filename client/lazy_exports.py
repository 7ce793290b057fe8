"""Makes a package resolve its lazy imports only while forks are deferred."""

import importlib.util
import types
from collections.abc import Callable
from typing import Any

from pycluster.client.forks import defer_forks


def guard_lazy_imports(namespace: dict[str, Any]) -> tuple[Callable[[str], Any], Callable[[], list[str]]]:
    """Take the lazy imports out of a package's globals, and return its ``__getattr__`` and ``__dir__``.

    Python would resolve them without :func:`defer_forks`. Submodules are also imported on first use.
    """
    package = namespace["__name__"]
    lazy: dict[str, Any] = {name: one for name, one in namespace.items() if type(one) is types.LazyImportType}
    for name in lazy:
        del namespace[name]

    @defer_forks()
    def load(name: str) -> Any:
        if name in lazy:
            namespace[name] = lazy[name].resolve()
        elif name.isidentifier() and name[0] != "_" and importlib.util.find_spec(f"{package}.{name}"):
            namespace[name] = importlib.import_module(f"{package}.{name}")
        else:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return namespace[name]

    return load, lambda: sorted({*namespace, *lazy})
