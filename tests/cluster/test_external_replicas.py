"""Backup and restore never connect to a server outside the cluster that replicates from a node."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.programs import require_program
from support.real_server import server
from support.waiting import wait_until

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.transfer.freshness import FreshnessVerifier


def test_only_the_clusters_own_replicas_are_contacted(command_line: CommandLine, tmp_path: Path) -> None:
    port = find_free_port_range(5)
    layout = ("--nodes", "2", "--replicas", "1", "--port", str(port + 1), "--redis-port", str(port))
    command_line.succeed("up", "--detach", *layout)
    wait_in_sync(command_line.path)
    with socket.create_server(("127.0.0.1", 0)) as announced, ExitStack() as stack:
        announced.setblocking(False)
        for primary, own_replica in ((port, port + 4), (port + 1, port + 2)):
            node = stack.enter_context(redis.Redis(port=primary))
            node.set("key", "value")
            (folder := tmp_path / str(primary)).mkdir()
            options = f"--replicaof 127.0.0.1 {primary} --replica-announce-port {announced.getsockname()[1]}"
            stack.enter_context(server(require_program("redis-server"), folder, *options.split()))
            wait_until(lambda node=node: len(node.role()[2]) == 2, "the external replica")  # type: ignore[misc]
            replicas = FreshnessVerifier(ClientOptions()).replicas_of(Address("127.0.0.1", primary))
            assert replicas == [Address("127.0.0.1", own_replica)]
        backup = str(tmp_path / "backup")
        for args in (("backup", backup), ("restore", backup, "--replace")):
            result = command_line.run(*args)
            assert (result.returncode, "warning" in result.stderr) == (0, False), result.stderr
        with pytest.raises(BlockingIOError):
            announced.accept()
