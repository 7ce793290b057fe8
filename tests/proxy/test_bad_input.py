"""Misbehaving clients get backpressure or an error, use bounded memory, and do not affect other clients."""

import contextlib
import random
import socket
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from badinput import test_malformed_requests as malformed
from differential.server import Server
from differential.wire import Argv, Wire, encode
from proxy.clusters import HOST, MEBIBYTE, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.threads import run_concurrently
from support.tiers import RUN_ALL
from support.waiting import WAIT_TIMEOUT_S, wait_until

pytestmark = pytest.mark.extended

GROWTH_BYTES_MAX = 128 * MEBIBYTE
"""The most memory that one client may add to the proxy. Each test would need much more without a bound."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=2) as running:
        yield running


@pytest.fixture(scope="module")
def keys(cluster: ProxiedCluster) -> list[bytes]:
    """The bystander's keys, one per shard."""
    return [key.encode() for key in cluster.key_per_shard("bystander")]


@pytest.fixture(autouse=True)
def bystander(cluster: ProxiedCluster, keys: list[bytes]) -> Iterator[Callable[[], None]]:
    """A function that checks that another client is served by every shard. It also runs after the test."""
    cluster.flush()
    with Wire(cluster.port) as wire:
        wire.exchange([(b"SET", key, key) for key in keys])

        def check() -> None:
            assert wire.call(b"MGET", *keys).raw == encode(keys)

        yield check
        check()


@pytest.fixture
def check_memory(cluster: ProxiedCluster) -> Callable[[], None]:
    """A function that checks the growth of the proxy's resident memory since the start of the test."""
    process = cluster.proxy_process()
    initial_bytes = process.memory_info().rss

    def check() -> None:
        assert process.memory_info().rss - initial_bytes < GROWTH_BYTES_MAX

    return check


def raw_connection(port: int) -> socket.socket:
    return socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S)


@pytest.mark.parametrize("name", malformed.FATAL)
def test_protocol_error_matches_valkey(cluster: ProxiedCluster, valkey: Server, name: str) -> None:
    malformed.test_protocol_error_matches_valkey(cluster.server(cluster.port), valkey, name)


@pytest.mark.parametrize("name", malformed.HARMLESS)
def test_unusual_request_matches_valkey(cluster: ProxiedCluster, valkey: Server, name: str) -> None:
    malformed.test_unusual_request_gets_same_reply_as_valkey(cluster.server(cluster.port), valkey, name)


def test_random_bytes_match_valkey(cluster: ProxiedCluster, valkey: Server) -> None:
    malformed.test_random_bytes_get_same_reply_as_valkey(cluster.server(cluster.port), valkey)


@pytest.mark.parametrize("ending", [b"*1\r\n$-5\r\n", b""], ids=["protocol error", "half-close"])
def test_earlier_commands_are_answered_before_the_connection_closes(
    cluster: ProxiedCluster, ending: bytes
) -> None:
    with raw_connection(cluster.port) as client, client.makefile("rb") as replies:
        client.sendall(b"".join(encode([b"INCR", b"n:%d" % number]) for number in range(100)) + ending)
        client.shutdown(socket.SHUT_WR)
        error = b"-ERR Protocol error: invalid bulk length\r\n" if ending else b""
        assert replies.read() == b":1\r\n" * 100 + error


@pytest.mark.parametrize(
    "line",
    [
        *("MONITOR", "SYNC", "PSYNC ? -1", "REPLICAOF NO ONE", "SHUTDOWN NOSAVE", "DEBUG SLEEP 0", "SAVE"),
        *("BGSAVE", "FAILOVER", "CLUSTER SLOTS", "CLUSTER FAILOVER", "SWAPDB 0 1", "REPLCONF ACK 0"),
        *(
            "CLIENT TRACKING ON",
            "CLIENT REPLY OFF",
            "FUNCTION STATS",
            "CLIENT KILL TYPE normal",
            "CLIENT PAUSE 100000",
            "ONCE token SET k v",
        ),
    ],
)
def test_unsupported_command_gets_an_error_and_keeps_the_connection(
    cluster: ProxiedCluster, line: str
) -> None:
    with Wire(cluster.port) as wire:
        refused, after = wire.exchange(commands(line, "SET k v"))
        assert (refused.text.split()[0], after.text) == (b"ERR", b"OK")
        *_, executed, after = wire.exchange(commands("MULTI", line, "EXEC", "SET k v"))
        assert (executed.text.split()[0], after.text) == (b"EXECABORT", b"OK")


@pytest.mark.parametrize("protocol", ["redis", "memcached"])
@pytest.mark.parametrize("value_bytes", [10_000, 4 * MEBIBYTE])
def test_unread_replies_use_bounded_memory(
    cluster: ProxiedCluster,
    bystander: Callable[[], None],
    check_memory: Callable[[], None],
    protocol: str,
    value_bytes: int,
) -> None:
    value, count = b"v" * value_bytes, 400 * MEBIBYTE // value_bytes
    with connect(cluster.port) as writer:
        writer.set("k", value)
    if protocol == "redis":
        port, request, reply = cluster.port, b"GET k\r\n", b"$%d\r\n%s\r\n" % (len(value), value)
    else:
        port, request, reply = cluster.memcached_port, b"mg k v\r\n", b"VA %d\r\n%s\r\n" % (len(value), value)
    with raw_connection(port) as client, client.makefile("rb") as replies:
        client.sendall(request * count)
        for _ in range(200):
            bystander()
            check_memory()
        for _ in range(count):
            is_intact = replies.read(len(reply)) == reply
            assert is_intact
        check_memory()


@pytest.mark.parametrize("kind", ["GET", "MGET", "GETEX", "memcached get"])
def test_clients_that_do_not_read_hold_few_replies(
    cluster: ProxiedCluster, bystander: Callable[[], None], kind: str
) -> None:
    values = {b"key:%d" % number: b"%d" % (number % 10) * 200_000 for number in range(200)}
    port, expected = cluster.port, encode(values.values())
    if kind == "MGET":
        request = encode([b"MGET", *values])
    elif kind == "memcached get":
        port, request = cluster.memcached_port, b"get %s\r\n" % b" ".join(values)
        items = (b"VALUE %s 0 %d\r\n%s\r\n" % (key, len(value), value) for key, value in values.items())
        expected = b"".join(items) + b"END\r\n"
    else:
        request = b"".join(encode([kind.encode(), key]) for key in values)
        expected = expected.removeprefix(b"*200\r\n")
    with connect(cluster.port) as writer:
        for key, value in values.items():
            writer.set(key, value)
    process = cluster.proxy_process()
    initial_bytes = process.memory_info().rss
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(raw_connection(port)) for _ in range(4)]
        for client in clients:
            client.sendall(request)
        for _ in range(200):
            bystander()
        # Each client's replies are 40 MB.
        assert process.memory_info().rss - initial_bytes < 40 * MEBIBYTE
        with clients[0].makefile("rb") as replies:
            is_intact = replies.read(len(expected)) == expected
        assert is_intact


def test_endless_pipeline_of_a_client_that_never_reads_is_stopped(
    cluster: ProxiedCluster, bystander: Callable[[], None], check_memory: Callable[[], None]
) -> None:
    batch = encode([b"SET", b"k", b"v" * 1_000, b"GET"]) * 1_000
    cluster.cli.succeed("config", "set", "client-query-buffer-limit", "16mb")
    try:
        with raw_connection(cluster.port) as client:
            client.settimeout(1)
            # The proxy either stops reading or closes the connection.
            with pytest.raises((TimeoutError, ConnectionError)):  # noqa: PT012
                for _ in range(1_000):
                    client.sendall(batch)
                    bystander()
                    check_memory()
    finally:
        cluster.cli.succeed("config", "unset", "client-query-buffer-limit")


def test_subscriber_that_never_reads_uses_bounded_memory(
    cluster: ProxiedCluster, bystander: Callable[[], None], check_memory: Callable[[], None]
) -> None:
    message = b"m" * MEBIBYTE
    with Wire(cluster.port) as stalled, Wire(cluster.port) as reader, Wire(cluster.port) as publisher:
        for subscriber in (stalled, reader):
            subscriber.call(b"SUBSCRIBE", b"news")
        for _ in range(200):
            publisher.call(b"PUBLISH", b"news", message)
            assert len(reader.frames(1)[0].items[2].text) == len(message)
            check_memory()
        assert len(stalled.read_to_end()) < 200 * len(message)


def test_pipeline_written_before_any_reply_is_read_completes(cluster: ProxiedCluster) -> None:
    # The requests and the replies each exceed the socket buffers, so a proxy that stops reading deadlocks.
    count, values = 200_000, [b"%0100d" % number for number in range(1_000)]
    writes = b"".join(encode([b"GETSET", b"key:%d" % number, value]) for number, value in enumerate(values))
    expected = b"".join(b"$100\r\n%s\r\n" % value for value in values)
    with raw_connection(cluster.port) as client, client.makefile("rb") as replies:
        client.sendall(writes * (count // len(values)))
        assert replies.read(5 * len(values)) == b"$-1\r\n" * len(values)
        for _ in range(count // len(values) - 1):
            assert replies.read(len(expected)) == expected


@pytest.mark.parametrize(
    "size_mib", [32, pytest.param(512, marks=pytest.mark.extended("test_large_value_round_trips[32]"))]
)
def test_large_value_round_trips(
    cluster: ProxiedCluster, bystander: Callable[[], None], size_mib: int
) -> None:
    process = cluster.proxy_process()
    initial_bytes = process.memory_info().rss
    chunk = random.Random(0).randbytes(MEBIBYTE)
    header = b"$%d\r\n" % (size_mib * MEBIBYTE)
    with raw_connection(cluster.port) as client, client.makefile("rb") as replies:
        client.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n" + header)
        for _ in range(size_mib):
            client.sendall(chunk)
            bystander()
        client.sendall(b"\r\nGET k\r\nDEL k\r\n")
        assert (replies.readline(), replies.readline()) == (b"+OK\r\n", header)
        for _ in range(size_mib):
            is_intact = replies.read(len(chunk)) == chunk
            assert is_intact
            bystander()
        assert replies.read(6) == b"\r\n:1\r\n"
        wait_until(lambda: process.memory_info().rss - initial_bytes < GROWTH_BYTES_MAX, "freed buffers")


def test_declared_length_allocates_no_memory_before_data_arrives(
    cluster: ProxiedCluster, bystander: Callable[[], None], check_memory: Callable[[], None]
) -> None:
    with contextlib.ExitStack() as stack:
        for beginning in [b"*2147483647\r\n", b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\nx"] * 50:
            stack.enter_context(raw_connection(cluster.port)).sendall(beginning)
            stack.enter_context(raw_connection(cluster.memcached_port)).sendall(b"set k 0 0 2000000000\r\nx")
            bystander()
        check_memory()


def test_request_cut_off_at_any_byte_changes_nothing(
    cluster: ProxiedCluster, bystander: Callable[[], None]
) -> None:
    transaction = b"".join(map(encode, commands("MULTI", "SET k v", "EXEC")))
    requests = [(cluster.port, transaction), (cluster.port, encode([b"MSET", b"k", b"1", b"b", b"2"]))]
    for port, request in [*requests, (cluster.memcached_port, b"set k 0 0 5\r\nvalue\r\n")]:
        for length in range(len(request)):
            with raw_connection(port) as client, client.makefile("rb") as replies:
                client.sendall(request[:length])
                client.shutdown(socket.SHUT_WR)
                replies.read()
            bystander()
    with connect(cluster.port) as other:
        assert other.exists("k", "b") == 0
        # Only this client and the bystander remain.
        wait_until(lambda: other.info("proxy")["proxy_connected_clients"] == 2, "the connections to close")


def random_request(rng: random.Random, identity: bytes, resp: int) -> tuple[list[Argv], bytes]:
    """Return commands and their exact replies, which contain `identity` and a random number."""
    value = b"%s:%d:" % (identity, rng.getrandbits(32)) + b"x" * rng.choice((0, 0, 0, 1_000, 100_000))
    key, other = (b"%s:%d" % (identity, number) for number in rng.sample(range(20), 2))
    bulk, null = b"$%d\r\n%s\r\n" % (len(value), value), b"_\r\n" if resp == 3 else b"$-1\r\n"
    choices: list[tuple[list[Argv], bytes]] = [
        ([(b"ECHO", value)], bulk),
        ([(b"SET", key, value), (b"GET", key)], b"+OK\r\n" + bulk),
        (
            [(b"MSET", key, value, other, value), (b"MGET", other, b"none", key)],
            b"+OK\r\n*3\r\n" + bulk + null + bulk,
        ),
        (
            [(b"MULTI",), (b"SET", key, value), (b"GET", key), (b"EXEC",)],
            b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n" + bulk,
        ),
        ([(b"WATCH", key), (b"SET", other, value), (b"UNWATCH",), (b"GET", other)], b"+OK\r\n" * 3 + bulk),
        (
            [(b"RPUSH", key + b":list", value), (b"BLPOP", key + b":list", b"0")],
            b":1\r\n" + encode([key + b":list", value]),
        ),
        ([(b"EVAL", b"return ARGV[1]", b"1", key, value)], bulk),
        ([(b"GET",)], b"-ERR wrong number of arguments for 'get' command\r\n"),
    ]
    return rng.choice(choices)


def test_no_reply_reaches_the_wrong_client(cluster: ProxiedCluster) -> None:
    def run(seed: int) -> None:
        rng = random.Random(seed)
        for session in range(100 if RUN_ALL else 15):
            resp = rng.choice((2, 3))
            with Wire(cluster.port, resp=resp) as wire:
                wire.call(b"SELECT", b"%d" % rng.randrange(2))
                for is_last in (False, False, True):
                    identity = b"client:%d:%d" % (seed, session)
                    batch = [random_request(rng, identity, resp) for _ in range(rng.randrange(1, 20))]
                    request = b"".join(encode(argv) for sequence, _ in batch for argv in sequence)
                    if is_last:
                        # Disconnect with requests in flight. The next client reuses the file descriptor.
                        wire.send_raw(request[: rng.randrange(len(request))])
                        continue
                    wire.send_raw(request)
                    expected, received = b"".join(replies for _, replies in batch), b""
                    while len(received) < len(expected) and expected.startswith(received):
                        received += wire.frames(1)[0].raw
                    assert received == expected

    run_concurrently(*(partial(run, seed) for seed in range(24)))
