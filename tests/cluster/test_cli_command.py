"""`pycluster cli` against a running cluster, with redis-cli as the oracle for raw output."""

import os
import pty
import subprocess
from collections.abc import Iterator

import pytest
from support.command_line import CommandLine, pycluster

from pycluster.supervisor.provisioning.ports import find_free_port_range
from pycluster.transfer.shell.output import format_readable

PASSWORD = "s3cret"


class Shell:
    """Runs `pycluster cli` on a cluster of three shards with a password and a plain port."""

    def __init__(self, cli: CommandLine, port: int) -> None:
        self.port, self.plain_port = port, port + 5
        self.command = [*pycluster(), "cli", "--dir", str(cli.path)]

    def run(self, *args: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        command = [*pycluster(), "cli"] if "--url" in args else self.command
        return subprocess.run([*command, *args], input=stdin, capture_output=True, timeout=60, check=False)

    def output(self, *args: str, stdin: bytes = b"") -> bytes:
        done = self.run(*args, stdin=stdin)
        assert (done.returncode, done.stderr) == (0, b"")
        return done.stdout


@pytest.fixture(scope="module")
def shell(tmp_path_factory) -> Iterator[Shell]:
    cli, port = CommandLine(tmp_path_factory.mktemp("cli") / "data"), find_free_port_range(6)
    try:
        cli.succeed(
            *("up", "--detach", "--nodes", "3", "--replicas", "0", "--port", str(port)),
            *("--plain-port", str(port + 5), "--requirepass", PASSWORD),
        )
        yield Shell(cli, port)
    finally:
        cli.run("down")


def test_arguments_that_start_with_a_dash_belong_to_the_command(shell):
    assert shell.output("RPUSH", "dashes", "--raw", "-1") == b"2\n"
    assert shell.output("LRANGE", "dashes", "0", "-1") == b"--raw\n-1\n"


def test_raw_output_matches_redis_cli(shell):
    script = b"""FLUSHALL
SET k "a b\\x00\\xff\\n"
GET k
GET missing
HSET h 'it\\'s' 1
HGETALL h
LRANGE missing 0 -1
ZADD z 1.5 m
ZRANGE z 0 -1 WITHSCORES
MULTI
INCR n
MGET n missing
EXEC
"""
    oracle = ["redis-cli", "-p", str(shell.plain_port), "--no-auth-warning", "-a", PASSWORD]
    expected = subprocess.run(oracle, input=script, capture_output=True, check=True).stdout
    assert shell.output("--port", str(shell.plain_port), stdin=script) == expected


def test_keyspace_commands_cover_all_shards_unless_a_node_is_selected(shell):
    script = b"FLUSHALL\nSET a 1\nSET b 2\nSET c 3\nDBSIZE\nKEYS *\n"
    assert sorted(shell.output(stdin=script).split()[4:]) == [b"3", b"a", b"b", b"c"]
    assert shell.output("--port", str(shell.port), stdin=b"DBSIZE\nGET a\nGET b\n") == b"1\n1\n2\n"
    assert shell.run("SCAN", "0").returncode == 1
    assert shell.output(stdin=b"FLUSHALL\nDBSIZE\n") == b"OK\n0\n"


@pytest.mark.parametrize(
    ("script", "status"),
    [
        (b"NOSUCH\nSET late 1\n", 1),
        (b"SELECT 1\nSET late 1\n", 1),
        (b'GET "open\nSET late 1\n', 2),
        (b"MULTI\nSET late 1\n", 2),
        (b"MULTI\nSET late 1\nSET other 1\nEXEC\n", 1),
        (b"x" * 5_000_000 + b"\nSET late 1\n", 2),
    ],
    ids=["unknown", "stateful", "quoting", "no-exec", "cross-slot", "long-line"],
)
def test_first_error_stops_a_script_with_a_one_line_message(shell, script, status):
    done = shell.run(stdin=script)
    assert (done.returncode, done.stderr.count(b"\n")) == (status, 1)
    assert shell.output("EXISTS", "late") == b"0\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_script_in_a_windows_encoding_is_decoded(shell, encoding):
    script = "# comment\r\n\r\nECHO größe\r\nPING".encode(encoding)
    assert shell.output(stdin=script).decode() == "größe\nPONG\n"


def test_url_uses_its_own_credentials_and_database(shell):
    address = f"127.0.0.1:{shell.plain_port}"
    assert shell.run("--url", address, "PING").returncode == 1
    assert shell.output("--url", f"redis://:{PASSWORD}@{address}/3", "SET", "in-three", "1") == b"OK\n"
    assert shell.output("--url", f"redis://:{PASSWORD}@{address}", "EXISTS", "in-three") == b"0\n"


def test_subscribe_prints_messages_as_they_arrive(shell):
    with subprocess.Popen([*shell.command, "SUBSCRIBE", "news"], stdout=subprocess.PIPE) as subscriber:
        try:
            lines = subscriber.stdout
            assert lines is not None
            assert [lines.readline() for _ in range(3)] == [b"subscribe\n", b"news\n", b"1\n"]
            shell.output("PUBLISH", "news", "hello")
            assert [lines.readline() for _ in range(3)] == [b"message\n", b"news\n", b"hello\n"]
        finally:
            subscriber.terminate()


def test_interactive_session_continues_after_an_error(shell):
    terminal, device = pty.openpty()
    try:
        os.write(terminal, b'NOSUCH\nGET "open\nECHO alive\nquit\n')
        done = subprocess.run(shell.command, stdin=device, capture_output=True, timeout=60, check=False)
    finally:
        os.close(terminal)
        os.close(device)
    assert (done.returncode, done.stderr.count(b"(error)")) == (0, 2)
    assert b"alive\n" in done.stdout


def test_human_readable_output_numbers_elements_and_escapes_controls():
    assert format_readable([1, None, [b"\x1b[2J\xff", []], b""]) == (
        '1) (integer) 1\n2) (nil)\n3) 1) \\x1b[2J\\xff\n   2) (empty array)\n4) ""\n'
    )
