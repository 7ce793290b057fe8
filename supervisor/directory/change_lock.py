"""The lock that serializes `up` commands, so that each command starts from the result of the previous
command.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock

POLL_INTERVAL_S = 0.05


@contextlib.contextmanager
def change_lock(directory: ClusterDirectory, on_wait: Callable[[], None]) -> Iterator[None]:
    """Hold the change lock for the duration of the context. If it is taken, call `on_wait` and block.

    Raises `OSError` if the lock file cannot be created.
    """
    lock = FileLock(directory.change_lock_path)
    if not lock.acquire():
        on_wait()
        while not lock.acquire():
            time.sleep(POLL_INTERVAL_S)
    try:
        yield
    finally:
        lock.release()
