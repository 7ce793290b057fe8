"""Prepares a process's memory for forking, to minimize copy-on-write faults in the children.

A child copies every page that it writes to. Reference count updates make some of these writes unavoidable;
this module avoids the rest.

The fork server also preloads the bus's modules. Importing them after the fork would delay a restarting bus
while its lease runs out, and an upgrade might have replaced the files. A separate fork server for the bus
would reduce each node's RSS, but would cost the host more memory in total.
"""

import ctypes
import gc
import sys
from collections.abc import Callable

PYTHON_BLOCK_SIZES = range(16, 513, 16)
"""The size classes of Python's allocator, in bytes."""
MALLOC_BLOCK_SIZES = (1_100, 200, 1_100, 24)
"""malloc splits any free chunk, so the larger sizes only save calls. However, glibc keeps allocating from the
chunk that it split last, in unused memory, until a large request makes it rescan its free lists.
"""
GAP_BYTES_MAX = 96
"""The largest gap between adjacent blocks: an allocator header, or integers allocated by the search
itself.
"""
CONTIGUOUS_BYTES_MIN = 4_096
"""A run of adjacent blocks this long means that the allocator has reached unused memory."""
FILLER_BLOCKS_MAX = 10_000
"""Limit per block size, which ends the search if the allocator never returns adjacent blocks."""


def keep_pages_shared() -> None:
    """Call once, after all imports. This disables the garbage collector; each child re-enables it."""
    # A new entry in the attribute cache would decrement the refcount of the name that it evicts, dirtying
    # that page.
    sys._clear_internal_caches()
    # Frozen objects are never visited by a child's garbage collector.
    gc.collect()
    gc.disable()
    gc.freeze()
    # Imports leave small holes on most pages. A child's first objects would fill these holes, and each such
    # write would copy a page. With the holes plugged, new objects are packed together on fresh pages.
    for name, sizes in (("PyObject_Malloc", PYTHON_BLOCK_SIZES), ("PyMem_RawMalloc", MALLOC_BLOCK_SIZES)):
        allocate = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)((name, ctypes.pythonapi))
        for size_bytes in sizes:
            fill_heap_holes(allocate, size_bytes)


def fill_heap_holes(allocate: Callable[[int], int], size_bytes: int) -> None:
    """Leak blocks of this size until they come from unused memory. `allocate` returns a block's address."""
    previous = contiguous_bytes = 0
    for _ in range(FILLER_BLOCKS_MAX):
        address = allocate(size_bytes)
        is_adjacent = abs(address - previous) <= size_bytes + GAP_BYTES_MAX
        contiguous_bytes = contiguous_bytes + size_bytes if is_adjacent else 0
        if contiguous_bytes >= CONTIGUOUS_BYTES_MIN:
            return
        previous = address
