import mmap
import os
import subprocess
import sys
import time

import pytest

from pycluster.bench.processes import MemoryUse, cpu_ns, memory_use, parse_smaps_rollup


def test_cpu_time_matches_process_time() -> None:
    before_ns = time.process_time_ns()
    measured_ns = cpu_ns(os.getpid())
    assert before_ns <= measured_ns <= time.process_time_ns()


def test_rss_grows_by_size_of_touched_pages() -> None:
    before_bytes = memory_use(os.getpid()).rss_bytes
    # Use mmap, because the heap may already have this much free resident memory.
    with mmap.mmap(-1, 32_000_000) as block:
        block.write(b"x" * len(block))
        assert memory_use(os.getpid()).rss_bytes - before_bytes > 0.9 * len(block)


def test_exited_process_raises_process_lookup_error() -> None:
    process = subprocess.Popen([sys.executable, "-c", ""])
    process.wait()
    with pytest.raises(ProcessLookupError):
        cpu_ns(process.pid)
    with pytest.raises(ProcessLookupError):
        memory_use(process.pid)


def test_smaps_sizes_are_parsed_as_kibibytes() -> None:
    text = "5581 ---p 00000000 00:00 0 [rollup]\nRss:    2048 kB\nPss:     512 kB\nPss_Anon: 9 kB\n"
    assert parse_smaps_rollup(text) == MemoryUse(rss_bytes=2 << 20, pss_bytes=1 << 19)
