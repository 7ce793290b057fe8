"""Runners for snapshots, loading, replication and the append-only file."""

import contextlib
from collections.abc import Iterator
from functools import partial

from pycluster.bench.definitions.kinds.durability import SaveAndLoad, SyncReplication
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill_dataset
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, info, running_server, temporary_directory, wait_for
from pycluster.bench.wire import execute
from pycluster.runtime import clock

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
            save_s, stall_ms = _time_bgsave_with_probe(server)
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


def _time_bgsave(server: Server) -> float:
    """Run BGSAVE and return its duration in seconds."""
    start_ms = clock.monotonic_ms()
    execute(server.port, ("BGSAVE",))
    wait_for(
        lambda: info(server.port, "persistence").get("rdb_bgsave_in_progress") == "0", what="BGSAVE to finish"
    )
    if info(server.port, "persistence").get("rdb_last_bgsave_status") != "ok":
        raise BenchError(f"BGSAVE failed on {server.kind.name}")
    return (clock.monotonic_ms() - start_ms) / 1_000


def _time_bgsave_with_probe(server: Server) -> tuple[float, float]:
    """Run BGSAVE. Return its duration in seconds and another client's maximum latency in ms."""
    elapsed_s: list[float] = []
    wait_ms = longest_wait_ms(server.port, lambda: elapsed_s.append(_time_bgsave(server)))
    return elapsed_s[0], wait_ms
