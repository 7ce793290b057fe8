"""Checks whether a file is in the kernel's page cache."""

import ctypes
import mmap
import os
from pathlib import Path

import pytest


def is_first_page_cached(path: Path) -> bool:
    """Return whether the file's first page is in the page cache, without loading it."""
    with path.open("rb") as file, mmap.mmap(file.fileno(), mmap.PAGESIZE, access=mmap.ACCESS_COPY) as mapped:
        state, start = ctypes.c_ubyte(), ctypes.addressof(ctypes.c_char.from_buffer(mapped))
        result = ctypes.CDLL(None).mincore(ctypes.c_void_p(start), ctypes.c_size_t(1), ctypes.byref(state))
    assert result == 0
    return bool(state.value & 1)


def skip_unless_pages_are_evictable(folder: Path) -> None:
    """Skip the test on file systems such as tmpfs, whose pages cannot be evicted from the page cache."""
    path = folder / "tried"
    with path.open("wb", buffering=0) as file:
        file.write(bytes(mmap.PAGESIZE))
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    is_cached = is_first_page_cached(path)
    path.unlink()
    if is_cached:
        pytest.skip("this file system cannot evict files from the page cache")
