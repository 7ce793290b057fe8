"""The accelerator's first attempt of a cache's commands, and its completion in Python."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from client_servers.scripted import ScriptedServer, echo, reply_sequence, slots_reply
from support.accelerator import native_module

from pycluster.client import Cluster
from pycluster.client.errors import DeadlineExceededError, ProtocolError, WrongTypeError
from pycluster.client.executors.direct import DirectPath
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver
from pycluster.client.routing import circuit_breaker


@pytest.fixture
def servers():
    """Two primaries. The first serves "bar", and the second "foo"."""
    native_module()
    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(one.address, two.address)
        yield one, two


@pytest.fixture
def client(servers):
    with Cluster(*servers[0].address, pool_size_max=1, decode_responses=True) as client:
        assert (client.get("bar"), client.get("foo")) == ("bar", "foo")
        yield client


def set_last_use(client, used_at_ms=2**62):
    """By default, keep a descheduled test's connections from counting as idle."""
    for pool in client._executor._pools.values():
        pool.free_entries[-1].connection.used_at_ms = used_at_ms


def direct_path(client):
    path = DirectPath(client._executor, client.breaker)
    path._telemetry = None  # another test may have configured a provider
    return path


def get(client, *keys, fail_fast=False):
    set_last_use(client)
    return direct_path(client).send([("GET", key) for key in keys], fail_fast)


REPLIES: list[tuple[bytes, object]] = [
    (b"$0\r\n\r\n", b""),
    (b"$3\r\n\xff\r\n\r\n", b"\xff\r\n"),
    (b"$-1\r\n", None),
    (b"_\r\n", None),
    (b"*-1\r\n", None),
    (b":0\r\n", 0),
    (b":-12\r\n", -12),
    (b":12345678901\r\n", 12_345_678_901),
    (b"+OK\r\n", b"OK"),
    (b"*2\r\n$1\r\na\r\n_\r\n", [b"a", None]),
    (b"*1\r\n*0\r\n", [[]]),
    (b">1\r\n+push\r\n$1\r\na\r\n", b"a"),
    (b"$200000\r\n%b\r\n" % bytes(200_000), bytes(200_000)),
]


def test_replies_of_any_type_and_fragmentation_keep_their_order(servers, client):
    for wire, value in REPLIES:
        for cut in range(min(len(wire), 16)):
            servers[0].script = lambda _, pieces=(wire[:cut], wire[cut:]): iter(pieces)
            assert get(client, "bar", "foo", "bar") == [value, b"foo", value]
    assert [server.connections for server in servers] == [1, 1]


@pytest.mark.parametrize(
    ("wire", "error"), [(b"-WRONGTYPE no\r\n", WrongTypeError), (b"?\r\n", ProtocolError)]
)
def test_error_affects_only_its_own_command(servers, client, wire, error):
    servers[0].script = lambda _: wire
    failed, other = get(client, "bar", "foo")
    assert (type(failed), other) == (error, b"foo")


def test_lost_unsent_and_redirected_commands_are_retried(servers, client):
    one, two = servers
    one.script = reply_sequence(None, b"$1\r\na\r\n")
    assert get(client, "bar", "foo", "bar") == [b"a", b"foo", b"a"]
    client._executor._pools[one.address].free_entries[-1].connection.shutdown()
    assert get(client, "bar", "foo") == [b"a", b"foo"]
    one.script = lambda _: b"-MOVED 5061 %b\r\n" % str(two.address).encode()
    assert get(client, "{bar}1", "foo", "{bar}2") == [b"{bar}1", b"foo", b"{bar}2"]


def test_timeout_closes_the_connection(servers, client, monkeypatch):
    monkeypatch.setattr(circuit_breaker, "NORMAL_BUDGET", circuit_breaker.RetryBudget(50, 0))
    servers[0].script = lambda _: b""
    assert type(get(client, "bar", fail_fast=True)[0]) is DeadlineExceededError
    servers[0].script = echo
    assert (client.get("{bar}2"), servers[0].connections) == ("{bar}2", 2)


def test_interrupted_call_leaves_no_reply_and_loses_no_pool_entry(servers, client):
    def interrupt(command):
        servers[0].script = echo
        signal.pthread_kill(caller, signal.SIGUSR1)
        assert is_interrupted.wait(60)
        return echo(command)

    caller, is_interrupted, servers[0].script = threading.get_ident(), threading.Event(), interrupt
    handler = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            get(client, "bar", "foo")
    finally:
        is_interrupted.set()
        signal.signal(signal.SIGUSR1, handler)
    assert (client.get("{bar}2"), client.get("{foo}2")) == ("{bar}2", "{foo}2")


def test_threads_share_one_connection(client):
    driver, keys = BlockingDriver(client), [str(number) for number in range(400)]
    driver.direct = direct_path(client)
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda key: driver.send(("GET", key), False).decode(), keys)) == keys


def test_idle_connections_tracing_and_outages_are_left_to_the_executor(client):
    path = direct_path(client)
    set_last_use(client, 0)
    assert path.send([("GET", "foo")], False) is None
    set_last_use(client)
    path._telemetry = SimpleNamespace(is_enabled=lambda: True)
    assert path.send([("GET", "foo")], False) is None
    client.breaker.trip("foo")
    assert get(client, "foo") is None


def test_overwrite_gets_its_token_in_acknowledged_mode(servers, client):
    driver, tokens = BlockingDriver(client), client._executor.options.tokens
    driver.direct = direct_path(client)
    tokens._paused_until_s, tokens.covers_overwrites = 0, True
    tokens.handle_support_reply([1, 60_000])
    del servers[1].handshake_replies[b"ONCE"]
    set_last_use(client)
    driver.send(("SET", "foo", "value", "GET"), False)
    assert servers[1].received[-1][0] == b"ONCE"
