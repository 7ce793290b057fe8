"""`pycluster cli` against a running cluster, with redis-cli as the oracle for input and output."""

import os
import pty
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import Redis, RedisCluster, ResponseError
from support.command_line import CommandLine, pycluster
from support.forked_commands import ForkedCommand
from support.waiting import wait_until

from pycluster.cli.shell.command import cli as cli_command
from pycluster.cli.shell.input import split_line
from pycluster.cli.shell.output import decode_text_reply, format_readable
from pycluster.cli.shell.session import Session
from pycluster.client import Cluster, ClusterError, DeadlineExceededError
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.errors import InputError

pytestmark = pytest.mark.extended

PASSWORD = "s3cret"


class Shell:
    """Runs `pycluster cli` on a cluster of three shards with a password and a plain port."""

    def __init__(self, cli: CommandLine, port: int) -> None:
        self.port, self.plain_port = port, port + 5
        self.cli = cli
        self.command = [*pycluster(), "cli", "--dir", str(cli.path)]

    def run(self, *args: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        target = () if "--url" in args else ("--dir", str(self.cli.path))
        with tempfile.TemporaryDirectory() as folder:
            script, output, errors = (Path(folder, name) for name in ("stdin", "stdout", "stderr"))
            script.write_bytes(stdin)
            command = ForkedCommand(["cli", *target, *args], (output, errors), cwd=Path.cwd(), stdin=script)
            try:
                status = command.wait(60)
            finally:
                command.kill()
            return subprocess.CompletedProcess(command.args, status, output.read_bytes(), errors.read_bytes())

    def output(self, *args: str, stdin: bytes = b"") -> bytes:
        done = self.run(*args, stdin=stdin)
        assert (done.returncode, done.stderr) == (0, b"")
        return done.stdout


def assert_fails(done: subprocess.CompletedProcess[bytes], status: int, message: bytes) -> None:
    assert (done.returncode, done.stderr.count(b"\n")) == (status, 1), done.stderr
    assert message in done.stderr


@pytest.fixture(scope="module")
def shell(tmp_path_factory) -> Iterator[Shell]:
    cli, port = CommandLine(tmp_path_factory.mktemp("cli") / "data"), find_free_port_range(6)
    with cli:
        cli.succeed(
            *("up", "--detach", "--nodes", "3", "--replicas", "0", "--port", str(port)),
            *("--plain-port", str(port + 5), "--requirepass", PASSWORD),
        )
        yield Shell(cli, port)


def test_arguments_that_start_with_a_dash_belong_to_the_command(shell):
    assert shell.output("RPUSH", "dashes", "--raw", "-1") == b"2\n"
    assert shell.output("LRANGE", "dashes", "0", "-1") == b"--raw\n-1\n"


@pytest.mark.parametrize("mode", ["--raw", "--no-raw"])
def test_input_and_output_match_redis_cli(shell, mode):
    script = b"""FLUSHALL
SET k "a b\\x00\\xff\\n"
GET k
GET missing
HSET h 'it\\'s' 1
HGETALL h
LRANGE missing 0 -1
ZADD z 1.5 m
ZRANGE z 0 -1 WITHSCORES
SET nb \xc2\xa0x\xc2\xa0
RPUSH l \xe2\x80\x83 a\x0bb \x1c "\r" a"b c" "\\q\\xzz\\"\\\\" '\\n' "" "(nil)" "\\\\xff" \xff\xc2\x85
GET nb
LRANGE l 0 -1
TYPE l
PING
PING PONG
SET ok OK
SET ok OK GET
GET ok
MULTI
SET n 1
GET ok
DBSIZE
INCR n
MGET n missing
EXEC
"""
    oracle = ["redis-cli", mode, "-p", str(shell.plain_port), "--no-auth-warning", "-a", PASSWORD]
    expected = subprocess.run(oracle, input=script, capture_output=True, check=True).stdout
    assert shell.output(mode, "--port", str(shell.plain_port), stdin=script) == expected


def test_keyspace_commands_cover_all_shards_unless_a_node_is_selected(shell):
    script = b"FLUSHALL\nSET a 1\nSET b 2\nSET c 3\nDBSIZE\nKEYS *\n"
    assert sorted(shell.output(stdin=script).split()[4:]) == [b"3", b"a", b"b", b"c"]
    assert shell.output("--port", str(shell.port), stdin=b"DBSIZE\nGET a\nGET b\n") == b"1\n1\n2\n"
    assert shell.run("SCAN", "0").returncode == 1
    assert shell.output(stdin=b"FLUSHALL\nDBSIZE\n") == b"OK\n0\n"


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (b"NOSUCH", b"unknown command"),
        (b"SELECT 1", b"--url redis://HOST:PORT/DB"),
        (b"WATCH k", b"support; use redis-cli"),
        (b"CLIENT SETNAME x", b"client_name=NAME"),
        (b"WAIT 1 100", b"select it with --port"),
        (b'GET "open', b"line 1 of standard input: a quote is not closed"),
        (b"MULTI", b"ended before EXEC"),
        (b"MULTI\nSET late 1\nSET other 1\nEXEC", b"one slot"),
        (b"MULTI\nFLUSHALL\nEXEC", b"FLUSHALL cannot be used in a transaction"),
        (b"MULTI\nNOSUCH\nEXEC", b") NOSUCH cannot be used in a transaction"),
        (b"MULTI\nSET t x\nINCR t\nEXEC", b"command 2 (INCR) of the transaction failed"),
        (b"x" * 5_000_000, b"at most"),
    ],
    ids=lambda value: value[:24].decode(),
)
def test_first_error_stops_a_script_with_a_one_line_message(shell, script, message):
    assert_fails(shell.run(stdin=script + b"\nSET late 1\n"), 1, message)
    with RedisCluster(host="127.0.0.1", port=shell.port, password=PASSWORD) as client:
        assert not client.exists("late")


def test_script_from_windows_is_decoded_unless_it_is_utf16(shell):
    script = "# comment\r\n\r\nECHO größe\r\nPING"
    assert shell.output(stdin=script.encode("utf-8-sig")).decode() == "größe\nPONG\n"
    assert_fails(shell.run(stdin=script.encode("utf-16")), 1, b"save the input as UTF-8")


def test_url_uses_its_own_credentials_and_database(shell):
    address = f"127.0.0.1:{shell.plain_port}"
    assert_fails(shell.run("--url", address, "PING"), 1, b"a password is required")
    assert shell.output("--url", f"redis://:{PASSWORD}@{address}/3", "SET", "in-three", "1") == b"OK\n"
    assert shell.output("--url", f"redis://:{PASSWORD}@{address}", "EXISTS", "in-three") == b"0\n"


def test_connection_failures_have_a_one_line_message(shell):
    shell.cli.succeed("acl", "set", "reader", "on", ">pw", "~*", "+@read")
    address = f"127.0.0.1:{shell.port}"
    for url, message in {
        f"redis://:wrong@{address}": b"wrong username or password",
        f"redis://:{PASSWORD}@{address}/3": b"has no database 3",
        f"rediss://{address}?ssl_ca_certs={shell.cli.path}/missing": b"cannot load the TLS files",
        f"redis://reader:pw@{address}": b"add the ACL rule '+cluster|slots'",
    }.items():
        assert_fails(shell.run("--url", url, "GET", "missing"), 1, message)
    shell.cli.succeed("acl", "set", "reader", "on", ">pw", "~*", "+@read", "+cluster|slots")
    assert shell.output("--url", f"redis://reader:pw@{address}", "GET", "missing") == b"\n"


def test_keyless_commands_go_to_the_node_in_the_url(shell):
    url = f"redis://:{PASSWORD}@127.0.0.1:{shell.port + 2}"
    output = shell.output("--url", url, stdin=b"CONFIG GET port\n" * 10)
    assert output == b"port\n%d\n" % (shell.port + 2) * 10
    scan = shell.run("--url", url, "SCAN", "0")
    assert (scan.returncode, b"SCAN ran only on node" in scan.stderr) == (0, True)


def test_implicitly_chosen_node_is_named_once(shell):
    done = shell.run(stdin=b"CONFIG GET port\n" * 10)
    (port,) = set(done.stdout.split()[1::2])
    assert_fails(done, 0, b"CONFIG GET ran only on node 127.0.0.1:" + port)


def test_search_commands_are_not_reported_as_partial(shell):
    script = b"FT.CREATE idx PREFIX 1 none: SCHEMA t TAG\nFT.SEARCH idx *\nFT.DROPINDEX idx\n"
    assert shell.output(stdin=script) == b"OK\n0\nOK\n"


def test_script_is_read_from_a_pipe(shell):
    done = subprocess.run(shell.command, input=b"ECHO a\nPING", capture_output=True, timeout=60, check=True)
    assert (done.stdout, done.stderr) == (b"a\nPONG\n", b"")


def test_wait_follows_the_last_key(shell):
    assert shell.output(stdin=b"SET waited 1\nWAIT 0 100\n") == b"OK\n0\n"


@pytest.mark.parametrize("option", ["-h", "-a", "-n", "-c", "-x", "--scan"])
def test_redis_cli_options_are_rejected_with_an_alternative(option):
    with pytest.raises(InputError, match=f"redis-cli's {option} is not supported: (use|omit|pass)"):
        cli_command.make_context("cli", [option, "1", "-p", "1", "PING"])


@pytest.mark.parametrize("line", [b'"a', b"'a", b'"a"b', b"'a'b", b"it's", b"'a\\'", b'"a\\"'])
def test_badly_quoted_line_is_rejected(line):
    with pytest.raises(ValueError, match="quote"):
        split_line(line)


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
        os.write(terminal, b'NOSUCH\nGET "open\nhelp\nECHO alive\nquit\n')
        done = subprocess.run(shell.command, stdin=device, capture_output=True, timeout=60, check=False)
    finally:
        os.close(terminal)
        os.close(device)
    assert (done.returncode, done.stderr.count(b"(error)")) == (0, 2)
    assert b"one Redis command per line" in done.stdout
    assert b"alive\n" in done.stdout


def test_human_readable_output_numbers_elements_and_escapes_controls():
    assert format_readable([1, None, [b"\x1b[2J\xff", []], b""]) == (
        '1) (integer) 1\n2) (nil)\n3) 1) "\\x1b[2J\\xff"\n   2) (empty array)\n4) ""\n'
    )


def test_reports_are_printed_as_text_and_values_are_quoted():
    reply = b"a:\x1b\r\nb:2\r\n"
    assert format_readable(decode_text_reply([b"info"], reply)) == "a:\\x1b\nb:2\n"
    assert format_readable(decode_text_reply([b"get", b"k"], reply)) == '"a:\\x1b\\r\\nb:2\\r\\n"\n'


def test_script_kill_reaches_a_node_that_is_busy(shell):
    assert_fails(shell.run("SCRIPT", "KILL"), 1, b"NOTBUSY")
    node = Redis(port=shell.port, password=PASSWORD)
    node.config_set("busy-reply-threshold", 10)

    def is_busy():
        try:
            return not node.ping()
        except ResponseError as exc:
            return "BUSY" in str(exc) or "busy" in str(exc)

    script = node.connection_pool.get_connection()
    script.send_command("EVAL", "while true do end", 0)
    wait_until(is_busy, "the script to block the node")
    assert shell.output("script", "kill") == b"OK\n"
    with pytest.raises(ResponseError, match="killed"):
        script.read_response()
    node.config_set("busy-reply-threshold", 5_000)
    node.close()


@pytest.mark.parametrize("args", [[b"DBSIZE"], [b"KEYS", b"*"]])
def test_timeout_of_a_keyspace_command_names_slot_migrations(
    args: list[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    def time_out(*_: object) -> None:
        raise DeadlineExceededError("the reply", None, maybe_executed=True)

    monkeypatch.setattr(Session, "_execute", time_out)
    session = Session(Cluster("127.0.0.1", 1), None, broadcasts=True)
    with pytest.raises(ClusterError, match=r"timed out waiting for the reply; .* key-by-key slot migration"):
        list(session.run(args))
