"""Fills a cluster with both ports, and reports its peak memory during the operations that need the most."""

import argparse
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import redis

from pycluster.bench.memory.servers import force_full_sync, info, wait_for_full_sync, write_random_keys
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.configuration.memory import cache_bytes

AVAILABLE_BYTES_MIN = 10**9
SAMPLE_INTERVAL_S = 0.05
VALUE_BYTES = 1_024
SLOW_READ = b"MGET" + b" {b}report" * 2_000 + b"\r\n"
"""The reply takes 20 MB."""
SLOW_READ_BYTES = 20 * 10**6


class Host:
    """A cluster in `folder`, and a thread that samples the machine's memory."""

    def __init__(self, folder: Path, cache: str) -> None:
        self.folder, self.budget_bytes = folder, cache_bytes(cache)
        self._before_bytes = self._peak_bytes = _meminfo("AnonPages")
        self._available_bytes = _meminfo("MemAvailable")
        threading.Thread(target=self._sample, daemon=True).start()

    def run(self, *args: object) -> str:
        """Run `pycluster` for this cluster, and return its output."""
        command = [sys.executable, "-m", "pycluster", *map(str, args), "--dir", str(self.folder / "cluster")]
        # `status` fails because of the full Redis port.
        return subprocess.run(command, check=args[0] != "status", stdout=subprocess.PIPE, text=True).stdout

    def primaries(self) -> list[dict[str, Any]]:
        """Return the primaries in `status`."""
        nodes = json.loads(self.run("status", "--json"))["nodes"]
        return [node for node in nodes if node["role"] == "primary"]

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        """Print the peak of the machine's anonymous memory during the block, above that before the start."""
        self._peak_bytes, self._available_bytes, start_s = 0, sys.maxsize, time.monotonic()
        yield
        share = (self._peak_bytes - self._before_bytes) / self.budget_bytes
        print(
            f"{name}: {time.monotonic() - start_s:.0f} s, peak {share:.1%} of the budget, "
            f"at least {self._available_bytes / 1e9:.2f} GB available"
        )

    def _sample(self) -> None:
        while (available_bytes := _meminfo("MemAvailable")) >= AVAILABLE_BYTES_MIN:
            self._available_bytes = min(self._available_bytes, available_bytes)
            self._peak_bytes = max(self._peak_bytes, _meminfo("AnonPages"))
            time.sleep(SAMPLE_INTERVAL_S)
        print("less than 1 GB of memory is available; killing the cluster", file=sys.stderr)
        for process in Path("/proc").glob("[0-9]*"):
            # The process may exit at any time, or belong to another user.
            with suppress(OSError):
                if (process / "cwd").readlink().is_relative_to(self.folder):
                    os.kill(int(process.name), signal.SIGKILL)
        os.kill(os.getpid(), signal.SIGINT)


def main() -> None:
    """Run all phases, while a client keeps writing."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cache", default="80%")
    cache, port = parser.parse_args().cache, find_free_port_range(10)
    redis_port, cache_port = port + 8, port + 9
    with tempfile.TemporaryDirectory(prefix="pycluster-memory-") as folder:
        host = Host(Path(folder), cache)
        ports = ("--port", port, "--redis-port", redis_port, "--cache-port", cache_port)
        print(host.run("up", "--detach", "--cache", cache, *ports, "--enable-debug-command", "yes"))
        try:
            with host.phase("fill"):
                keys_per_node = host.budget_bytes // 8 // VALUE_BYTES
                write_random_keys(redis_port, keys_per_node, VALUE_BYTES)
                write_random_keys(cache_port, 3 * keys_per_node, VALUE_BYTES)
            with _background_writes(cache_port):
                _run_operations(host, cache_port)
            print(host.run("status"))
        finally:
            try:
                host.run("config", "set", "save", "")
            finally:
                host.run("down")


def _run_operations(host: Host, cache_port: int) -> None:
    with host.phase("resync of all replicas"):
        counts = {node["port"]: force_full_sync(node["port"]) for node in host.primaries()}
        for port, count in counts.items():
            wait_for_full_sync(port, count)
    with host.phase("rolling restart"):
        host.run("restart", "--rolling")
    with host.phase("backup"):
        host.run("backup", host.folder / "backup")
    with host.phase("slow readers"), ExitStack() as stack:
        redis.Redis(port=cache_port).set("{b}report", os.urandom(10_000))
        ports = [node["port"] for node in host.primaries() if node["slots"]]
        # The replies together exceed the available memory, or a third of a small budget.
        count = min(_meminfo("MemAvailable") * 3 // 2, host.budget_bytes // 3) // SLOW_READ_BYTES
        for number in range(count):
            for port in ports if number % 2 else [cache_port]:
                reader = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
                reader.sendall(SLOW_READ)
                # The reader may have been disconnected already.
                with suppress(ConnectionResetError):
                    reader.recv(1)
        evicted = sum(info(port)["evicted_clients"] for port in ports)
        print(f"{count} slow readers, half of them at the cache port; the nodes disconnected {evicted}")


@contextmanager
def _background_writes(port: int) -> Iterator[None]:
    """Write up to 2,000 new keys per second to the cache port during the block, and report the errors."""
    stopped = threading.Event()
    errors: list[str] = []

    def write() -> None:
        client = redis.Redis(port=port)
        while not stopped.wait(0.05):
            try:
                client.mset({os.urandom(8).hex(): os.urandom(VALUE_BYTES) for _ in range(100)})
            except redis.RedisError as exc:
                errors.append(str(exc))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stopped.set()
        writer.join()
        print(f"the writer had {len(errors)} errors", *errors[:3], sep="\n")


def _meminfo(name: str) -> int:
    return int(Path("/proc/meminfo").read_text().split(f"{name}:")[1].split()[0]) << 10


if __name__ == "__main__":
    main()
