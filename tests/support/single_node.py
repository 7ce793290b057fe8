"""Individually started nodes, each of which forms a single-node cluster until `CLUSTER MEET`."""

import os
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from typing import Any

import redis
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import ForkedCommand
from support.real_server import wait_for_ping
from support.waiting import wait_until

from pycluster.supervisor.monitoring.connections.exchange import log_in_blocking


@contextmanager
def single_node_cluster(
    directory: Path,
    port: int,
    *,
    bus_port: int,
    password: str = "",
    options: Sequence[str] = (),
    program: Sequence[str] = (),
) -> Iterator[Any]:
    """Start a single-node cluster and yield a client. `program` runs instead of a forked command."""
    location_args = ("--dir", str(directory), "--port", str(port), "--cluster-port", str(bus_port))
    args = ["node", "--cluster-enabled", "yes", *location_args, *options]
    args += ["--requirepass", password] if password else []
    process = (
        subprocess.Popen([*program, *args], stdout=subprocess.DEVNULL)
        if program
        else ForkedCommand(args, (Path(os.devnull), directory / f"errors-{port}.log"), cwd=Path.cwd())
    )
    try:
        client = redis.Redis(port=port, password=password or None, decode_responses=True)
        wait_for_ping(client)
        wait_until(lambda: _is_listening(bus_port), "the bus port, which CLUSTER MEET needs")
        yield client
    finally:
        process.terminate()
        process.wait(COMMAND_TIMEOUT_S)


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def legacy_secret(purpose: str, password: str) -> str:
    """Return the secret that older versions derived from a password."""
    return sha256(f"pycluster {purpose} {password}".encode()).hexdigest()


def accepts_secret(port: int, secret: str) -> bool:
    """Return whether the node accepts `secret` for an internal cluster login."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        try:
            log_in_blocking(connection, secret)
        except PermissionError:
            return False
    return True
