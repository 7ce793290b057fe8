"""Runs the README's cluster in a memory cgroup, with changing contents, slow clients, backups and failovers.

The cluster and its commands run in the cgroup, and the clients outside it.
"""

import itertools
import os
import shutil
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import attrs

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.memory.cgroup import MemoryCgroup, memory_cgroup
from pycluster.bench.memory.full_cache import PORT_COUNT, FullCache, sampling
from pycluster.bench.memory.soak_load import Writer
from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.servers import temporary_directory, wait_for
from pycluster.bench.suite_runner import Rows, own_row
from pycluster.bench.wire import Connection
from pycluster.supervisor.changes.checks.ports import find_free_port_range

TIMEOUT_S, STATUS_INTERVAL_S = 300, 2.0
NODE_COUNT = 8
SLOW_READER_COUNT, SUBSCRIBER_COUNT, STALL_S = 20, 40, 5.0
MESSAGE_BYTES, MESSAGE_COUNT = 100_000, 240
"""Each stalled subscriber stays below the default `client-output-buffer-limit`."""


def measure(
    minutes: float,
    megabytes: int,
    cache: str,
    turnover: float,
    pause: float,
    port: int | None,
    logs: Path | None,
) -> Rows:
    """Yield the memory without the page cache. Raises `BenchError` after an OOM kill or any failure."""
    with ExitStack() as stack:
        directory = stack.enter_context(temporary_directory()) / "cluster"
        try:
            cgroup = stack.enter_context(memory_cgroup(megabytes << 20))
        except OSError as exc:
            raise BenchError(
                f"cannot create a memory cgroup: {exc}; run this as root, and with cgroup version 2 under "
                "`systemd-run --scope --property Delegate=yes`"
            ) from exc
        if logs:
            stack.callback(_copy_logs, directory, logs)
        cluster = DetachedCluster(directory, cgroup.wrapper, TIMEOUT_S)
        host = FullCache(cluster, port or find_free_port_range(PORT_COUNT))
        samples = stack.enter_context(sampling(cgroup.unreclaimable_bytes))
        stack.enter_context(host.running("--nodes", 6, "--replicas", 1, "--cache", cache))
        redis_bytes, cache_bytes = sorted(each["capacity_bytes"] for each in cluster.status()["capacities"])
        yield own_row("idle", {"memory (MiB)": cgroup.unreclaimable_bytes() >> 20})
        writers = {
            "cache port": Writer(host.cache_port, cache_bytes, turnover, evicts=True),
            "Redis port": Writer(host.redis_port, redis_bytes, turnover, evicts=False),
        }
        problems = list(_Soak(host, cgroup, writers, samples).run(60 * minutes, pause))
        peak_mib = max(samples) >> 20
        metrics = {"peak (MiB)": peak_mib, "peak of the cgroup's limit (%)": 100 * peak_mib / megabytes}
        written = {f"written to the {name} (MiB)": each.written_bytes >> 20 for name, each in writers.items()}
        yield own_row("under load", metrics | written)
        if problems:
            raise BenchError("\n".join(problems))
    log("passed: no OOM kill, no failed write")


@attrs.frozen
class _Soak:
    """The operations on a running cluster. ``samples`` is the growing list of its memory usage."""

    host: FullCache
    cgroup: MemoryCgroup
    writers: dict[str, Writer]
    samples: list[int]
    _turns: Iterator[int] = attrs.field(factory=itertools.count, init=False)

    def run(self, duration_s: float, pause_s: float) -> Iterator[str]:
        """Repeat the operations under load until the time is up, and yield the problems."""
        operations = (
            self.slow_readers,
            self.failover,
            self.stalled_subscribers,
            self.host.backup,
            self.switchover,
        )
        stop, end_s, cache = threading.Event(), time.monotonic() + duration_s, self.writers["cache port"]
        with ThreadPoolExecutor(len(self.writers)) as threads, ExitStack() as stack:
            stack.callback(stop.set)
            tasks = {name: threads.submit(writer.run, stop) for name, writer in self.writers.items()}
            for operation in itertools.cycle(operations):
                first = len(self.samples) - 1
                time.sleep(pause_s)
                has_failed = self.cgroup.oom_kill_count() or any(task.done() for task in tasks.values())
                if has_failed or time.monotonic() >= end_s:
                    break
                try:
                    operation()
                except (BenchError, OSError) as exc:
                    yield f"{operation.__name__}: {exc}"
                log(
                    f"{operation.__name__:<19}  {cache.kind:<17}  "
                    f"peak {max(self.samples[first:]) >> 20} MiB, {cache.errors.total()} failed writes"
                )
        for name, writer in self.writers.items():
            if exception := tasks[name].exception():
                yield f"the writer of the {name}: {exception!r}"
            for error, count in writer.errors.most_common(5):
                yield f"{count} writes at the {name}: {error}"
        if kill_count := self.cgroup.oom_kill_count():
            yield f"the kernel killed {kill_count} processes for lack of memory"

    def slow_readers(self) -> None:
        """Request large replies on many connections, and read none of them."""
        with ExitStack() as stack:
            list(self.host.slow_readers(stack, SLOW_READER_COUNT))
            time.sleep(STALL_S)

    def stalled_subscribers(self) -> None:
        """Publish to many subscribers of the cache port that do not read."""
        with ExitStack() as stack, Connection(self.host.cache_port) as publisher:
            for _ in range(SUBSCRIBER_COUNT):
                self.host.send(stack, self.host.cache_port, b"SUBSCRIBE news\r\n").recv(1)
            for _ in range(MESSAGE_COUNT):
                publisher.run([("PUBLISH", "news", "\0" * MESSAGE_BYTES)])
                time.sleep(STALL_S / MESSAGE_COUNT)

    def failover(self) -> None:
        """Kill a primary of the cache, and wait until it is an in-sync replica."""
        node = self._next_primary()

        def has_recovered() -> bool:
            nodes = [
                each for each in self.host.cluster.status()["nodes"] if each["pid"] not in (None, node["pid"])
            ]
            return sum(each["role"] == "primary" or each["link"] == "up" for each in nodes) == NODE_COUNT

        os.kill(node["pid"], signal.SIGKILL)
        wait_for(has_recovered, what=f"node {node['port']} to recover", interval_s=STATUS_INTERVAL_S)

    def switchover(self) -> None:
        """Restart a primary of the cache."""
        self.host.cluster.run("restart", self._next_primary()["port"])

    def _next_primary(self) -> dict[str, Any]:
        primaries = self.host.cache_primaries()
        return primaries[next(self._turns) % len(primaries)]


def _copy_logs(directory: Path, target: Path) -> None:
    for source in directory.rglob("*.log"):
        (copy := target / source.relative_to(directory)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, copy)
