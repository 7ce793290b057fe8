"""Runners for snapshots, loading, replication and the append-only file."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil

from pycluster.bench import _loadgen, processes, redis_benchmark
from pycluster.bench.definitions.kinds import (
    FullSync,
    SaveAndLoad,
    SaveUnderWrites,
    SyncReplication,
)
from pycluster.bench.fill import fill, fill_dataset
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.servers import (
    BenchError,
    Server,
    ServerKind,
    info,
    pinned_to_core,
    running_server,
    send_inline,
)
from pycluster.bench.wire import Connection
from pycluster.runtime import clock

POLL_INTERVAL_S = 0.01
SAVE_TIMEOUT_S = 300.0
MEGABYTE = 1_000_000
# Start a full sync immediately instead of waiting for more replicas to connect.
NO_SYNC_DELAY_OPTIONS = ("--repl-diskless-sync-delay", "0")
UNLIMITED_REPLICA_BUFFER = ("--client-output-buffer-limit", "replica 0 0 0")


def measure_save_and_load(
    benchmark: SaveAndLoad, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    """Run one round: save on a fresh server, then start a second server from its snapshot.

    Raises:
        BenchError: A server failed, or did not finish within ``SAVE_TIMEOUT_S``.
    """
    with tempfile.TemporaryDirectory(prefix="pycluster-bench-") as parent:
        directory = Path(parent)
        with running_server(kind, core=core, directory=directory) as server:
            payload_bytes = fill_dataset(server.port, benchmark.dataset, quick=quick)
            save_durations_s: list[float] = []
            stall_ms = longest_wait_ms(server.port, lambda: save_durations_s.append(time_bgsave(server)))
        file_bytes = (directory / "dump.rdb").stat().st_size
        start_ms = clock.monotonic_ms()
        with running_server(kind, core=core, directory=directory) as server:
            wait_for(lambda: info(server.port, "persistence").get("loading") == "0", what="loading")
            load_s = (clock.monotonic_ms() - start_ms) / 1_000
            keys = int(info(server.port, "keyspace").get("db0", "keys=0").split("=")[1].split(",")[0])
    if keys == 0:
        raise BenchError(f"{kind.name} loaded no keys from its snapshot")
    return {
        "save": payload_bytes / MEGABYTE / save_durations_s[0],
        "load": payload_bytes / MEGABYTE / load_s,
        "longest stall": stall_ms,
        "file size": file_bytes / MEGABYTE,
    }


def measure_save_under_writes(
    benchmark: SaveUnderWrites, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    """Sample the memory of the server and its children during a BGSAVE while its keys are overwritten.

    Raises:
        BenchError: A server or the load failed.
    """
    keys = benchmark.keys_quick if quick else benchmark.keys
    with running_server(kind, core=core) as server:
        fill(server.port, keys=keys, key_size=16, value_size=benchmark.value_size)
        with _background_overwrites(server.port, keys, benchmark.value_size):
            # Let the load allocate its buffers and larger blocks first, so that they are part of the
            # baseline.
            time.sleep(1.0)
            before_bytes = _process_tree_pss_bytes(server.pid)
            with _track_peak_memory(server.pid) as peak_bytes:
                save_s = time_bgsave(server)
        return {"extra memory": (peak_bytes[0] - before_bytes) / MEGABYTE, "save time": save_s}


def measure_full_sync(
    benchmark: FullSync, kind: ServerKind, *, quick: bool, core: int | None, replica_core: int | None
) -> dict[str, float]:
    """Measure the time from REPLICAOF until the replication link is up.

    Raises:
        BenchError: A server failed, or the link did not come up within ``SAVE_TIMEOUT_S``.
    """
    with (
        running_server(
            kind, core=core, options=(*NO_SYNC_DELAY_OPTIONS, *UNLIMITED_REPLICA_BUFFER)
        ) as primary,
        running_server(kind, core=replica_core) as replica,
    ):
        fill_dataset(primary.port, benchmark.dataset, quick=quick)
        start_ms = clock.monotonic_ms()
        start_replication(replica.port, primary.port)
        wall_s = (clock.monotonic_ms() - start_ms) / 1_000
        if send_inline(replica.port, b"DBSIZE") != send_inline(primary.port, b"DBSIZE"):
            raise BenchError(f"the {kind.name} replica and its primary have different key counts")
        return {"wall time": wall_s}


def measure_sync_replication(
    benchmark: SyncReplication, kind: ServerKind, *, quick: bool, core: int | None, load_core: int | None
) -> dict[str, float]:
    """Measure throughput in eventual mode and then in acknowledged mode, on the same two servers.

    Raises:
        BenchError: A server or the load failed.
    """
    with (
        running_server(kind, core=core, options=NO_SYNC_DELAY_OPTIONS) as primary,
        running_server(kind, core=load_core) as replica,
        pinned_to_core(load_core),
    ):
        start_replication(replica.port, primary.port)
        rates = []
        for consistency in ("eventual", "acknowledged"):
            with contextlib.closing(Connection(primary.port)) as connection:
                connection.run((("CONFIG", "SET", "consistency", consistency),))
            for requests in (
                benchmark.requests_quick,
                benchmark.requests_quick if quick else benchmark.requests,
            ):
                report = redis_benchmark.run(
                    primary.port,
                    command=("-t", "set"),
                    requests=requests,
                    clients=50,
                    pipeline=1,
                    value_size=100,
                    key_range=100_000,
                )
            rates.append(report.throughput_per_s)
    return {"share": rates[1] / rates[0], "throughput": rates[1]}


def start_replication(port: int, primary_port: int) -> None:
    """Make the server at ``port`` a replica and wait for its initial sync.

    Raises:
        BenchError: REPLICAOF failed, or the link did not come up within ``SAVE_TIMEOUT_S``.
    """
    with contextlib.closing(Connection(port)) as connection:
        connection.run((("REPLICAOF", "127.0.0.1", str(primary_port)),))
    wait_for(
        lambda: info(port, "replication").get("master_link_status") == "up",
        what="the replication link to come up",
    )


def wait_for(ready: Callable[[], bool], *, what: str) -> None:
    """Poll until ``ready`` returns true.

    Raises:
        BenchError: ``SAVE_TIMEOUT_S`` elapsed.
    """
    deadline_ms = clock.monotonic_ms() + int(SAVE_TIMEOUT_S * 1_000)
    while not ready():
        if clock.monotonic_ms() > deadline_ms:
            raise BenchError(f"timed out waiting for {what} after {SAVE_TIMEOUT_S:.0f} s")
        time.sleep(POLL_INTERVAL_S)


def time_bgsave(server: Server) -> float:
    """Run BGSAVE and return its duration in seconds."""
    start_ms = clock.monotonic_ms()
    with contextlib.closing(Connection(server.port)) as connection:
        connection.run((("BGSAVE",),))
    wait_for(
        lambda: info(server.port, "persistence").get("rdb_bgsave_in_progress") == "0", what="BGSAVE to finish"
    )
    if info(server.port, "persistence").get("rdb_last_bgsave_status") != "ok":
        raise BenchError(f"BGSAVE failed on {server.kind.name}")
    return (clock.monotonic_ms() - start_ms) / 1_000


@contextlib.contextmanager
def _background_overwrites(port: int, keys: int, value_size: int) -> Iterator[None]:
    """Overwrite random keys in the background for the duration of the block."""
    done = threading.Event()
    failures: list[Exception] = []

    def overwrite() -> None:
        while not done.is_set():
            try:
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
            except Exception as exc:
                failures.append(exc)
                return

    thread = threading.Thread(target=overwrite)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    if failures:
        raise BenchError(f"the load failed: {failures[0]}")


def _process_tree_pss_bytes(pid: int) -> int:
    """Return the total PSS of a process and its children, so that copy-on-write pages count once."""
    total = 0
    for process in [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]:
        with contextlib.suppress(ProcessLookupError):
            total += processes.memory_use(process).pss_bytes
    return total


@contextlib.contextmanager
def _track_peak_memory(pid: int) -> Iterator[list[int]]:
    """Track the peak memory of a process and its children during the block, in a one-element list."""
    done, peak_bytes = threading.Event(), [0]

    def sample() -> None:
        while not done.wait(POLL_INTERVAL_S):
            peak_bytes[0] = max(peak_bytes[0], _process_tree_pss_bytes(pid))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield peak_bytes
    finally:
        done.set()
        thread.join()
