"""Clients that write and read a few keys all the time, and record what they sent and received."""

import itertools
import random
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, TypeVar

import attrs

from pycluster.chaos.linearizability import NEVER, Operation
from pycluster.client import Cluster, ClusterError

T = TypeVar("T")
Place = Callable[[], AbstractContextManager[None]]
"""Makes a context in which a thread runs where its client should be."""
OPERATION_TIMEOUT_S = 2.0
READ_AT_ONCE = 500
INSIST_S = 30.0
OPERATIONS_MAX = 2_000_000
"""How many operations are recorded at most; then the workload stops."""


@attrs.frozen
class Failure:
    """An error that a client got, and its time."""

    at: float
    text: str


@attrs.define
class Record:
    """What one client has seen."""

    by_key: dict[str, list[Operation]] = attrs.field(factory=dict)
    ends: list[float] = attrs.field(factory=list)
    """When each write was confirmed."""
    failures: list[Failure] = attrs.field(factory=list)


def connector(addresses: Sequence[tuple[str, int]], **settings: Any) -> Callable[[], Cluster[str]]:
    """Make a function that connects clients to the nodes at these addresses, with these settings."""
    host, port = addresses[0]
    return lambda: Cluster(
        host,
        port,
        seeds=addresses,
        **settings,
        decode_responses=True,
        timeout_s=OPERATION_TIMEOUT_S,
    )


class Workload:
    """Clients, each in a thread of its own.

    Args:
        connect: Makes a client of the cluster.
        clients: How many there are.
        keys: How many keys each writes and reads; they are spread over all slots. 0: each write has a key of
            its own, so that none hides the loss of another.
        pause_s: Between two operations of a client; without a pause, histories would be too long to be
            checked.
        seed: Decides what is written and read, but not when.
        places: For each client in turn, a context in which it runs.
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
        places: Sequence[Place] = (nullcontext,),
        gate: threading.Event | None = None,
    ) -> None:
        self._connect = connect
        self._pause_s = pause_s
        self._gate = gate
        # A repeated seed must not reuse keys: the checker assumes that no key exists initially.
        self._prefix = f"chaos:{seed}:{uuid.uuid4().hex[:8]}"
        self._keys_count = keys
        self._numbers = itertools.count(1)
        self._over = threading.Event()
        self.records = [Record() for _ in range(clients)]
        self._threads = [
            threading.Thread(
                target=self._run,
                args=(record, random.Random(seed * 1_000 + index), places[index % len(places)]),
                daemon=True,
            )
            for index, record in enumerate(self.records)
        ]

    def start(self) -> None:
        """Start the clients."""
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Stop the clients, when each has its last reply or gives up."""
        self._over.set()
        for thread in self._threads:
            thread.join()

    def read_all(self) -> dict[str, str | None]:
        """Read all keys; each read becomes a part of the history.

        Raises:
            ClusterError: the cluster does not answer.
        """
        by_key = self.records[0].by_key
        keys, last = list(self.histories()), {}
        with self._connect() as cluster:
            for first in range(0, len(keys), READ_AT_ONCE):
                some = keys[first : first + READ_AT_ONCE]
                begin, values = time.monotonic(), insist(partial(_read, cluster, some))
                for key, value in zip(some, values, strict=True):
                    last[key] = value
                    read = Operation(begin=begin, end=time.monotonic(), is_write=False, value=value)
                    by_key.setdefault(key, []).append(read)
        return last

    def histories(self) -> dict[str, list[Operation]]:
        """All operations by key."""
        merged: dict[str, list[Operation]] = {}
        for record in self.records:
            for key, operations in record.by_key.items():
                merged.setdefault(key, []).extend(operations)
        return merged

    def _run(self, record: Record, rng: random.Random, place: Place) -> None:
        with place(), self._connect() as cluster:
            while not self._over.wait(self._pause_s) and len(record.ends) < OPERATIONS_MAX:
                if self._gate is not None:
                    self._gate.wait()
                number = next(self._numbers)
                value = str(number) if rng.random() < 0.5 else None
                if self._keys_count:
                    name = rng.randrange(self._keys_count)
                else:
                    name = rng.randint(1, number) if value is None else number
                self._operate(cluster, record, f"{self._prefix}:{name}", value)

    def _operate(self, cluster: Cluster[str], record: Record, key: str, value: str | None) -> None:
        """Write a value, or read if it is None."""
        begin, end, seen = time.monotonic(), NEVER, value
        try:
            if value is None:
                seen = cluster.execute("GET", key)
            else:
                # Never sent again after a lost reply: it might happen twice, with another write in between.
                cluster.execute("SET", key, value, repeatable=False)
            end = time.monotonic()
        except ClusterError as exc:
            record.failures.append(Failure(time.monotonic(), f"{type(exc).__name__}: {exc}"))
        operation = Operation(begin=begin, end=end, is_write=value is not None, value=seen)
        record.by_key.setdefault(key, []).append(operation)
        if value is not None and end != NEVER:
            record.ends.append(end)


def insist(attempt: Callable[[], T]) -> T:
    """Try until it succeeds: a cluster after a fault may need a few attempts.

    Raises:
        ClusterError: no attempt has succeeded for half a minute.
    """
    begin = time.monotonic()
    while True:
        try:
            return attempt()
        except ClusterError:
            if time.monotonic() - begin > INSIST_S:
                raise


def _read(cluster: Cluster[str], keys: Sequence[str]) -> list[str | None]:
    with cluster.pipeline() as pipeline:
        for key in keys:
            pipeline.get(key)
        return pipeline.execute()
