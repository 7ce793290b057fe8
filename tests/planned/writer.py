"""A client that writes continuously and records which writes were acknowledged."""

import random
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.workload import read_keys, retry
from pycluster.client import Cluster, ClusterError

PAUSE_S = 0.002
DELETES_EVERY = 7
BATCH_SIZE = 500
OLD_KEYS = 3_000
OLD_VALUE = "." * 200
SUCCESS_STREAK_MIN = 40
"""This many consecutive successful writes show that all shards are available."""


class Writer:
    """Sets new keys and deletes some of them, in a background thread.

    Args:
        connect: Creates a cluster client.
        seed: Determines which keys are deleted.
    """

    def __init__(self, connect: Callable[..., Cluster[str]], seed: int) -> None:
        self._connect = connect
        self._rng = random.Random(seed)
        self.errors: list[str] = []
        self._number = 0
        self._success_streak = 0
        self._may_write = threading.Event()
        self._should_stop = threading.Event()
        self._lock = threading.Lock()
        self._acknowledged: dict[str, str | None] = {}
        """The acknowledged value of each key, or None if it was deleted."""

    @contextmanager
    def running(self) -> Iterator[None]:
        """Store some initial data, then keep writing until the block exits."""
        with self._connect(timeout_s=WAIT_TIMEOUT_S) as cluster:
            for first in range(0, OLD_KEYS, BATCH_SIZE):
                with cluster.pipeline() as pipeline:
                    for number in range(first, first + BATCH_SIZE):
                        pipeline.set(f"old:{number}", OLD_VALUE)
                    pipeline.execute()
        self._acknowledged = {f"old:{number}": OLD_VALUE for number in range(OLD_KEYS)}
        thread = threading.Thread(target=self._run)
        self._may_write.set()
        thread.start()
        try:
            yield
        finally:
            self._should_stop.set()
            self._may_write.set()
            thread.join()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend writing for the duration of the block."""
        self._may_write.clear()
        with self._lock:
            yield
        self._may_write.set()

    def wait_until_writable(self) -> None:
        """Wait until all shards accept new writes."""
        self._success_streak = 0
        wait_until(lambda: self._success_streak >= SUCCESS_STREAK_MIN, "writes to all shards")

    def forget(self) -> None:
        """Stop tracking the writes acknowledged so far, so they may be lost. The caller must have paused the
        writer.
        """
        self._acknowledged.clear()

    def expect(self, data: Mapping[str, str]) -> None:
        """Also track `data`, whose writes were acknowledged to another client."""
        with self._lock:
            self._acknowledged.update(data)

    def flush(self, flush: Callable[[], object]) -> None:
        """Call `flush` and expect all keys to stay deleted. The caller must have paused the writer."""
        self._acknowledged = dict.fromkeys(self._acknowledged)
        flush()

    def describe_losses(self) -> str:
        """Describe the acknowledged writes that were lost, or return "". The caller must have paused the
        writer.
        """
        with self._connect() as cluster:
            found = dict(self._read_all(cluster))
        wrong = [key for key, value in self._acknowledged.items() if found[key] != value]
        missing = [key for key in wrong if found[key] is None]
        resurrected = [key for key in wrong if self._acknowledged[key] is None]
        parts = {
            f"{len(missing)} of {len(found)} acknowledged keys are lost": missing,
            f"{len(resurrected)} deleted keys have reappeared": resurrected,
            f"{len(wrong) - len(missing) - len(resurrected)} keys have stale values": len(wrong)
            - len(missing)
            - len(resurrected),
        }
        return ", ".join(text for text, keys in parts.items() if keys)

    def _read_all(self, cluster: Cluster[str]) -> Iterator[tuple[str, str | None]]:
        keys = list(self._acknowledged)
        for first in range(0, len(keys), BATCH_SIZE):
            batch = keys[first : first + BATCH_SIZE]
            yield from zip(batch, retry(partial(read_keys, cluster, batch)), strict=True)

    def _run(self) -> None:
        with self._connect() as cluster:
            while not self._should_stop.is_set():
                self._may_write.wait()
                with self._lock:
                    self._write(cluster)
                time.sleep(PAUSE_S)

    def _write(self, cluster: Cluster[str]) -> None:
        self._number += 1
        key, value = f"new:{self._number}", str(self._number)
        args: tuple[str, ...] = ("SET", key, value)
        deleted = self._number % DELETES_EVERY == 0
        if deleted:
            key = f"new:{self._rng.randrange(1, self._number)}"
            args = ("DEL", key)
        # The key's state is unknown until the reply arrives.
        self._acknowledged.pop(key, None)
        try:
            cluster.execute(*args)
        except ClusterError as exc:
            self._success_streak = 0
            self.errors.append(f"{args[0]}: {type(exc).__name__}: {exc}")
        else:
            self._acknowledged[key] = None if deleted else value
            self._success_streak += 1
