"""Searches a primary and its replica continuously while `pycluster restart --rolling` replaces both."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.search.node import Command
from pycluster.bench.servers import pycluster_command, temporary_directory
from pycluster.client import Cluster, ClusterError
from pycluster.supervisor.changes.checks.ports import find_free_port_range

PAUSE_S = 0.05


@attrs.frozen
class RollingRestart:
    """The duration of a rolling restart, and the searches during it. A wrong total counts as a failure."""

    seconds: float
    searches: int
    failures: int


def search_during_restart(snapshot: Path, query: Command, total: int) -> RollingRestart:
    """Start a shard from ``snapshot``, and restart it while repeating a query that has ``total`` results."""
    port = find_free_port_range(2)
    with ExitStack() as stack:
        directory = stack.enter_context(temporary_directory()) / "cluster"
        stack.callback(_run, "down", directory)
        _run("up", directory, "--nodes", "2", "--replicas", "1", "--port", str(port), "--detach")
        _run("restore", directory, str(snapshot))
        client = stack.enter_context(Cluster(seeds=[("127.0.0.1", port), ("127.0.0.1", port + 1)]))
        return _probe(client, directory, query, total)


def _probe(client: Cluster[bytes], directory: Path, query: Command, total: int) -> RollingRestart:
    start_s, results = time.monotonic(), []
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(_run, "restart", directory, "--rolling")
        while not restart.done():
            results.append(_is_answered(client, query, total))
            time.sleep(PAUSE_S)
    restart.result()
    return RollingRestart(time.monotonic() - start_s, len(results), results.count(False))


def _is_answered(client: Cluster[bytes], query: Command, total: int) -> bool:
    try:
        reply = client.execute(*query)
    except ClusterError as exc:
        print(f"a search failed: {exc}", file=sys.stderr)
        return False
    return bool((reply[b"total_results"] if isinstance(reply, dict) else reply[0]) == total)


def _run(command: str, directory: Path, *args: str) -> None:
    argv = [*pycluster_command(), command, "--dir", str(directory), *args]
    result = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if result.returncode:
        raise BenchError(f"`pycluster {command}` failed: {result.stderr.strip()}")
