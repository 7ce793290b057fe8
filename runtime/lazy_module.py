"""Defers the import of a large library until its first use."""

import importlib
import sys
import threading
from types import ModuleType

_unregister_lock = threading.Lock()


class LazyModule(ModuleType):
    """A proxy that loads a module on first attribute access.

    importlib's `LazyLoader` is not enough, because a second `import` statement for the module loads it.
    """

    def __getattr__(self, name: str) -> object:
        if name.startswith("__"):
            # The import system and introspection probe every module for `__path__` or `__file__`.
            raise AttributeError(name)
        with _unregister_lock:
            if sys.modules.get(self.__name__) is self:
                del sys.modules[self.__name__]
        return getattr(importlib.import_module(self.__name__), name)
