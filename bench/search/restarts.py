"""Measures the availability of a search index after a restart, and during a rolling restart."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.processes import cpu_ns
from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.servers import running_server, server_kind, wait_for
from pycluster.bench.wire import Connection, encode
from pycluster.client import Cluster, ClusterError
from pycluster.supervisor.changes.checks.ports import find_free_port_range

type Query = tuple[str | bytes | int, ...]

NODE_OPTIONS = ("--search-timeout", "0")
PAUSE_S = 0.05


def count_results(connection: Connection, query: Query) -> int | None:
    """Return the number of results of a query, or None while the index is being rebuilt."""
    reply = connection.call(encode(query))
    if isinstance(reply, list):
        return int(reply[0])
    if str(reply).startswith("LOADING"):
        return None
    raise BenchError(f"{query[0]!r} failed: {reply}")


def time_restart(directory: Path, core: int | None, query: Query, total: int) -> Measurements:
    """Start a node from the snapshot in ``directory``, and wait until ``query`` has ``total`` results."""
    start_s = time.monotonic()
    running = running_server(server_kind("pycluster"), core=core, options=NODE_OPTIONS, directory=directory)
    with running as server, Connection(server.port) as connection:
        wait_for(lambda: count_results(connection, query) is not None, what="the index")
        times = {"cpu (s)": cpu_ns(server.pid) / 1e9, "time (s)": time.monotonic() - start_s}
        if (found := count_results(connection, query)) != total:
            raise BenchError(f"the restarted node returns {found} results instead of {total}")
    return times


def search_during_restart(directory: Path, query: Query, total: int) -> Measurements:
    """Restore the snapshot into a shard, and restart it while repeating ``query``. A wrong total fails."""
    cluster, port = DetachedCluster(directory / "cluster"), find_free_port_range(2)
    with cluster.running("--nodes", 2, "--replicas", 1, "--port", port):
        cluster.run("restore", directory / "dump.rdb")
        start_s, answers = time.monotonic(), []
        with (
            Cluster(seeds=[("127.0.0.1", port), ("127.0.0.1", port + 1)]) as client,
            ThreadPoolExecutor(1) as pool,
        ):
            restart = pool.submit(cluster.run, "restart", "--rolling")
            while not restart.done():
                answers.append(_is_answered(client, query, total))
                time.sleep(PAUSE_S)
        restart.result()
        elapsed_s = time.monotonic() - start_s
    return {"failures (count)": answers.count(False), "searches (count)": len(answers), "time (s)": elapsed_s}


def _is_answered(client: Cluster[bytes], query: Query, total: int) -> bool:
    try:
        reply = client.execute(*query)
    except ClusterError as exc:
        log(f"a search failed: {exc}")
        return False
    return bool((reply[b"total_results"] if isinstance(reply, dict) else reply[0]) == total)
