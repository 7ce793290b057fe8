"""Clients that continuously read and write a few keys and record their requests and replies."""

import itertools
import random
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any

import attrs

from pycluster.chaos.history import INDETERMINATE_END_TIME
from pycluster.chaos.linearizability import Operation
from pycluster.client import Cluster, ClusterError
from pycluster.runtime.polling import retry_on

NamespaceContext = Callable[[], AbstractContextManager[None]]
"""Returns a context manager that moves the current thread into a client's network namespace."""
OPERATION_TIMEOUT_S = 2.0
READ_BATCH_SIZE = 500
RETRY_TIMEOUT_S = 30.0
OPERATIONS_MAX = 2_000_000
"""The workload stops after recording this many operations."""


@attrs.frozen
class Failure:
    """An error that a client received, with its time."""

    at: float
    text: str


@attrs.define
class ClientRecord:
    """The operations and errors recorded by one client."""

    by_key: dict[str, list[Operation]] = attrs.field(factory=dict)
    ack_times: list[float] = attrs.field(factory=list)
    """The time at which each write was acknowledged."""
    failures: list[Failure] = attrs.field(factory=list)
    longest_wait_s: float = 0.0
    """The duration of the slowest operation, whether or not it succeeded."""


def client_factory(addresses: Sequence[tuple[str, int]], **settings: Any) -> Callable[..., Cluster[str]]:
    """Return a factory for clients of the nodes at ``addresses``, configured with ``settings``."""
    host, port = addresses[0]
    defaults = {"timeout_s": OPERATION_TIMEOUT_S, **settings}
    return lambda **overrides: Cluster(
        host, port, seeds=addresses, decode_responses=True, **defaults | overrides
    )


class Workload:
    """A set of clients, each running in its own thread.

    Args:
        connect: Creates a cluster client.
        clients: Number of clients.
        keys: Number of keys to read and write, spread over all slots. With 0, each write uses a new key, so
            that an overwrite cannot hide a lost write.
        pause_s: Pause between a client's operations, which keeps histories short enough to check.
        seed: Determines the operations, but not their timing.
        namespaces: Network namespaces, assigned to the clients round-robin.
        gate: If given, clients send requests only while it is set.
    """

    def __init__(
        self,
        connect: Callable[[], Cluster[str]],
        *,
        clients: int,
        keys: int,
        pause_s: float,
        seed: int,
        namespaces: Sequence[NamespaceContext] = (nullcontext,),
        gate: threading.Event | None = None,
    ) -> None:
        self._connect = connect
        self._pause_s = pause_s
        self._gate = gate
        # A repeated seed must not reuse keys: the checker assumes that no key exists initially.
        self._prefix = f"chaos:{seed}:{uuid.uuid4().hex[:8]}"
        self._keys_count = keys
        self._numbers = itertools.count(1)
        self._stop_event = threading.Event()
        self.records = [ClientRecord() for _ in range(clients)]
        self._threads = [
            threading.Thread(
                target=self._run,
                args=(record, random.Random(seed * 1_000 + index), namespaces[index % len(namespaces)]),
                daemon=True,
            )
            for index, record in enumerate(self.records)
        ]

    def start(self) -> None:
        """Start the clients."""
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Stop the clients and wait for their current operations to complete or time out."""
        self._stop_event.set()
        for thread in self._threads:
            thread.join()

    def read_all(self) -> dict[str, str | None]:
        """Read the final value of every key, and add those reads to the history.

        Raises:
            ClusterError: The cluster is unavailable.
        """
        by_key = self.records[0].by_key
        keys, last = list(self.histories()), {}
        with self._connect() as cluster:
            for first in range(0, len(keys), READ_BATCH_SIZE):
                batch = keys[first : first + READ_BATCH_SIZE]
                begin, values = time.monotonic(), retry(partial(read_keys, cluster, batch))
                for key, value in zip(batch, values, strict=True):
                    last[key] = value
                    read = Operation(begin=begin, end=time.monotonic(), is_write=False, value=value)
                    by_key.setdefault(key, []).append(read)
        return last

    def histories(self) -> dict[str, list[Operation]]:
        """Return all operations, grouped by key."""
        merged: dict[str, list[Operation]] = {}
        for record in self.records:
            for key, operations in record.by_key.items():
                merged.setdefault(key, []).extend(operations)
        return merged

    def _run(self, record: ClientRecord, rng: random.Random, enter_namespace: NamespaceContext) -> None:
        with enter_namespace(), self._connect() as cluster:
            while not self._stop_event.wait(self._pause_s) and len(record.ack_times) < OPERATIONS_MAX:
                if self._gate is not None:
                    self._gate.wait()
                number = next(self._numbers)
                value = str(number) if rng.random() < 0.5 else None
                if self._keys_count:
                    name = rng.randrange(self._keys_count)
                else:
                    name = rng.randint(1, number) if value is None else number
                self._read_or_write(cluster, record, f"{self._prefix}:{name}", value)

    def _read_or_write(
        self, cluster: Cluster[str], record: ClientRecord, key: str, value: str | None
    ) -> None:
        """Write ``value`` to ``key``, or read the key if ``value`` is None."""
        begin, end, observed = time.monotonic(), INDETERMINATE_END_TIME, value
        try:
            if value is None:
                observed = cluster.execute("GET", key)
            else:
                # Retry only with a token. Otherwise the write could be applied twice, with another write in
                # between.
                cluster.execute("SET", key, value, repeatable=False)
            end = time.monotonic()
        except ClusterError as exc:
            record.failures.append(Failure(time.monotonic(), f"{type(exc).__name__}: {exc}"))
        record.longest_wait_s = max(record.longest_wait_s, time.monotonic() - begin)
        operation = Operation(begin=begin, end=end, is_write=value is not None, value=observed)
        record.by_key.setdefault(key, []).append(operation)
        if value is not None and end != INDETERMINATE_END_TIME:
            record.ack_times.append(end)


def retry[T](attempt: Callable[[], T]) -> T:
    """Retry ``attempt`` for up to 30 seconds, since a recovering cluster may fail a few times."""
    return retry_on((ClusterError,), attempt, RETRY_TIMEOUT_S)


def read_keys(cluster: Cluster[str], keys: Sequence[str]) -> list[str | None]:
    """Read keys of any slots in one pipeline."""
    with cluster.pipeline() as pipeline:
        for key in keys:
            pipeline.get(key)
        return pipeline.execute()
