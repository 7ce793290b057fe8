"""Runners for snapshots, loading, replication and the append-only file."""

import contextlib
import threading
import time
from collections.abc import Iterator
from functools import partial

import psutil

from pycluster.bench import _loadgen, processes
from pycluster.bench.definitions.kinds.durability import (
    FullSync,
    SaveAndLoad,
    SaveUnderWrites,
    SyncReplication,
)
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill, fill_dataset
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup, background_load
from pycluster.bench.servers import (
    POLL_INTERVAL_S,
    Server,
    info,
    running_server,
    send_inline,
    temporary_directory,
    wait_for,
)
from pycluster.bench.wire import execute
from pycluster.runtime import clock
from pycluster.runtime.threads import in_background

MEGABYTE = 1_000_000
# Start a full sync immediately instead of waiting for more replicas to connect.
NO_SYNC_DELAY_OPTIONS = ("--repl-diskless-sync-delay", "0")
UNLIMITED_REPLICA_BUFFER = ("--client-output-buffer-limit", "replica 0 0 0")


def measure_save_and_load(benchmark: SaveAndLoad, setup: Setup) -> Measurements:
    """Run one round: save on a fresh server, then start a second server from its snapshot.

    Raises:
        BenchError: A server failed, or did not finish within ``WAIT_TIMEOUT_S``.
    """
    with temporary_directory() as directory:
        with setup.server(directory=directory) as server:
            payload_bytes = fill_dataset(server.port, benchmark.dataset, quick=setup.quick)
            save_s, stall_ms = time_bgsave_with_probe(server)
        file_bytes = (directory / "dump.rdb").stat().st_size
        start_ms = clock.monotonic_ms()
        with running_server(setup.kind, core=setup.cores.server, directory=directory) as server:
            wait_for(lambda: info(server.port, "persistence").get("loading") == "0", what="loading")
            load_s = (clock.monotonic_ms() - start_ms) / 1_000
            keys = int(info(server.port, "keyspace").get("db0", "keys=0").split("=")[1].split(",")[0])
    if keys == 0:
        raise BenchError(f"{setup.kind.name} loaded no keys from its snapshot")
    return {
        "save": payload_bytes / MEGABYTE / save_s,
        "load": payload_bytes / MEGABYTE / load_s,
        "longest stall": stall_ms,
        "file size": file_bytes / MEGABYTE,
    }


def measure_save_under_writes(benchmark: SaveUnderWrites, setup: Setup) -> Measurements:
    """Sample the memory of the server and its children during a BGSAVE while its keys are overwritten.

    Raises:
        BenchError: A server or the load failed.
    """
    keys = benchmark.keys_quick if setup.quick else benchmark.keys
    with setup.server() as server:
        fill(server.port, keys=keys, key_size=16, value_size=benchmark.value_size)
        with background_load(lambda: _overwrite(server.port, keys, benchmark.value_size)):
            # Let the load allocate its buffers and larger blocks first, so that they are part of the
            # baseline.
            time.sleep(1.0)
            before_bytes = _process_tree_pss_bytes(server.pid)
            samples = [0]

            def sample(stop_event: threading.Event) -> None:
                while not stop_event.wait(POLL_INTERVAL_S):
                    samples.append(_process_tree_pss_bytes(server.pid))

            with in_background(sample):
                save_s = time_bgsave(server)
        return {"extra memory": (max(samples) - before_bytes) / MEGABYTE, "save time": save_s}


def measure_full_sync(benchmark: FullSync, setup: Setup) -> Measurements:
    """Measure the time from REPLICAOF until the replication link is up.

    Raises:
        BenchError: A server failed, or the link did not come up within ``WAIT_TIMEOUT_S``.
    """
    with (
        setup.server(*NO_SYNC_DELAY_OPTIONS, *UNLIMITED_REPLICA_BUFFER) as primary,
        setup.replica() as replica,
    ):
        fill_dataset(primary.port, benchmark.dataset, quick=setup.quick)
        start_ms = clock.monotonic_ms()
        start_replication(replica.port, primary.port)
        wall_s = (clock.monotonic_ms() - start_ms) / 1_000
        if send_inline(replica.port, b"DBSIZE") != send_inline(primary.port, b"DBSIZE"):
            raise BenchError(f"the {setup.kind.name} replica and its primary have different key counts")
        return {"wall time": wall_s}


@contextlib.contextmanager
def sync_replication_laps(benchmark: SyncReplication, setup: Setup) -> Iterator[Lap]:
    """Compare the throughput in acknowledged mode and in eventual mode, on the same two servers."""
    with setup.server(*NO_SYNC_DELAY_OPTIONS) as primary, setup.replica() as replica:
        start_replication(replica.port, primary.port)
        run = connect_load(primary.port, [], reads=0)

        def rate(consistency: str) -> float:
            execute(primary.port, ("CONFIG", "SET", "consistency", consistency))
            return run()["throughput"]

        def lap(turn: int) -> Measurements:
            eventual, acknowledged = alternate(turn, partial(rate, "eventual"), partial(rate, "acknowledged"))
            return {"relative throughput": acknowledged / eventual, "throughput": acknowledged}

        yield lap


def start_replication(port: int, primary_port: int) -> None:
    """Make the server at ``port`` a replica and wait for its initial sync.

    Raises:
        BenchError: REPLICAOF failed, or the link did not come up within ``WAIT_TIMEOUT_S``.
    """
    execute(port, ("REPLICAOF", "127.0.0.1", str(primary_port)))
    wait_for(
        lambda: info(port, "replication").get("master_link_status") == "up",
        what="the replication link to come up",
    )


def time_bgsave(server: Server) -> float:
    """Run BGSAVE and return its duration in seconds."""
    start_ms = clock.monotonic_ms()
    execute(server.port, ("BGSAVE",))
    wait_for(
        lambda: info(server.port, "persistence").get("rdb_bgsave_in_progress") == "0", what="BGSAVE to finish"
    )
    if info(server.port, "persistence").get("rdb_last_bgsave_status") != "ok":
        raise BenchError(f"BGSAVE failed on {server.kind.name}")
    return (clock.monotonic_ms() - start_ms) / 1_000


def time_bgsave_with_probe(server: Server) -> tuple[float, float]:
    """Run BGSAVE. Return its duration in seconds and another client's maximum latency in ms."""
    elapsed_s: list[float] = []
    wait_ms = longest_wait_ms(server.port, lambda: elapsed_s.append(time_bgsave(server)))
    return elapsed_s[0], wait_ms


def _overwrite(port: int, keys: int, value_size: int) -> None:
    """Overwrite random keys for half a second."""
    _loadgen.run(
        "127.0.0.1",
        port,
        keys=keys,
        key_size=16,
        value_size=value_size,
        reads=0,
        writes=1,
        connections=20,
        pipeline=16,
        duration_s=0.5,
        cluster=False,
    )


def _process_tree_pss_bytes(pid: int) -> int:
    """Return the total PSS of a process and its children, so that copy-on-write pages count once."""
    total = 0
    for process in [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]:
        with contextlib.suppress(ProcessLookupError):
            total += processes.memory_use(process).pss_bytes
    return total
