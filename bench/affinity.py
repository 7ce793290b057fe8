"""Pins a load generator or a server to a CPU core."""

import contextlib
import os
from collections.abc import Iterator


@contextlib.contextmanager
def pinned_to_core(core: int | None) -> Iterator[None]:
    """Pin this thread, and the processes it starts, to one core. None leaves the affinity unchanged."""
    if core is None:
        yield
        return
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {core})
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)
