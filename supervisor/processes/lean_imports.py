"""Reduces the fork server's memory by deferring or dropping modules and data that libraries load for rare
cases.
"""

import contextlib
import linecache
import sys
from collections.abc import Iterator

from pycluster.runtime.lazy_module import LazyModule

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


@contextlib.contextmanager
def lean_imports() -> Iterator[None]:
    """Wrap the imports of a process that forks many children.

    From here on, importing a module in `LAZY_MODULES` loads nothing until one of its attributes is
    accessed.
    """
    for name in LAZY_MODULES:
        sys.modules.setdefault(name, LazyModule(name))
    clearer = _LinecacheClearer()
    sys.meta_path.insert(0, clearer)
    try:
        yield
    finally:
        sys.meta_path.remove(clearer)


class _LinecacheClearer:
    """A meta path finder that finds nothing, but drops the source text that attrs caches for its generated
    methods.

    That text takes 0.8 MB and is only used for tracebacks through `__init__`. It is dropped before each
    import, so that the import reuses the memory. Dropping it at the end would only fragment the heap.
    """

    def find_spec(self, _name: str, _path: object, _target: object = None, /) -> None:
        linecache.clearcache()
