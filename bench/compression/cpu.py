"""The CPU time of pipelined SETs and GETs, including the background work that they cause."""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from random import Random

from pycluster.bench import processes
from pycluster.bench.compression.sides import (
    PIPELINE,
    Side,
    count_keys,
    encode_sets,
    join_pipelines,
    wait_for_compression,
)
from pycluster.bench.runners.laps import alternate, connect_load
from pycluster.bench.runners.setup import Cores, Measurements
from pycluster.bench.servers import Server
from pycluster.bench.wire import Connection

DATA_BYTES = 46e6
"""100,000 keys of the main data set."""
CLIENTS = 50
LAPS = 10
GET, SET_NEW, SET_EXISTING = "GET", "SET of a new key", "SET of an existing key"


class CpuLoad:
    """Writes every key, reads as many random keys, and overwrites every key with another value."""

    def __init__(self, values: Sequence[bytes], scale: float) -> None:
        self._keys = max(count_keys(values, DATA_BYTES * scale) // (LAPS * PIPELINE), 1) * LAPS * PIPELINE
        shuffled = Random(1).sample(range(self._keys), self._keys)
        self._inserts = join_pipelines(encode_sets(values, range(self._keys)))
        self._overwrites = join_pipelines(encode_sets(values, shuffled, shift=1))

    def measure_round(self, sides: Sequence[Side], cores: Cores, first_turn: int) -> list[Measurements]:
        """Return the CPU time per operation in microseconds, for a fresh server of each side."""
        with contextlib.ExitStack() as stack:
            servers = [stack.enter_context(side.running(cores)) for side in sides]
            clients = [
                [stack.enter_context(Connection(server.port)) for _ in range(CLIENTS)] for server in servers
            ]
            connect = partial(connect_load, ops=self._keys // LAPS, keys=self._keys, writes=0)
            readers = [connect(server.port, [], connections=CLIENTS, pipeline=PIPELINE) for server in servers]
            phases: dict[str, Sequence[Callable[[], object]]] = {
                SET_NEW: [_writer(each, self._inserts) for each in clients],
                GET: readers,
                SET_EXISTING: [_writer(each, self._overwrites) for each in clients],
            }
            used_ns = {name: _run_phase(servers, laps, first_turn) for name, laps in phases.items()}
        return [
            {name: each[index] / self._keys / 1_000 for name, each in used_ns.items()}
            for index in range(len(sides))
        ]


def _run_phase(servers: Sequence[Server], laps: Sequence[Callable[[], object]], first_turn: int) -> list[int]:
    """Alternate the laps, and return the CPU time of each server in nanoseconds.

    The time covers the entire phase, because background work continues between a server's laps and after the
    last one. A median of laps would omit that work.
    """
    before_ns = [processes.cpu_ns(server.pid) for server in servers]
    for turn in range(first_turn, first_turn + LAPS):
        alternate(turn, *laps)
    for server in servers:
        wait_for_compression(server.port)
    return [processes.cpu_ns(server.pid) - start for server, start in zip(servers, before_ns, strict=True)]


def _writer(clients: Sequence[Connection], pipelines: Sequence[bytes]) -> Callable[[], None]:
    """Return a function that sends the next lap's share of ``pipelines``. The load generator cannot send
    given values.
    """
    shares = (
        pipelines[len(pipelines) * lap // LAPS : len(pipelines) * (lap + 1) // LAPS] for lap in range(LAPS)
    )
    return lambda: _send(clients, next(shares))


def _send(clients: Sequence[Connection], pipelines: Sequence[bytes]) -> None:
    """Keep one pipeline in flight on each connection."""
    for index, pipeline in enumerate(pipelines):
        client = clients[index % len(clients)]
        if index >= len(clients):
            client.receive(PIPELINE)
        client.send(pipeline)
    for client in clients[: len(pipelines)]:
        client.receive(PIPELINE)
