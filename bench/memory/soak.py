"""Runs the README's cluster in a memory cgroup, with changing contents, slow clients, backups and failovers.

Exits with status 1 after an OOM kill, a failed write at the cache port or a failed operation. The cluster and
its commands run in the cgroup, and the clients outside it. With cgroup version 2, this process must be
alone in its own cgroup: start it with `systemd-run --scope --property Delegate=yes`.
"""

import argparse
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from pycluster.bench.errors import BenchError
from pycluster.bench.memory.cgroup import MemoryCgroup, memory_cgroup
from pycluster.bench.memory.machine import SLOW_READ
from pycluster.bench.memory.soak_load import Writer
from pycluster.bench.wire import Connection, encode, execute
from pycluster.runtime.polling import poll
from pycluster.supervisor.changes.checks.ports import find_free_port_range

SAMPLE_INTERVAL_S = 0.05
TIMEOUT_S = 300
SLOW_READER_COUNT, SUBSCRIBER_COUNT, STALL_S = 20, 40, 5.0
MESSAGE_BYTES, MESSAGE_COUNT = 100_000, 240
"""Each stalled subscriber stays below the default `client-output-buffer-limit`."""


class Soak:
    """A cluster in a cgroup, the operations on it, and its peak memory."""

    def __init__(self, cgroup: MemoryCgroup, folder: Path, port: int) -> None:
        self.redis_port, self.cache_port = port + 8, port + 9
        self.peak_bytes = self.recent_peak_bytes = 0
        self._cgroup, self._folder, self._port = cgroup, folder, port
        self._turns = itertools.count()

    def start(self, cache: str) -> dict[int, int]:
        """Start the cluster, and return the capacity of the Redis port and of the cache port."""
        ports = ("--port", self._port, "--redis-port", self.redis_port, "--cache-port", self.cache_port)
        started = self._run("up", "--detach", "--nodes", 6, "--replicas", 1, "--cache", cache, *ports)
        print(*(line for line in started.stderr.splitlines() if "MiB" in line), sep="\n")
        capacities = sorted(each["capacity_bytes"] for each in self._status()["capacities"])
        return dict(zip((self.redis_port, self.cache_port), capacities, strict=True))

    def sample(self, stop: threading.Event) -> None:
        """Record the peak memory until `stop` is set."""
        while not stop.wait(SAMPLE_INTERVAL_S):
            self.recent_peak_bytes = max(self.recent_peak_bytes, self._cgroup.unreclaimable_bytes())
            self.peak_bytes = max(self.peak_bytes, self.recent_peak_bytes)

    def slow_readers(self) -> None:
        """Request 20 MB on each of many connections, and read none of it."""
        execute(self.cache_port, ("SET", "{b}report", os.urandom(5_000).hex()))
        ports = [node["port"] for node in self._cache_primaries()]
        with ExitStack() as stack:
            for number in range(SLOW_READER_COUNT):
                for port in ports if number % 2 else [self.cache_port]:
                    _send(stack, port, SLOW_READ)
            time.sleep(STALL_S)

    def stalled_subscribers(self) -> None:
        """Publish to many subscribers of the cache port that do not read."""
        with ExitStack() as stack, Connection(self.cache_port) as publisher:
            for _ in range(SUBSCRIBER_COUNT):
                _send(stack, self.cache_port, b"SUBSCRIBE news\r\n").recv(1)
            for _ in range(MESSAGE_COUNT):
                publisher.send(encode(("PUBLISH", "news", bytes(MESSAGE_BYTES))))
                publisher.receive(1)
                time.sleep(STALL_S / MESSAGE_COUNT)

    def backup(self) -> None:
        """Take a backup, and delete it."""
        self._run("backup", self._folder / "backup")
        shutil.rmtree(self._folder / "backup")

    def failover(self) -> None:
        """Kill a primary of the cache, and wait until it is an in-sync replica."""
        node = self._next_primary()
        os.kill(node["pid"], signal.SIGKILL)
        for _ in poll(TIMEOUT_S, 2.0):
            nodes = [each for each in self._status()["nodes"] if each["pid"] not in (None, node["pid"])]
            if sum(each["role"] == "primary" or each["link"] == "up" for each in nodes) == 8:
                return
        raise BenchError(f"node {node['port']} has not recovered within {TIMEOUT_S} s")

    def switchover(self) -> None:
        """Restart a primary of the cache."""
        self._run("restart", self._next_primary()["port"])

    def stop(self) -> None:
        """Stop the cluster without saving its data."""
        self._run("config", "set", "save", "", check=False)
        self._run("down", check=False)

    def _next_primary(self) -> dict[str, Any]:
        primaries = self._cache_primaries()
        return primaries[next(self._turns) % len(primaries)]

    def _cache_primaries(self) -> list[dict[str, Any]]:
        return [node for node in self._status()["nodes"] if node["role"] == "primary" and node["slots"]]

    def _status(self) -> Any:
        # `status` fails because of the full Redis port.
        return json.loads(self._run("status", "--json", check=False).stdout)

    def _run(self, *args: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "pycluster", *map(str, args), "--dir", str(self._folder / "cluster")]
        done = subprocess.run(
            self._cgroup.wrap(command), capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        if check and done.returncode:
            raise BenchError(f"`{args[0]}` exited with status {done.returncode}: {done.stderr.strip()}")
        return done


def main() -> None:
    """Run the soak test, and print a line after each operation and a summary."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--minutes", type=float, default=30)
    add("--megabytes", type=int, default=2_048, help="the cgroup's limit in MiB")
    add("--cache", default="80%")
    add(
        "--turnover", type=float, default=75, help="the seconds in which one kind of content replaces another"
    )
    add("--pause", type=float, default=15, help="the seconds between two operations")
    add("--port", type=int, help="the first of ten ports")
    add("--logs", type=Path, help="a folder for the cluster's logs")
    args = parser.parse_args()
    # Unlike the default action, an exception stops the cluster and removes the cgroup.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pycluster-soak-")))
        try:
            cgroup = stack.enter_context(memory_cgroup(args.megabytes << 20))
        except OSError as exc:
            parser.error(f"cannot create a memory cgroup: {exc}; run this as root, and see --help")
        if args.logs:
            stack.callback(_copy_logs, folder / "cluster", args.logs)
        soak = Soak(cgroup, folder, args.port or find_free_port_range(10))
        stack.callback(soak.stop)
        problems = _run_soak(soak, cgroup, args)
        if kill_count := cgroup.oom_kill_count():
            problems.append(f"the kernel killed {kill_count} processes for lack of memory")
    share = soak.peak_bytes / (args.megabytes << 20)
    print(
        f"peak memory without the page cache: {soak.peak_bytes >> 20} of {args.megabytes} MiB ({share:.1%})"
    )
    print(
        *(f"FAILED: {each}" for each in problems) if problems else ["passed: no OOM kill, no failed write"],
        sep="\n",
    )
    sys.exit(bool(problems))


def _run_soak(soak: Soak, cgroup: MemoryCgroup, args: argparse.Namespace) -> list[str]:
    """Start the cluster and its load, repeat the operations until the time is up, and return the problems."""
    capacities = soak.start(args.cache)
    print(f"idle: {cgroup.unreclaimable_bytes() >> 20} MiB")
    cache = Writer(soak.cache_port, capacities[soak.cache_port], args.turnover, evicts=True)
    store = Writer(soak.redis_port, capacities[soak.redis_port], args.turnover, evicts=False)
    operations = (soak.slow_readers, soak.failover, soak.stalled_subscribers, soak.backup, soak.switchover)
    stop, start_s = threading.Event(), time.monotonic()
    problems: list[str] = []
    with ThreadPoolExecutor(3) as threads:
        tasks = {
            "the cache port's writer": threads.submit(cache.run, stop),
            "the Redis port's writer": threads.submit(store.run, stop),
            "the sampler": threads.submit(soak.sample, stop),
        }
        try:
            for operation in itertools.cycle(operations):
                time.sleep(args.pause)
                has_failed = cgroup.oom_kill_count() or any(task.done() for task in tasks.values())
                if has_failed or time.monotonic() - start_s >= 60 * args.minutes:
                    break
                try:
                    operation()
                except (BenchError, OSError, subprocess.TimeoutExpired) as exc:
                    problems.append(f"{operation.__name__}: {exc}")
                print(
                    f"{time.monotonic() - start_s:5.0f} s  {operation.__name__:<19}  {cache.kind:<17}  "
                    f"peak {soak.recent_peak_bytes >> 20} MiB, {cache.errors.total()} failed writes"
                )
                soak.recent_peak_bytes = 0
        finally:
            stop.set()
    print(
        f"written: {cache.written_bytes >> 20} MiB to the cache port, "
        f"{store.written_bytes >> 20} MiB to the Redis port"
    )
    problems += [f"{name}: {error!r}" for name, task in tasks.items() if (error := task.exception())]
    for name, writer in (("cache port", cache), ("Redis port", store)):
        problems += [
            f"{count} writes at the {name}: {error}" for error, count in writer.errors.most_common(5)
        ]
    return problems


def _send(stack: ExitStack, port: int, request: bytes) -> socket.socket:
    """Send a request on a new connection, without reading the reply."""
    client = stack.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT_S))
    client.sendall(request)
    return client


def _copy_logs(directory: Path, target: Path) -> None:
    for log in directory.rglob("*.log"):
        (copy := target / log.relative_to(directory)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(log, copy)


if __name__ == "__main__":
    main()
