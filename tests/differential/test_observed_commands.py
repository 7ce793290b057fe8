"""MONITOR and the slow log match Valkey's output and redact the same secrets."""

import shlex
from collections.abc import Iterator, Sequence

import pytest
from differential.pair import Pair, format_command
from differential.server import Server
from differential.wire import Argv

COMMANDS = """
    AUTH SECRET
    AUTH default SECRET
    HELLO 2 AUTH default SECRET
    HELLO 2 SETNAME x AUTH SECRET SECRET
    MIGRATE 127.0.0.1 1 nosuch 0 10 AUTH SECRET
    MIGRATE 127.0.0.1 1 nosuch 0 10 COPY AUTH2 SECRET SECRET REPLACE
    MIGRATE 127.0.0.1 1 "" 0 10 AUTH2 SECRET SECRET KEYS a b
    MIGRATE 127.0.0.1 1 nosuch 0 x AUTH2 SECRET SECRET COPY
    ACL SETUSER ada >SECRET on
    ACL SETUSER ada #SECRET
    ACL GETUSER SECRET
    ACL DELUSER SECRET SECRET
    EVAL "return redis.call('GET', KEYS[1])" 1 k
    EVAL_RO "return 1" 0
    EVAL "return redis.pcall('MIGRATE', '127.0.0.1', '1', 'nosuch', '0', '10', 'AUTH', 'SECRET')" 0
    EVAL "return redis.pcall('AUTH', ARGV[1])" 0 x
    EVAL "return nosuch" 0
    EVALSHA nosuch 0
    FCALL nosuch 0
    FCALL_RO nosuch 0
    MULTI
    AUTH default SECRET
    EVAL "return redis.call('PING')" 0
    GET k
    EXEC
"""


@pytest.fixture
def logging_pair(pair: Pair) -> Iterator[Pair]:
    """Both servers, configured to record every command in the slow log."""
    pair.reset()
    for server in pair.servers:
        with server.connect() as wire:
            wire.call(b"CONFIG", b"SET", b"slowlog-log-slower-than", b"0", b"slowlog-max-len", b"10000")
            wire.call(b"SLOWLOG", b"RESET")
    yield pair
    pair.reset()
    for server in pair.servers:
        with server.connect() as wire:
            wire.call(b"CONFIG", b"SET", b"slowlog-log-slower-than", b"10000")


def test_monitor_and_slowlog_output_for_secrets_and_scripts_matches_valkey(logging_pair: Pair) -> None:
    commands = [tuple(map(str.encode, shlex.split(line))) for line in COMMANDS.strip().splitlines()]
    (ours, our_log), (theirs, their_log) = (
        _monitor_and_slowlog(server, commands) for server in logging_pair.servers
    )
    assert ours == theirs
    assert our_log == their_log
    assert not any("SECRET" in line and not line.startswith('"EVAL"') for line in ours)


def _monitor_and_slowlog(
    server: Server, commands: Sequence[Argv]
) -> tuple[list[str], list[tuple[str, bool, bytes]]]:
    """Run the commands and return the MONITOR lines and the slow log entries.

    MONITOR lines for commands called by a script are prefixed with ``lua``. Each slow log entry has the
    command, whether it came from this client's address, and the client name.
    """
    with server.connect() as monitor, server.connect() as client:
        monitor.call(b"MONITOR")
        client.call(b"CLIENT", b"SETNAME", b"me")
        client.exchange(commands)
        client.call(b"ECHO", b"end")
        lines: list[str] = []
        while not lines or '"end"' not in lines[-1]:
            origin, _, args = monitor.frames(1)[0].text.decode().partition("] ")
            lines.append(("lua " if origin.endswith(" lua") else "") + args)
        entries = client.call(b"SLOWLOG", b"GET", b"-1").items
        address = client.call(b"CLIENT", b"INFO").text.split(b" addr=")[1].split()[0]
    logged = [[entry.items[index] for index in (3, 4, 5)] for entry in entries]
    slowlog = [
        (format_command(tuple(arg.text for arg in args)), origin.text == address, name.text)
        for args, origin, name in logged
    ]
    return lines, slowlog


@pytest.mark.parametrize(
    "script",
    [
        "return redis.pcall('nosuch')",
        "return redis.pcall('get')",
        "return redis.pcall('config', 'get', 'x')",
        "return redis.pcall('xgroup', 'nosuch')",
        "return redis.call('incr', 'list')",
        "redis.pcall('get', 'list') return 1",
        "return redis.pcall('get', 'forbidden')",
        "return nosuch",
    ],
)
def test_commandstats_for_script_calls_match_valkey(pair: Pair, script: str) -> None:
    pair.reset()
    ours, theirs = (_script_stats(server, script.encode()) for server in pair.servers)
    pair.reset()
    assert ours == theirs


def _script_stats(server: Server, script: bytes) -> dict[str, str]:
    """Run a script as a user limited to one key, and return commandstats and errorstats without timings."""
    with server.connect() as admin, server.connect() as client:
        admin.call(b"RPUSH", b"list", b"x")
        admin.call(b"ACL", b"SETUSER", b"ada", b"on", b"nopass", b"+@all", b"~list")
        client.call(b"AUTH", b"ada", b"x")
        admin.call(b"CONFIG", b"RESETSTAT")
        client.call(b"EVAL", script, b"0")
        text = admin.call(b"INFO", b"commandstats", b"errorstats").text.decode()
    fields = dict(
        line.split(":") for line in text.splitlines() if ":" in line and "config|resetstat" not in line
    )
    return {
        name: ",".join(part for part in value.split(",") if "usec" not in part)
        for name, value in fields.items()
    }


def test_slowlog_redaction_of_settings_matches_valkey(logging_pair: Pair) -> None:
    """Each CONFIG SET includes an unknown setting, so it changes nothing but is still logged."""
    names = [_settings(server) for server in logging_pair.servers]
    known = sorted(names[0] & names[1])
    assert len(known) > 200
    ours, theirs = (_redacted_settings(server, known) for server in logging_pair.servers)
    assert ours == theirs
    assert {b"requirepass", b"masterauth", b"tls-key-file-pass"} <= ours


def _settings(server: Server) -> set[bytes]:
    with server.connect() as wire:
        return {item.text for item in wire.call(b"CONFIG", b"GET", b"*").items[::2]}


def _redacted_settings(server: Server, names: Sequence[bytes]) -> set[bytes]:
    with server.connect() as wire:
        wire.exchange([(b"CONFIG", b"SET", name, b"value", b"nosuch", b"value") for name in names])
        logged = [entry.items[3].items for entry in wire.call(b"SLOWLOG", b"GET", b"-1")]
    return {args[2].text for args in logged if len(args) == 6 and args[3].text == b"(redacted)"}
