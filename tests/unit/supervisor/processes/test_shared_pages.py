"""Heap holes left by imports are filled before forking, so that copy-on-write pages stay shared."""

import itertools
import subprocess
import sys

from pycluster.supervisor.processes.shared_pages import (
    CONTIGUOUS_BYTES_MIN,
    FILLER_BLOCKS_MAX,
    fill_heap_holes,
)


def test_hole_filling_stops_once_allocations_are_contiguous() -> None:
    holes, free_start = range(10_000, 5_000_000, 10_000), 9_000_000
    addresses = itertools.chain(holes, itertools.count(free_start, 64))
    fill_heap_holes(lambda _size: next(addresses), 64)
    assert free_start + CONTIGUOUS_BYTES_MIN <= next(addresses) < free_start + 2 * CONTIGUOUS_BYTES_MIN


def test_hole_filling_is_bounded_if_allocations_are_never_contiguous() -> None:
    pages = itertools.count(1)
    fill_heap_holes(lambda _size: 4_096 * next(pages), 64)
    assert next(pages) == FILLER_BLOCKS_MAX + 1


def test_new_objects_are_allocated_on_fresh_pages() -> None:
    code = """
from pycluster.supervisor.processes.shared_pages import keep_pages_shared
old = [bytes(100) for _ in range(20_000)]
del old[::30]
keep_pages_shared()
new = [bytes(100) for _ in range(500)]
print(len({id(each) // 4_096 for each in new}))
"""
    pages_count = int(subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stdout)
    # The new objects fill 18 pages. Without hole filling they would be spread over about 500.
    assert pages_count < 50
