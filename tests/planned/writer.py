"""A client that writes all the while, and remembers what was confirmed."""

import random
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from support.waiting import wait_until

from pycluster.chaos.workload import retry
from pycluster.client import Cluster, ClusterError

PAUSE_S = 0.002
DELETES_EVERY = 7
READ_AT_ONCE = 500
OLD_KEYS = 3_000
OLD_VALUE = "." * 200
SERVED_AFTER = 40
"""So many writes in a row show that all shards are served."""


class Writer:
    """Sets new keys and deletes some of them, on a thread of its own.

    Args:
        connect: Makes a client of the cluster.
        seed: Decides which are deleted.
    """

    def __init__(self, connect: Callable[[], Cluster[str]], seed: int) -> None:
        self._connect = connect
        self._rng = random.Random(seed)
        self.errors: list[str] = []
        self._number = 0
        self._in_a_row = 0
        self._may_write = threading.Event()
        self._is_over = threading.Event()
        self._lock = threading.Lock()
        self._confirmed: dict[str, str | None] = {}
        """Each key's value, None for one that was deleted."""

    @contextmanager
    def running(self) -> Iterator[None]:
        """Store some old data, and write until the end of the block."""
        with self._connect() as cluster:
            for first in range(0, OLD_KEYS, READ_AT_ONCE):
                with cluster.pipeline() as pipeline:
                    for number in range(first, first + READ_AT_ONCE):
                        pipeline.set(f"old:{number}", OLD_VALUE)
                    pipeline.execute()
        self._confirmed = {f"old:{number}": OLD_VALUE for number in range(OLD_KEYS)}
        thread = threading.Thread(target=self._run)
        self._may_write.set()
        thread.start()
        try:
            yield
        finally:
            self._is_over.set()
            self._may_write.set()
            thread.join()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Write nothing meanwhile."""
        self._may_write.clear()
        with self._lock:
            yield
        self._may_write.set()

    def wait_served(self) -> None:
        """Return when all shards take writes, from now on."""
        self._in_a_row = 0
        wait_until(lambda: self._in_a_row >= SERVED_AFTER, "writes to all shards")

    def forget(self) -> None:
        """What was confirmed until now may be lost; the caller has paused this client."""
        self._confirmed.clear()

    def expect(self, data: Mapping[str, str]) -> None:
        """Others have been told that these keys are there."""
        with self._lock:
            self._confirmed.update(data)

    def flush(self, flush: Callable[[], object]) -> None:
        """Delete everything by ``flush``: it must not come back. The caller has paused this client."""
        self._confirmed = dict.fromkeys(self._confirmed)
        flush()

    def lost(self) -> str:
        """What of all that was confirmed is not so now, in words. The caller has paused this client."""
        with self._connect() as cluster:
            found = dict(self._found(cluster))
        wrong = [key for key, value in self._confirmed.items() if found[key] != value]
        gone = [key for key in wrong if found[key] is None]
        back = [key for key in wrong if self._confirmed[key] is None]
        parts = {
            f"{len(gone)} of {len(found)} confirmed keys are lost": gone,
            f"{len(back)} deleted keys are back": back,
            f"{len(wrong) - len(gone) - len(back)} keys have old values": len(wrong) - len(gone) - len(back),
        }
        return ", ".join(text for text, keys in parts.items() if keys)

    def _found(self, cluster: Cluster[str]) -> Iterator[tuple[str, str | None]]:
        keys = list(self._confirmed)
        for first in range(0, len(keys), READ_AT_ONCE):
            some = keys[first : first + READ_AT_ONCE]
            yield from zip(some, retry(partial(_read, cluster, some)), strict=True)

    def _run(self) -> None:
        with self._connect() as cluster:
            while not self._is_over.is_set():
                self._may_write.wait()
                with self._lock:
                    self._write(cluster)
                time.sleep(PAUSE_S)

    def _write(self, cluster: Cluster[str]) -> None:
        self._number += 1
        key, value = f"new:{self._number}", str(self._number)
        words: tuple[str, ...] = ("SET", key, value)
        deleted = self._number % DELETES_EVERY == 0
        if deleted:
            key = f"new:{self._rng.randrange(1, self._number)}"
            words = ("DEL", key)
        # Until there is an answer, it may be so or not.
        self._confirmed.pop(key, None)
        try:
            cluster.execute(*words)
        except ClusterError as exc:
            self._in_a_row = 0
            self.errors.append(f"{words[0]}: {type(exc).__name__}: {exc}")
        else:
            self._confirmed[key] = None if deleted else value
            self._in_a_row += 1


def _read(cluster: Cluster[str], keys: list[str]) -> list[str | None]:
    with cluster.pipeline() as pipeline:
        for key in keys:
            pipeline.get(key)
        return pipeline.execute()
