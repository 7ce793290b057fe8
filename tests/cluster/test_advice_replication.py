"""The advice of `doctor` for failed or stalled replication and migration resolves the reported problem."""

import os
import signal
from functools import partial

import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_for_clean_report
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.slot_transfers import SlotTransfer, transfer_between
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.cluster.slots import SlotRange
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended("the unit tests check which remedy each fault gets")

FAILED_COMMANDS = "commands replicated from its primary"
STALLED = "remedy: restart"
"""Matches both reports of a stall: that of the bus, and the replica's own, which replaces it."""


def _start(cli: CommandLine, options: str) -> int:
    """Start two nodes, and return the first port."""
    port = find_free_port_range(4)
    cli.succeed(*f"up --detach --nodes 2 --port {port} {options}".split())
    wait_in_sync(cli.path)
    return port


def _fail_replicated_command(port: int, number: int) -> None:
    """Push to a list whose key is a string on the replica. The second failure stops replication."""
    with redis.Redis(port=port) as primary, redis.Redis(port=port + 1) as replica:

        def has_state(expected: str) -> bool:
            info = replica.info("replication")
            return bool(
                info["master_link_status"] == expected and info.get("master_commands_not_run") == number
            )

        replica.execute_command("DEBUG", "POPULATE", 1, f"list{number}")
        primary.lpush(f"list{number}:0", "element")
        wait_until(partial(has_state, "up" if number == 1 else "down"), "the failure on the replica")


@pytest.mark.parametrize(
    ("failures_count", "problem", "command"),
    [(1, FAILED_COMMANDS, "restart --rolling"), (2, FAILED_COMMANDS, " down "), (2, STALLED, " restart ")],
    ids=["resynced", "stopped", "stalled"],
)
def test_replica_that_failed_to_apply_commands_gets_all_data(
    command_line: CommandLine, failures_count: int, problem: str, command: str
) -> None:
    port = _start(command_line, "--replicas 1 --enable-debug-command yes")
    for number in range(1, failures_count + 1):
        _fail_replicated_command(port, number)
    assert "LPUSH" in command_line.shell(advised_commands(command_line, FAILED_COMMANDS)[0])
    assert command in follow_advice(command_line, problem)
    wait_for_clean_report(command_line)
    wait_in_sync(command_line.path)
    for each in (port, port + 1):
        with redis.Redis(port=each, single_connection_client=True) as node:
            node.readonly()
            assert node.lrange(f"list{failures_count}:0", 0, -1) == [b"element"]


def test_acknowledged_writes_resume_with_a_restarted_replica(command_line: CommandLine) -> None:
    port = _start(command_line, "--replicas 1 --consistency acknowledged --ack-timeout 1000")
    problem = "cannot accept writes"
    with redis.Redis(port=port) as primary:
        command_line.kill_supervisor()
        os.kill(command_line.pids()[str(port + 1)], signal.SIGKILL)
        with pytest.raises(redis.ResponseError, match="NOACK"):
            primary.set("key", "unacknowledged")
        assert "up --detach" in follow_advice(command_line, problem)
        wait_in_sync(command_line.path)
        assert primary.set("key", "restarted")


@pytest.mark.parametrize("index", [0, 1], ids=["source", "target"])
def test_stalled_migration_completes(command_line: CommandLine, index: int) -> None:
    # The bus would kill a suspended node.
    port = _start(command_line, "--replicas 0 --cluster-node-timeout 600000")
    with Cluster("127.0.0.1", port, decode_responses=True) as client:
        client.set("{3560}", "in slot 0")
        planned = transfer_between(client, port, port + 1, SlotRange(0, 9))
    os.kill(pid := command_line.pids()[str(port + index)], signal.SIGSTOP)
    with SlotTransfer(command_line.path, (planned,)) as transfer:
        assert follow_advice(command_line, "is stalled") == f"kill -CONT {pid}"
        transfer.wait()
    wait_for_clean_report(command_line)
    with redis.Redis(port=port + 1) as target:
        assert target.get("{3560}") == b"in slot 0"
