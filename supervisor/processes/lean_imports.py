"""Reduces the fork server's memory by deferring or dropping modules and data that libraries load for rare
cases.
"""

import contextlib
import importlib
import linecache
import sys
import threading
from collections.abc import Iterator
from types import ModuleType

LAZY_MODULES = (
    # Imported by trio, but only used by a bus with TLS between hosts. Nodes use the engine's TLS.
    "ssl",
    # Imported by trio for non-ASCII host names.
    "idna",
    # Imported by ctypes.util for systems without ldconfig; they import bz2 and lzma in turn.
    "shutil",
    "tempfile",
)
"""No pycluster module is listed, because an upgrade may replace its files before the first use."""

_unregister_lock = threading.Lock()


@contextlib.contextmanager
def lean_imports() -> Iterator[None]:
    """Wrap the imports of a process that forks many children.

    From here on, importing a module in `LAZY_MODULES` loads nothing until one of its attributes is
    accessed.
    """
    for name in LAZY_MODULES:
        sys.modules.setdefault(name, _LazyModule(name))
    clearer = _LinecacheClearer()
    sys.meta_path.insert(0, clearer)
    try:
        yield
    finally:
        sys.meta_path.remove(clearer)


class _LazyModule(ModuleType):
    """A proxy that loads a module on first attribute access.

    It defers the plain imports in other libraries, which `lazy import` cannot. importlib's `LazyLoader` is
    not enough, because a second `import` statement for the module loads it.
    """

    def __getattr__(self, name: str) -> object:
        if name.startswith("__"):
            # The import system and introspection probe every module for `__path__` or `__file__`.
            raise AttributeError(name)
        with _unregister_lock:
            if sys.modules.get(self.__name__) is self:
                del sys.modules[self.__name__]
        return getattr(importlib.import_module(self.__name__), name)


class _LinecacheClearer:
    """A meta path finder that finds nothing, but drops the source text that attrs caches for its generated
    methods.

    That text takes 0.8 MB and is only used for tracebacks through `__init__`. It is dropped before each
    import, so that the import reuses the memory. Dropping it at the end would only fragment the heap.
    """

    def find_spec(self, _name: str, _path: object, _target: object = None, /) -> None:
        linecache.clearcache()
