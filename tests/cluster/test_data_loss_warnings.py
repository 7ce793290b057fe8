"""Commands report memory limits, and need a confirmation to evict or delete data."""

import os
import re
from pathlib import Path

import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.forked_commands import ForkedCommand
from support.ports import free_port
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

MIB = 1 << 20
PROMPT = "Continue? [y/N]"
CANCELLED = 130


def on_terminal(cli: CommandLine, answer: str, *args: str) -> tuple[int, str]:
    """Run a command on a pseudo-terminal with `answer` typed ahead. Return its status and output."""
    controller, terminal = os.openpty()
    try:
        os.write(controller, f"{answer}\n".encode())
        device = Path(os.ttyname(terminal))
        command = ForkedCommand(
            [args[0], "--dir", str(cli.path), *args[1:]], (device, device), cwd=Path.cwd(), stdin=device
        )
        try:
            status = command.wait(COMMAND_TIMEOUT_S)
        finally:
            command.kill()
        os.write(terminal, b"\0")
        output = b""
        while not output.endswith(b"\0"):
            output += os.read(controller, 65_536)
        return status, output.decode()
    finally:
        os.close(controller)
        os.close(terminal)


def fill(client: redis.Redis, mebibytes: int) -> int:
    """Write this much data to one slot, and return the number of keys."""
    for index in range(10 * mebibytes):
        client.set(f"{{tag}}{index}", bytes(MIB // 10))
    return 10 * mebibytes


def start(cli: CommandLine, *options: str) -> tuple[int, str]:
    port = find_free_port_range(6)
    return port, cli.succeed("up", "-d", "--nodes", "1", "--replicas", "0", "--port", str(port), *options)


def test_reducing_node_memory_requires_interactive_confirmation(command_line: CommandLine) -> None:
    port, output = start(command_line, "--cache", "60MiB")
    assert f"cluster   created in {command_line.path}\n" in output
    assert f"memory    port {port}: 60 MiB per node, allkeys-s3fifo\n" in output
    with redis.Redis(port=port) as client:
        keys = fill(client, 40)
        for args in (("add-node",), ("config", "set", "maxmemory", "30mb")):
            status, output = on_terminal(command_line, "n", *args)
            assert (status, PROMPT in output) == (CANCELLED, True), output
            assert f"port {port}: this lowers maxmemory from 60 MiB per node to 30 MiB per node" in output
            refused = command_line.run(*args)
            assert (refused.returncode, "with --yes" in refused.stderr) == (2, True), refused.stderr
        for refused_args, cause in (
            (("add-node", "--count", "3"), "--cache 60mb is too small"),
            (("config", "set", "maxmemory", "8mb"), "a node needs at least 16mb"),
        ):
            refused = command_line.run(*refused_args)
            assert (refused.returncode, refused.stderr.count("\n")) == (2, 1)
            assert cause in refused.stderr
        assert (len(command_line.config.nodes), command_line.config.common) == (1, {})
        assert (client.dbsize(), client.info("memory")["maxmemory"]) == (keys, 60 * MIB)

        # With `--yes` there is a warning but no prompt. Its estimate matches the amount evicted.
        added = command_line.run("add-node", "--yes")
        assert (added.returncode, PROMPT in added.stderr) == (0, False)
        found = re.search(
            rf"warning: port {port}: up to (\S+) MiB of \S+ MiB of data will be evicted", added.stderr
        )
        assert found is not None, added.stderr
        wait_until(lambda: client.info("memory")["used_memory"] < 31 * MIB, "eviction")
        assert 0.7 * float(found[1]) < (keys - client.dbsize()) / 10 < float(found[1]) + 1

    # For a stopped cluster, the estimate comes from the snapshot.
    command_line.succeed("down")
    restarted = command_line.run("up", "-d", "--cache", "40mb")
    assert "of data will be evicted" in restarted.stderr
    assert f"cluster   loaded from {command_line.path}\n" in restarted.stdout
    assert f"memory    ports {port}-{port + 1}: 20 MiB per node, allkeys-s3fifo\n" in restarted.stdout


def test_closing_a_port_with_data_requires_interactive_confirmation(command_line: CommandLine) -> None:
    jobs, empty, other = free_port(), free_port(), free_port()
    port, output = start(command_line, "--cache", "120mb", "--plain-port", str(jobs))
    assert f"          port {jobs}: 60 MiB per node, noeviction (writes fail when full)\n" in output
    with redis.Redis(port=port) as cache, redis.Redis(port=jobs, db=3) as queue:
        keys = fill(cache, 45)
        queue.mset({"a": 1, "b": 2})
        status, output = on_terminal(command_line, "", "up", "--plain-port", f"{jobs}=0")
        assert (status, PROMPT in output) == (CANCELLED, True), output
        assert f"warning: closing port {jobs} deletes 2 keys" in output
        assert command_line.run("up", "--plain-port", f"{jobs}=0").returncode == 2
        assert queue.dbsize() == 2

        # Replacing a port keeps the number of nodes, so no share shrinks, even briefly.
        swap = ("--plain-port", f"{jobs}=0", "--memcached-port", str(empty))
        status, output = on_terminal(command_line, "y", "up", *swap)
        assert (status, PROMPT in output, "will be evicted" in output) == (0, True, False), output
        assert f"port {empty}: 60 MiB per node, allkeys-s3fifo" in output
        assert cache.dbsize() == keys

        status, output = on_terminal(command_line, "n", "up", "--memcached-port", f"{empty}=0")
        assert (status, "warning" in output) == (0, False), output
        new_port = ("--plain-port", f"{other},maxmemory=90mb")
        status, output = on_terminal(command_line, "n", "up", "--yes", *new_port)
        assert (status, PROMPT in output, "will be evicted" in output) == (0, False, True), output
