"""Invalid command-line input: a one-line error on standard error, exit status 2, and no leftover files."""

import os
import shlex
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from support.command_line import CommandLine, pycluster

Up = Callable[..., int]


def _assert_refused(command_line: CommandLine, args: list[str], message: str) -> None:
    done = command_line.run(*args)
    assert done.returncode == 2, done.stdout + done.stderr
    assert len(done.stderr.splitlines()) == 1
    assert done.stderr.startswith("pycluster: ")
    assert message in done.stderr


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["up", "--nodes", "5", "--replicas", "1"], "try --nodes 4, --nodes 6 or --replicas 0"),
        (["up", "--nodes", "2", "--replicas", "2"], "cannot be divided"),
        (["up", "--nodes", "0"], "--nodes"),
        (["up", "--nodes", "x"], "--nodes"),
        (["up", "--nodes", "100000"], "--nodes"),
        (["up", "--port", "65534"], "65535"),
        (["up", "--port", "0"], "--port"),
        (["up", "--bogus", "1"], "unknown option --bogus"),
        (["up", "--replica", "1"], "did you mean --replicas?"),
        (["up", "--password", "secret"], "did you mean --requirepass-file?"),
        (["up", "--max-memory", "1gb"], "did you mean --maxmemory?"),
        (["up", "--memory", "1gb"], "did you mean --maxmemory?"),
        (["up", "--host", "127.0.0.1"], "did you mean --bind?"),
        (["up", "--maxmemory"], "--maxmemory"),
        (["up", "--maxmemory", "lots"], "--maxmemory"),
        (["up", "--maxmemory-policy", "fifo"], "--maxmemory-policy"),
        (["up", "--bind", "192.0.2.1"], "192.0.2.1"),
        (["up", "--bind", "no such host"], "no such host"),
        (["up", "stray"], "stray"),
        (["up", "--appendonly", "perhaps"], "--appendonly"),
        (["up", "--consistency", "strong"], "--consistency"),
        (["up", "--ack-replicas", "1"], "--consistency acknowledged"),
        (
            ["up", "--consistency", "acknowledged", "--ack-replicas", "2"],
            "by 2 of the replicas, but each primary has 1",
        ),
        (["node", "--replicaof", "there"], "HOST PORT"),
        (["node", "--replicaof", "there 0"], "HOST PORT"),
        (["import", "http://there"], "redis://"),
        (["import", "redis://there:1/3", "--to", "there:2"], "must not select a database"),
        (["import", "redis://there:1"], "no cluster"),
        (["status"], "no cluster"),
        (["down"], "no cluster"),
        (["logs"], "no cluster"),
        (["restart", "7000"], "no cluster"),
        (["dance"], "unknown command 'dance'; the commands are up, down,"),
        (["statsu"], "did you mean status?"),
        (["up", "--deatch"], "did you mean --detach?"),
    ],
)
def test_invalid_input_gives_a_one_line_error(
    command_line: CommandLine, args: list[str], message: str
) -> None:
    _assert_refused(command_line, args, message)
    assert not command_line.path.exists()


def test_port_in_use_is_reported(command_line: CommandLine) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        _assert_refused(
            command_line, ["up", "--nodes", "1", "--replicas", "0", "--port", str(port)], str(port)
        )
    assert not command_line.path.exists()


def test_unrelated_nonempty_directory_is_rejected_and_left_untouched(command_line: CommandLine) -> None:
    command_line.path.mkdir()
    (command_line.path / "thesis.txt").touch()
    _assert_refused(command_line, ["up"], "thesis.txt")
    assert [entry.name for entry in command_line.path.iterdir()] == ["thesis.txt"]


def test_file_in_place_of_the_directory_is_rejected(command_line: CommandLine) -> None:
    command_line.path.touch()
    _assert_refused(command_line, ["up"], str(command_line.path))


def test_path_too_long_for_a_unix_socket_is_rejected(tmp_path: Path) -> None:
    _assert_refused(CommandLine(tmp_path / ("x" * 100)), ["up"], "too long")


def test_non_utf8_path_is_rejected(tmp_path: Path) -> None:
    _assert_refused(CommandLine(tmp_path / os.fsdecode(b"d\xe4")), ["up"], "not valid UTF-8")


@pytest.mark.parametrize("closing", ["| true", ">&-", ">&- 2>&- <&-"])
def test_closed_standard_streams_cause_no_error(closing: str) -> None:
    args = f"{shlex.join(pycluster())} --help {closing}; exit ${{PIPESTATUS[0]}}"
    done = subprocess.run(["bash", "-c", args], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_input_that_conflicts_with_a_running_cluster_is_rejected(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "", nodes=2)
    _assert_refused(command_line, ["up", "--nodes", "3"], "2 nodes, not 3")
    _assert_refused(command_line, ["up", "--maxmemory", "much"], "--maxmemory")
    _assert_refused(command_line, ["restart", "1"], f"{port}, {port + 1}")
    _assert_refused(command_line, ["logs", "1"], f"{port}, {port + 1}")
    assert command_line.complete_status()["state"] == "ok"
