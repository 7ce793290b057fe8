"""Fills a cluster with both ports, and reports its peak memory during the operations that need the most."""

import os
import signal
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import redis

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.memory.full_cache import PORT_COUNT, SLOW_READ_BYTES, FullCache, sampling
from pycluster.bench.memory.full_sync import resync
from pycluster.bench.processes import size_field_bytes
from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.runners.setup import background_load
from pycluster.bench.servers import temporary_directory
from pycluster.bench.suite_runner import Row, Rows, own_row
from pycluster.bench.wire import info_number
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.configuration.memory import cache_bytes

AVAILABLE_BYTES_MIN = 10**9
VALUE_BYTES = 1_024
WRITE_INTERVAL_S, KEYS_PER_WRITE = 0.05, 100

_meminfo_bytes = partial(size_field_bytes, "/proc/meminfo")


def measure(cache: str) -> Rows:
    """Run all phases while a client keeps writing. A peak is the growth of all anonymous memory."""
    budget_bytes, before_bytes = cache_bytes(cache), _meminfo_bytes("AnonPages")

    def phase(name: str, operation: Callable[[], object]) -> Row:
        first, start_s = len(samples) - 1, time.monotonic()
        operation()
        anonymous_bytes, available_bytes = zip(*samples[first:], strict=True)
        metrics = {
            "time (s)": time.monotonic() - start_s,
            "peak (% of the budget)": 100 * (max(anonymous_bytes) - before_bytes) / budget_bytes,
            "least available memory (GB)": min(available_bytes) / 1e9,
        }
        return own_row(name, metrics)

    with temporary_directory() as folder, sampling(partial(_sample, folder)) as samples:
        cluster = DetachedCluster(folder / "cluster")
        host, errors = FullCache(cluster, find_free_port_range(PORT_COUNT)), Counter[str]()
        with host.running("--cache", cache, "--enable-debug-command", "yes"):
            yield phase("fill", partial(_fill, host, budget_bytes // 8 // VALUE_BYTES))
            primaries = [node["port"] for node in cluster.status()["nodes"] if node["role"] == "primary"]
            with background_load(partial(_write, redis.Redis(port=host.cache_port), errors)):
                yield phase("resync of all replicas", partial(resync, primaries))
                yield phase("rolling restart", partial(cluster.run, "restart", "--rolling"))
                yield phase("backup", host.backup)
                yield phase("slow readers", partial(_read_slowly, host, budget_bytes))
            yield own_row("writer", {"errors (count)": errors.total()})
            for error, count in errors.most_common(3):
                log(f"{count} writes failed: {error}")
            log(cluster.run("status", check=False).stdout)


def _fill(host: FullCache, keys_per_node: int) -> None:
    fill(host.redis_port, keys=keys_per_node, value_size=VALUE_BYTES, may_overflow=True)
    fill(host.cache_port, keys=3 * keys_per_node, value_size=VALUE_BYTES, may_overflow=True)


def _read_slowly(host: FullCache, budget_bytes: int) -> None:
    # The replies together exceed the available memory, or a third of a small budget.
    count = min(_meminfo_bytes("MemAvailable") * 3 // 2, budget_bytes // 3) // SLOW_READ_BYTES
    with ExitStack() as stack:
        for reader in host.slow_readers(stack, count):
            # The reader may have been disconnected already.
            with suppress(ConnectionResetError):
                reader.recv(1)
        evicted = sum(info_number(node["port"], "evicted_clients") for node in host.cache_primaries())
    log(f"{count} slow readers, half of them at the cache port; the nodes disconnected {evicted}")


def _write(client: redis.Redis, errors: Counter[str]) -> None:
    time.sleep(WRITE_INTERVAL_S)
    try:
        client.mset({os.urandom(8).hex(): os.urandom(VALUE_BYTES) for _ in range(KEYS_PER_WRITE)})
    except redis.RedisError as exc:
        errors[str(exc)] += 1


def _sample(folder: Path) -> tuple[int, int]:
    """Return the machine's anonymous and available memory. If too little is left, kill the cluster."""
    if (available_bytes := _meminfo_bytes("MemAvailable")) >= AVAILABLE_BYTES_MIN:
        return _meminfo_bytes("AnonPages"), available_bytes
    log("less than 1 GB of memory is available; killing the cluster")
    for process in Path("/proc").glob("[0-9]*"):
        # The process may exit at any time, or belong to another user.
        with suppress(OSError):
            if (process / "cwd").readlink().is_relative_to(folder):
                os.kill(int(process.name), signal.SIGKILL)
    os.kill(os.getpid(), signal.SIGINT)
    raise BenchError("the machine ran out of memory")
