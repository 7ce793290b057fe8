"""Text from clients and files reaches the terminal only in escaped form."""

import contextlib
import json
import socket

import pytest
import redis
from differential.wire import Wire
from support.command_line import CommandLine
from support.forked_commands import run_command
from support.waiting import attempts_until_timeout, wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

HOSTILE = "\x1b]0;title\x07\x9b2J\u202e[/x]"
ESCAPED = r"\x1b]0;title\x07\u009b2J\u202e[/x]"
TWO_LINES = f"{HOSTILE}\nforged"


@pytest.fixture(scope="module")
def cli(tmp_path_factory):
    """One node with hostile text in a user, a setting, a key, its log and a replica's address."""
    cli = CommandLine(tmp_path_factory.mktemp("untrusted") / "data")
    port = find_free_port_range(1)
    cli.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port))
    with contextlib.ExitStack() as stack:
        stack.callback(cli.run, "down")
        client = stack.enter_context(redis.Redis(port=port))
        replica = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        client.execute_command("ACL", "SETUSER", HOSTILE, f"~{HOSTILE}")
        client.config_set("proc-title-template", TWO_LINES)
        client.set(TWO_LINES, "x" * 100_000)
        with cli.directory.node_log(cli.config.nodes[0]).open("a", encoding="utf-8") as log:
            log.write(f"{HOSTILE}\rforged\n")
        # The fake replica never acknowledges, so it would soon count as lagging if its sync had started.
        client.config_set("repl-diskless-sync-delay", 3_600)
        # The address is accepted only by earlier releases.
        replica.sendall(b'REPLCONF ip-address "x\\r\\nmaxmemory:many\\r\\nx:"\r\n')
        replica.recv(1024)
        replica.sendall(b"PSYNC ? -1\r\n")
        wait_until(lambda: "connected_slaves:1" in raw_info(port), "the replica's connection")
        yield cli


def raw_info(port):
    with redis.Redis(port=port, decode_responses=True) as client:
        client.set_response_callback("INFO", lambda reply, **_options: reply)
        return str(client.execute_command("INFO", "replication"))


def assert_harmless(done):
    lines = (done.stdout + done.stderr).split("\n")
    assert all(each.isprintable() and not each.startswith(("forged", "Traceback")) for each in lines), lines


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (("doctor",), "no problems found"),
        (("logs",), ESCAPED),
        (("acl", "list"), ESCAPED),
        (("acl", "list", f"missing{HOSTILE}"), f"missing{ESCAPED}"),
        (("acl", "set", "a\x1b[31mb", "off"), r"updated user a\x1b[31mb on all nodes"),
        (("acl", "set", "b\udcff", "off"), "not valid UTF-8"),
        (("config", "set", "eviction-protect", "b\udcff"), "not valid UTF-8"),
        (("config", "get", "proc-title-template"), rf"{ESCAPED}\x0aforged"),
        (("hotkeys", "--big"), r"\x1b]0;title"),
    ],
)
def test_commands_escape_control_characters(cli, args, expected):
    done = cli.run(*args)
    assert_harmless(done)
    assert expected in done.stdout + done.stderr


@pytest.mark.parametrize("args", [("top", "--once"), ("status",)])
def test_health_reports_escape_control_characters(cli, args):
    # A report omits a node that replies late.
    for _ in attempts_until_timeout("a report with the node's reply"):
        done = cli.run(*args)
        assert_harmless(done)
        if "is ok" in done.stdout:
            break


def test_json_output_preserves_control_characters(cli):
    assert HOSTILE in json.loads(cli.succeed("acl", "list", "--json"))
    settings = json.loads(cli.succeed("config", "get", "proc-title-template", "--json"))
    assert [each["value"] for each in settings.values()] == [TWO_LINES]


def test_check_prints_file_contents_literally(tmp_path):
    value = TWO_LINES.encode()
    file = tmp_path / "dump.rdb"
    file.write_bytes(b"REDIS0011\xfa\x04note" + bytes([len(value)]) + value + b"\xff" + bytes(8))
    done = run_command(["check", str(file)], timeout_s=60)
    assert_harmless(done)
    assert rf"{ESCAPED}\x0aforged" in done.stdout


def test_invalid_utf8_is_preserved_or_refused(cli):
    with redis.Redis(port=cli.config.port) as client:
        with pytest.raises(redis.ResponseError, match="not valid UTF-8"):
            client.config_set("eviction-protect", b"\xff*")
        assert client.config_get("eviction-protect") == {"eviction-protect": ""}
        with pytest.raises(redis.ResponseError, match="Syntax error"):
            client.execute_command("ACL", "SETUSER", "binary", b"+echo|\xff")
        client.execute_command("ACL", "SETUSER", "binary", "on", b">\xff", b"~\xfe", "+echo|É")
        with Wire(cli.config.port) as wire:
            line = next(each.text for each in wire.call(b"ACL", b"LIST").items if b"binary" in each.text)
            assert {b"~\xfe", "+echo|É".encode()} <= set(line.split())
            assert wire.call(b"AUTH", b"binary", b"\xfe").raw.startswith(b"-WRONGPASS")
            assert wire.call(b"AUTH", b"binary", b"\xff").raw == b"+OK\r\n"
        client.acl_deluser("binary")


def test_config_rewrite_keeps_hostile_text_as_one_value(cli):
    with redis.Redis(port=cli.config.port) as client:
        before = client.execute_command("ACL", "LIST"), client.config_get("proc-title-template")
        client.config_rewrite()
    cli.succeed("restart", cli.config.nodes[0].name)
    with redis.Redis(port=cli.config.port) as client:
        assert (client.execute_command("ACL", "LIST"), client.config_get("proc-title-template")) == before
