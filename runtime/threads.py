"""Background threads that run for the duration of a `with` block."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager


@contextmanager
def in_background(*jobs: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run `jobs` in threads during the block, then set their stop event and re-raise their exceptions."""
    stop_event = threading.Event()
    with ThreadPoolExecutor(len(jobs)) as pool:
        try:
            futures = [pool.submit(job, stop_event) for job in jobs]
            yield
        finally:
            stop_event.set()
    for future in futures:
        future.result()
