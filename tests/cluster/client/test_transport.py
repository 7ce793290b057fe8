"""The first attempt of one command or several, which is the same with and without the accelerator."""

import random
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
from client_servers.scripted import ScriptedServer, echo, reply_sequence, slots_reply
from client_servers.valkey import StandaloneValkey
from support.accelerator import native_module
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.errors import DeadlineExceededError, ProtocolError, WrongTypeError
from pycluster.client.executors.transport import Transport
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import read_request, write_request
from pycluster.client.protocol.fan_out import CHUNK_BYTES_MAX, FanOut
from pycluster.client.protocol.request import KeyReads, KeyUnlinks
from pycluster.client.protocol.resp import ReplyParser
from pycluster.client.routing.circuit_breaker import RetryBudget


@pytest.fixture
def servers():
    """Two primaries. The first serves "bar", and the second "foo"."""
    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(one.address, two.address)
        yield one, two


@pytest.fixture
def client(servers, implementation):
    with Cluster(*servers[0].address, pool_size_max=1, decode_responses=True) as client:
        assert (client.get("bar"), client.get("foo")) == ("bar", "foo")
        yield client


def connection_to(client, address):
    return client._executor.pool_of(address)._entries._free[-1].connection


def get(client, *keys):
    return client.run_each(KeyReads(list(keys)))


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
            assert client.run(read_request("GET", "bar")) == value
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
    connection_to(client, one.address).shutdown()
    assert get(client, "bar", "foo") == [b"a", b"foo"]
    one.script = lambda _: b"-MOVED 5061 %b\r\n" % str(two.address).encode()
    assert get(client, "{bar}1", "foo", "{bar}2") == [b"{bar}1", b"foo", b"{bar}2"]


def test_timeout_closes_the_connection(servers, client):
    servers[0].script = lambda _: b""
    assert type(client.run_each(KeyReads(["bar"]), RetryBudget(50, 0))[0]) is DeadlineExceededError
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
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda key: driver.send(("GET", key), False).decode(), keys)) == keys


SCALARS = [
    b"_",
    b"+",
    b"+OK",
    b":-7",
    b":9223372036854775807",
    b",1.5",
    b",-0",
    b",1e-7",
    b",inf",
    b"#t",
    b"(12",
]
SCALARS += [b"$2\r\n\xc3\xa9", b"$1\r\n\xff", b"$2\r\n\r\n", b"=5\r\ntxt:a"]


def random_reply(rng, depth):
    if not depth or rng.random() < 0.4:
        return rng.choice(SCALARS) + b"\r\n"
    kind, count = rng.choice([b"*", b"%"]), rng.randrange(3)
    keys = [random_reply(rng, 0) if kind == b"%" else b"" for _ in range(count)]
    return b"%b%d\r\n" % (kind, count) + b"".join(key + random_reply(rng, depth - 1) for key in keys)


def test_random_replies_are_parsed_as_by_hiredis(servers, client):
    parser = ReplyParser(decode=True)
    for seed in range(200):
        wire = random_reply(random.Random(seed), 7)
        servers[0].script = reply_sequence(wire)
        parser.feed(wire * 2)
        assert repr(client.get("bar")) == repr(parser.next_reply())
        assert repr(get(client, "bar")) == repr([parser.next_reply(binary=True)])


def test_rest_of_a_push_message_is_not_mistaken_for_a_reply(servers, client):
    servers[0].script = reply_sequence(b"+a\r\n>1\r\n", b"+push\r\n+b\r\n")
    assert client.get("bar") == "a"
    connection_to(client, servers[0].address).used_at_ms = 2**62  # rules out the health check
    assert client.get("bar") == "b"


def test_idle_connection_that_the_server_closed_is_replaced_before_a_write(servers, client):
    connection = connection_to(client, servers[0].address)
    servers[0].break_connections()
    assert wait_ready({connection.fileno(): READABLE}, 60_000)
    connection.used_at_ms = 0
    assert client.run(write_request("INCR", "bar")) == b"bar"


def enable_tokens(servers, client):
    """Simulate acknowledged mode."""
    tokens = client._executor.options.tokens
    tokens._paused_until_s, tokens.covers_overwrites = 0, True
    tokens.handle_support_reply([1, 60_000])
    for server in servers:
        del server.handshake_replies[b"ONCE"]


def test_overwrite_gets_its_token_in_acknowledged_mode(servers, client):
    enable_tokens(servers, client)
    BlockingDriver(client).send(("SET", "foo", "value"), False)
    client.run_each([write_request("SET", "foo", "value", repeatable=True)])
    assert [command[0] for command in servers[1].received[-2:]] == [b"ONCE", b"ONCE"]


def test_retried_writes_keep_their_tokens_and_order(servers, client):
    one, two = servers
    enable_tokens(servers, client)
    one.script = lambda _: b"-MOVED 5061 %b\r\n" % str(two.address).encode()
    two.script = reply_sequence(b":0\r\n", b":1\r\n", b":2\r\n")
    read = read_request("STRLEN", "bar").replace(use_token=False)
    assert client.run_each([read, write_request("INCR", "bar"), write_request("DEL", "bar")]) == [0, 1, 2]
    assert one.received[-3:] == two.received[-3:]
    assert [command[0] for command in two.received[-2:]] == [b"ONCE", b"ONCE"]
    (session,) = client._executor.options.tokens._idle
    assert session.next_sequence > int(two.received[-1][2])


def test_retried_unlinks_keep_their_tokens(servers, client):
    one, two = servers
    enable_tokens(servers, client)
    one.script = lambda _: b"-MOVED 5061 %b\r\n" % str(two.address).encode()
    two.script = reply_sequence(b":1\r\n", b":0\r\n")
    assert client.run_each(KeyUnlinks(["bar", "{bar}2"])) == [1, 0]
    assert one.received[-2:] == two.received[-2:]
    sent = [(command[0], *command[-2:]) for command in two.received[-2:]]
    assert sent == [(b"ONCE", b"UNLINK", b"bar"), (b"ONCE", b"UNLINK", b"{bar}2")]


@pytest.mark.skipif(shutil.which("openssl") is None, reason="needs openssl to create a certificate")
def test_accelerator_sends_over_tls_after_idleness_and_with_any_size(tmp_path, monkeypatch):
    native_module()
    certificate, key = make_certificate(tmp_path)
    with (
        ScriptedServer(echo) as server,
        TcpProxy(server.address, (certificate, key)) as proxy,
        Cluster(*proxy.address, ssl=True, ssl_ca_certs=str(certificate), timeout_s=60) as client,
    ):
        assert client.get("k") == b"k"
        monkeypatch.delattr(Transport, "send")
        monkeypatch.delattr(Transport, "send_chunk")
        for name in (bytes(size) for size in (1, 16_384, 70_000, 6_000_000)):
            connection_to(client, client.primaries[0]).used_at_ms = 0
            assert client.get(name) == name
            assert get(client, name[:500_000], "k") == [name[:500_000], b"k"]


def test_chunk_is_limited_in_bytes(implementation):
    requests = [write_request("SET", "k", bytes(CHUNK_BYTES_MAX // 2))] * 5
    assert [len(FanOut.from_chunk(requests[start:], False, False).commands) for start in (0, 4)] == [2, 1]


@pytest.mark.parametrize("backend", ["blocking", "asyncio", "trio"])
def test_any_number_of_requests_and_uncached_scripts_run_in_order(backend):
    async def run_async():
        async with AsyncCluster(*server.address) as client:
            return await client.run_each(requests)

    first, last = (Script(f"return redis.call('INCR', KEYS[1]) -- {n}").request(["k"]) for n in (1, 2))
    requests = [first, *[write_request("INCR", "k")] * 50_000, last.replace(decode=str)]
    with StandaloneValkey() as server, Cluster(*server.address) as client:
        results = (
            client.run_each(requests) if backend == "blocking" else anyio.run(run_async, backend=backend)
        )
    assert results == [*range(1, 50_002), "50002"]
