"""Runs calls concurrently."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor


def run_concurrently[T](*calls: Callable[[], T]) -> list[T]:
    """Run each call in its own thread and return the results in order. Exceptions propagate."""
    with ThreadPoolExecutor(len(calls)) as pool:
        return [future.result() for future in [pool.submit(call) for call in calls]]
