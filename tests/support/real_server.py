"""Runs a real Redis or Valkey server in addition to the cluster under test."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import redis
from support.ports import free_port
from support.processes import running
from support.waiting import wait_until


@contextmanager
def server(binary: str, folder: Path, *options: str, password: str = "") -> Iterator[Any]:
    """Start a server without persistence and yield a client for it."""
    port = free_port()
    # The cluster bus port defaults to the port plus 10000, which may not be a valid port.
    bus = ("--cluster-port", str(free_port())) if "--cluster-enabled" in options else ()
    command = [binary, *bus, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder)]
    # Otherwise Valkey waits five seconds for more replicas before it sends anything.
    command += ["--repl-diskless-sync-delay", "0"]
    command += [*options, *(("--requirepass", password) if password else ())]
    with (
        running(command, stdout=subprocess.DEVNULL),
        redis.Redis(port=port, password=password or None) as client,
    ):
        wait_for_ping(client)
        yield client


def wait_for_ping(client: Any) -> None:
    """Wait until the server of a redis-py client has started."""

    def responds() -> bool:
        try:
            return bool(client.ping())
        except redis.ConnectionError:
            return False

    wait_until(responds, "the server's startup")
