"""Fills servers, and makes their replicas sync again."""

import subprocess
import time
from collections.abc import Callable
from typing import Any

import redis

WAIT_TIMEOUT_S = 900.0
POLL_INTERVAL_S = 0.02


def info(port: int) -> dict[str, Any]:
    """Return the fields of `INFO`."""
    with redis.Redis(host="127.0.0.1", port=port, socket_timeout=WAIT_TIMEOUT_S) as client:
        fields: dict[str, Any] = client.info()
    return fields


def run_command(port: int, *args: str) -> None:
    """Run a command and discard its reply."""
    with redis.Redis(host="127.0.0.1", port=port, socket_timeout=WAIT_TIMEOUT_S) as client:
        client.execute_command(*args)


def write_random_keys(port: int, count: int, value_bytes: int) -> None:
    """Write about `count` new keys. Errors of a full port that cannot evict end the writes early."""
    load = ["-t", "set", "-n", str(count), "-d", str(value_bytes), "-r", "2000000000", "-P", "32", "-c", "4"]
    result = subprocess.run(["redis-benchmark", "-p", str(port), *load], capture_output=True, check=False)
    if result.returncode and b"OOM" not in result.stdout + result.stderr:
        raise RuntimeError(f"redis-benchmark failed: {result.stderr.decode()}")


def force_full_sync(primary_port: int) -> int:
    """Make the replicas of a primary need a full sync. Return the number of its full syncs so far."""
    count = int(info(primary_port)["sync_full"])
    run_command(primary_port, "DEBUG", "CHANGE-REPL-ID")
    run_command(primary_port, "CLIENT", "KILL", "TYPE", "replica")
    return count


def wait_for_full_sync(primary_port: int, previous_count: int) -> None:
    """Wait until the replica of a primary has loaded a new snapshot."""

    def has_synced() -> bool:
        fields = info(primary_port)
        return bool(
            fields["sync_full"] > previous_count and fields.get("slave0", {}).get("state") == "online"
        )

    wait_until(has_synced, f"the replica of port {primary_port}")


def wait_until(condition: Callable[[], bool], description: str) -> None:
    """Poll until `condition` is true. Raises `TimeoutError`."""
    deadline_s = time.monotonic() + WAIT_TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(POLL_INTERVAL_S)
