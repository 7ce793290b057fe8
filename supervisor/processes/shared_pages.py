"""Prepares a process's memory for forks, so that children write to as few of its pages as possible.

A child gets a copy of each page that it writes to. Reference counts see to a part of that; the rest can be
avoided.
"""

import ctypes
import gc
import sys
from collections.abc import Callable

PYTHON_BLOCK_SIZES = range(16, 513, 16)
"""The size classes of Python's allocator, in bytes."""
MALLOC_BLOCK_SIZES = (1_100, 200, 1_100, 24)
"""malloc cuts any block from any hole, so the larger sizes only save calls. But glibc's goes on where it has
cut last, in open room, until a large request has made it look at its holes again."""
GAP_BYTES_MAX = 96
"""What may lie between neighbours: an allocator's header, or the numbers that the search itself makes."""
OPEN_ROOM_BYTES = 4_096
"""So many bytes of neighbours in a row are no hole any more."""
PLUGS_MAX = 10_000
"""Of each size. It ends the search with an allocator that hands out no neighbours."""


def keep_pages_shared() -> None:
    """Call this once, when all is loaded. It leaves the garbage collector off: a child turns it on."""
    # A new entry in the cache of attribute look-ups would count down the name that it replaces, wherever
    # that lies. The function has another name from Python 3.13 on.
    getattr(sys, "_clear_internal_caches", getattr(sys, "_clear_type_cache", lambda: None))()
    # Frozen objects are never visited by a child's garbage collector.
    gc.collect()
    gc.disable()
    gc.freeze()
    # Imports leave small holes on most pages, and a child's first objects would go there, each at the cost
    # of a page. With the holes plugged, they lie together on new ones.
    for name, sizes in (("PyObject_Malloc", PYTHON_BLOCK_SIZES), ("PyMem_RawMalloc", MALLOC_BLOCK_SIZES)):
        allocate = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)((name, ctypes.pythonapi))
        for size_bytes in sizes:
            plug_holes(allocate, size_bytes)


def plug_holes(allocate: Callable[[int], int], size_bytes: int) -> None:
    """Take blocks of this size for good, until they come from open room; ``allocate`` returns addresses."""
    previous = row_bytes = 0
    for _ in range(PLUGS_MAX):
        address = allocate(size_bytes)
        is_neighbour = abs(address - previous) <= size_bytes + GAP_BYTES_MAX
        row_bytes = row_bytes + size_bytes if is_neighbour else 0
        if row_bytes >= OPEN_ROOM_BYTES:
            return
        previous = address
