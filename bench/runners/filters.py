"""Runners for Bloom filters and sketches: CPU time, memory, accuracy, and latency during snapshots."""

import base64
import functools
import itertools
import random
import select
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import attrs

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.definitions.kinds.delays import FilterStall
from pycluster.bench.definitions.kinds.loads import FilterCost
from pycluster.bench.definitions.kinds.memory import FilterAccuracy
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.durability import MEGABYTE, NO_SYNC_DELAY_OPTIONS
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import WAIT_TIMEOUT_S, Server, info, temporary_directory
from pycluster.bench.wire import Connection, encode, execute
from pycluster.runtime.polling import poll

ITEMS = 1_000_000
ITEMS_PER_COMMAND = 1_000
ITEMS_PER_MEGABYTE = 725_443
"""The capacity of one megabyte of a scaling filter at an error rate of 1 %."""
CHUNK_BYTES = 1_000_000
PROBE_INTERVAL_S = 0.001
IDLE_S = 3.0
"""The length of the idle control, which is about that of a save."""
AFTER_S = 0.4
"""How long the probe continues after a snapshot, while the node frees the copied pages."""
STATUS_REQUEST = encode(("INFO", "persistence", "replication"))
COMMANDS = {
    "BF.ADD": ("BF.ADD", "filter", "item:__rand_int__"),
    "BF.EXISTS": ("BF.EXISTS", "filter", "item:__rand_int__"),
    "CMS.INCRBY": ("CMS.INCRBY", "sketch", "item:__rand_int__", "1"),
}


def measure_filter_cost(benchmark: FilterCost, setup: Setup) -> Measurements:
    """Return the CPU time of each command. The peer, which may have no modules, runs SET for all of them."""
    requests = benchmark.requests_quick if setup.quick else benchmark.requests
    with setup.server() as server:
        if "pycluster_version" not in info(server.port, "server"):
            # The first run creates the keys, so that the second one only overwrites them.
            costs_us = [_cpu_us(server, ("-t", "set"), requests, key_range=ITEMS // 10) for _ in range(2)]
            return {f"cpu, {name}": costs_us[-1] for name in COMMANDS}
        execute(server.port, ("BF.RESERVE", "filter", "0.01", str(ITEMS)))
        execute(server.port, ("CMS.INITBYPROB", "sketch", "0.001", "0.01"))
        return {
            f"cpu, {name}": _cpu_us(server, command, requests, key_range=ITEMS)
            for name, command in COMMANDS.items()
        }


def measure_filter_accuracy(benchmark: FilterAccuracy, setup: Setup) -> Measurements:
    """Fill a filter to its capacity, and query as many other items."""
    with setup.server() as server, Connection(server.port) as connection:
        connection.run([("BF.RESERVE", "filter", "0.01", str(ITEMS))])
        connection.run(("BF.MADD", "filter", *items) for items in _item_batches("added"))
        memory_bytes = connection.call(encode(("MEMORY", "USAGE", "filter")))
        assert isinstance(memory_bytes, int)
        false_positives = 0
        for items in _item_batches("other"):
            answers = connection.call(encode(("BF.MEXISTS", "filter", *items)))
            assert isinstance(answers, list)
            false_positives += sum(answers)
    return {"memory": memory_bytes / MEGABYTE, "false positives": 100 * false_positives / ITEMS}


def measure_filter_stall(benchmark: FilterStall, setup: Setup) -> Measurements:
    """Probe the latency of an idle node, a save and a full sync, without and with writes to the filter.

    The metric "writer" is the longest wait of those writes. The metrics that start with "cpu" show how much
    of a wait the node has caused, and "idle" shows the machine's noise.
    """
    megabytes = benchmark.megabytes_quick if setup.quick else benchmark.megabytes
    phases: dict[str, _Waits] = {}
    with temporary_directory() as path, setup.server(*NO_SYNC_DELAY_OPTIONS, directory=path) as server:
        _fill_with_random_bits(server.port, megabytes)
        idle_end_s = time.monotonic() + IDLE_S
        phases["idle"] = _probe(server, lambda: None, lambda _: time.monotonic() > idle_end_s, None)
        for suffix, items in (("", None), (" under writes", itertools.count())):
            phases[f"save{suffix}"] = _probe_save(server, items)
            phases[f"full sync{suffix}"] = _probe_full_sync(server, setup, items)
    return {
        **{name: waits.reader_ms for name, waits in phases.items()},
        **{f"cpu, {name}": waits.cpu_ms for name, waits in phases.items()},
        "writer": max(waits.writer_ms for waits in phases.values()),
    }


@attrs.define
class _Waits:
    """The longest waits of the two clients, and the most CPU time of the data thread within one wait."""

    reader_ms: float = 0.0
    writer_ms: float = 0.0
    cpu_ms: float = 0.0


def _probe_save(server: Server, items: Iterator[int] | None) -> _Waits:
    with Connection(server.port) as control:
        start = functools.partial(control.send, encode(("BGSAVE",)))
        waits = _probe(server, start, lambda status: b"rdb_bgsave_in_progress:0" in status, items)
        control.receive(1)
    if info(server.port, "persistence").get("rdb_last_bgsave_status") != "ok":
        raise BenchError(f"BGSAVE failed on {server.kind.name}")
    return waits


def _probe_full_sync(primary: Server, setup: Setup, items: Iterator[int] | None) -> _Waits:
    with setup.replica() as replica, Connection(replica.port) as control:
        start = functools.partial(control.send, encode(("REPLICAOF", "127.0.0.1", primary.port)))
        return _probe(primary, start, lambda status: b"state=online" in status, items)


def _probe(
    server: Server, start: Callable[[], None], is_done: Callable[[bytes], bool], items: Iterator[int] | None
) -> _Waits:
    """Call ``start``, and time requests until ``is_done`` has held for the node's INFO for ``AFTER_S``.

    With ``items``, a second client adds one item along with each request. One thread drives both clients,
    because a wait for the GIL would look like a stall. The time that this thread spends in the run queue,
    for example behind the replica, is deducted.
    """
    waits, busy_s = _Waits(), time.monotonic()
    with Connection(server.port) as reader, Connection(server.port) as writer:
        start()
        for _ in poll(WAIT_TIMEOUT_S, PROBE_INTERVAL_S):
            cpu_before_ms, before_ms = _schedstat_ms(server.pid)[0], _unqueued_clock_ms()
            if items is not None:
                writer.send(encode(("BF.ADD", "filter", next(items))))
            reader.send(STATUS_REQUEST)
            waits_ms = _reply_waits_ms([reader] if items is None else [reader, writer], before_ms)
            # The kernel updates the CPU time only at ticks and context switches, so it can exceed the wait.
            cpu_ms = min(_schedstat_ms(server.pid)[0] - cpu_before_ms, max(waits_ms.values()))
            waits.cpu_ms = max(waits.cpu_ms, cpu_ms)
            waits.reader_ms = max(waits.reader_ms, waits_ms[reader])
            if items is not None:
                waits.writer_ms = max(waits.writer_ms, waits_ms[writer])
                writer.receive(1)
            status = reader.call(b"")  # the request has been sent already
            assert isinstance(status, bytes)
            if not is_done(status):
                busy_s = time.monotonic()
            elif time.monotonic() > busy_s + AFTER_S:
                return waits
    raise BenchError(f"the snapshot did not finish within {WAIT_TIMEOUT_S:.0f} s")


def _reply_waits_ms(connections: list[Connection], start_ms: float) -> dict[Connection, float]:
    """Wait until each connection is readable, and return how long after ``start_ms`` that happened."""
    waits_ms: dict[Connection, float] = {}
    while pending := [connection for connection in connections if connection not in waits_ms]:
        if not (ready := select.select(pending, [], [], WAIT_TIMEOUT_S)[0]):
            raise BenchError(f"the server did not reply within {WAIT_TIMEOUT_S:.0f} s")
        waits_ms |= dict.fromkeys(ready, _unqueued_clock_ms() - start_ms)
    return waits_ms


def _unqueued_clock_ms() -> float:
    """Read a clock that stops while the calling thread waits for a core."""
    thread_id = threading.get_native_id()
    queued_before_ms = _schedstat_ms(thread_id)[1]
    now_ms = 1_000 * time.perf_counter()
    queued_ms = _schedstat_ms(thread_id)[1]
    # After a preemption between the two reads, a new time slice has just begun, so read the time again.
    return (now_ms if queued_ms == queued_before_ms else 1_000 * time.perf_counter()) - queued_ms


def _schedstat_ms(thread_id: int) -> tuple[float, float]:
    """Return a thread's CPU time and its time in the run queue. A node's data thread has the node's pid."""
    cpu_ns, queued_ns, _ = Path(f"/proc/{thread_id}/schedstat").read_bytes().split()
    return int(cpu_ns) / 1e6, int(queued_ns) / 1e6


def _cpu_us(server: Server, command: tuple[str, ...], requests: int, *, key_range: int) -> float:
    before_ns = processes.cpu_ns(server.pid)
    redis_benchmark.run(server.port, command=command, requests=requests, value_size=3, key_range=key_range)
    return (processes.cpu_ns(server.pid) - before_ns) / requests / 1_000


def _item_batches(prefix: str) -> Iterator[list[str]]:
    for first in range(0, ITEMS, ITEMS_PER_COMMAND):
        yield [f"{prefix}:{number}" for number in range(first, first + ITEMS_PER_COMMAND)]


def _fill_with_random_bits(port: int, megabytes: int) -> None:
    """Create a filter in which about half of the bits are set, as in a filter at its capacity."""
    chunk = base64.b64encode(random.Random(0).randbytes(CHUNK_BYTES)).decode()[:CHUNK_BYTES]
    with Connection(port) as connection:
        connection.run([("BF.RESERVE", "filter", "0.01", str(megabytes * ITEMS_PER_MEGABYTE))])
        for end in range(CHUNK_BYTES, megabytes * MEGABYTE + 1, CHUNK_BYTES):
            connection.run([("BF.LOADCHUNK", "filter", str(end + 1), chunk)])
