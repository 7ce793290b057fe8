"""Keeps out of the nursery's memory what libraries load or keep for cases that few processes have."""

import contextlib
import importlib
import linecache
import sys
import threading
from collections.abc import Iterator
from types import ModuleType

LOADED_WHEN_USED = (
    # Trio imports it. Only buses with TLS between hosts use it: a node's TLS is the engine's.
    "ssl",
    # Trio's, for names of hosts that are not ASCII.
    "idna",
    # ctypes.util imports them for systems without ldconfig, and they import bz2 and lzma.
    "shutil",
    "tempfile",
)
"""None of them is pycluster's own, whose files may be another version's by the time of their use."""

_making_room = threading.Lock()


@contextlib.contextmanager
def lean_imports() -> Iterator[None]:
    """For the imports of a process that forks many others.

    From here on, ``import ssl`` and its like load nothing until a name in the module is used.
    """
    for name in LOADED_WHEN_USED:
        sys.modules.setdefault(name, _LateModule(name))
    forgetter = _SourceForgetter()
    sys.meta_path.insert(0, forgetter)
    try:
        yield
    finally:
        sys.meta_path.remove(forgetter)


class _LateModule(ModuleType):
    """Stands for a module, and loads it at the first use.

    importlib's LazyLoader won't do: the second ``import`` statement that names its module loads it.
    """

    def __getattr__(self, name: str) -> object:
        if name.startswith("__"):
            # Imports and inspection ask any module for ``__path__`` or ``__file__``.
            raise AttributeError(name)
        with _making_room:
            if sys.modules.get(self.__name__) is self:
                del sys.modules[self.__name__]
        return getattr(importlib.import_module(self.__name__), name)


class _SourceForgetter:
    """A finder of no module, which drops the source text that attrs keeps of the methods that it writes.

    That is 0.8 MB, for tracebacks through an ``__init__``. It is dropped before each import, which then uses
    the room: at the end it would only leave holes.
    """

    def find_spec(self, _name: str, _path: object, _target: object = None, /) -> None:
        linecache.clearcache()
