"""Client-side caching at a cache port covers all shards."""

from collections.abc import Iterator

import pytest
from differential.server import Server
from differential.wire import Wire
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from proxy.redis_port import call, client_fields, read_until, send
from redis.cache import CacheConfig
from support.processes import suspended
from support.waiting import wait_until

from pycluster.client import key_slot

INVALIDATE_ALL = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
OK = b"+OK\r\n"


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, workers=2) as running:
        yield running


@pytest.fixture(scope="module")
def port(cluster: ProxiedCluster) -> int:
    return cluster.open_port("--cache-port")


@pytest.fixture
def keys(cluster: ProxiedCluster) -> list[str]:
    cluster.flush()
    return cluster.key_per_shard("k")


@pytest.fixture
def writer(port: int) -> Iterator[Wire]:
    with Wire(port) as wire:
        yield wire


@pytest.fixture
def reader(port: int) -> Iterator[Wire]:
    with Wire(port, resp=3) as wire:
        yield wire


def key_array(key: str) -> bytes:
    return b"*1\r\n$%d\r\n%s\r\n" % (len(key), key.encode())


def invalidation(key: str) -> bytes:
    return b">2\r\n$10\r\ninvalidate\r\n" + key_array(key)


def test_options_and_errors_match_valkey(port: int, valkey: Server) -> None:
    options = [
        *(
            "on PREFIX a",
            "on BCAST OPTIN",
            "maybe",
            "on X",
            "on REDIRECT 99999",
            "on REDIRECT x",
            "on REDIRECT",
        ),
        *("on OPTIN NOLOOP", "on OPTOUT", "on BCAST", "off", "on OPTOUT", "off", "on BCAST PREFIX b"),
        *("on BCAST PREFIX ba", "on BCAST PREFIX redirect PREFIX a", "off", "on BCAST"),
    ]
    queries = ["CLIENT CACHING yes", "CLIENT CACHING no", "CLIENT TRACKINGINFO", "GET k", "CLIENT GETREDIR"]
    lines = [line for each in options for line in (f"CLIENT TRACKING {each}", *queries)]
    sequence = commands(*lines, "RESET", "CLIENT TRACKINGINFO")
    with Wire(port, resp=3) as ours, valkey.connect(resp=3) as theirs:
        for argv in sequence:
            assert ours.call(*argv).raw == theirs.call(*argv).raw, argv


@pytest.mark.parametrize("mode", ["", "BCAST", "BCAST PREFIX k", "OPTOUT"])
def test_change_on_any_shard_is_invalidated(reader: Wire, writer: Wire, keys: list[str], mode: str) -> None:
    assert call(reader, f"CLIENT TRACKING on {mode}") == OK
    if "BCAST" not in mode:
        call(reader, f"MGET {' '.join(keys)}")
    for key in keys:
        assert call(writer, f"SET {key} 1") == OK
        assert read_until(reader, invalidation(key)) == []


def test_caching_applies_to_the_next_command_or_transaction(
    reader: Wire, writer: Wire, keys: list[str]
) -> None:
    first, second = keys
    lines = [
        "CLIENT TRACKING on OPTIN",
        "CLIENT CACHING yes",
        "MULTI",
        f"PTTL {first}",
        f"GET {second}",
        "EXEC",
    ]
    lines += [
        f"GET {{{first}}}plain",
        "CLIENT CACHING yes",
        f"MGET {{{first}}}m {{{second}}}m",
        f"GET {{{second}}}plain",
    ]
    assert not any(reply.is_error for reply in reader.exchange(commands(*lines)))
    for key in keys:
        for name in (f"{{{key}}}plain", key, f"{{{key}}}m"):
            assert call(writer, f"SET {name} 1") == OK
        assert read_until(reader, invalidation(f"{{{key}}}m")) == [invalidation(key)]


def test_noloop_omits_the_clients_own_writes(reader: Wire, writer: Wire, keys: list[str]) -> None:
    assert call(reader, "CLIENT TRACKING on BCAST NOLOOP") == OK
    for key in keys:
        assert call(reader, f"SET {key} 1") == call(writer, f"SET {{{key}}}other 1") == OK
        assert read_until(reader, invalidation(f"{{{key}}}other")) == []
        assert not reader.pushes


@pytest.mark.parametrize("is_pipelined", [True, False])
@pytest.mark.parametrize("mode", ["", "NOLOOP", "NOLOOP BCAST", "REDIRECT"])
def test_eviction_caused_by_the_recipients_own_write_is_invalidated(
    cluster: ProxiedCluster, keys: list[str], mode: str, is_pipelined: bool
) -> None:
    key = keys[0]
    port = cluster.primary_of(key).port
    with Wire(port, resp=3) as reader, Wire(port) as writer, connect(port) as node:
        assert call(writer, f"SET {key} 1 EX 1000") == OK
        tracker = reader
        if mode == "REDIRECT":
            tracker, mode = writer, f"REDIRECT {client_fields(reader)['id']}"
        assert call(tracker, f"CLIENT TRACKING on {mode}") == OK
        assert call(tracker, f"GET {key}") == b"$1\r\n1\r\n"
        writes = [(b"SET", b"{%s}%d" % (key.encode(), n), bytes(10_000)) for n in range(300)]
        # Only these writes can evict the key. Without a pipeline, the eviction runs between two commands.
        evicted = node.info("stats")["evicted_keys"]
        node.config_set("maxmemory-policy", "volatile-lru", "maxmemory", node.info()["used_memory"] + 500_000)
        try:
            for pipeline in [writes] if is_pipelined else [[write] for write in writes]:
                reader.exchange(pipeline)
            assert node.info("stats")["evicted_keys"] > evicted
        finally:
            node.config_set("maxmemory", 0)
        call(reader, "PING")
        assert [push.raw for push in reader.pushes] == [invalidation(key)]


def test_resp2_client_redirects_to_a_subscriber(port: int, writer: Wire, keys: list[str]) -> None:
    with Wire(port) as target, Wire(port) as reader:
        assert call(reader, f"CLIENT TRACKING on REDIRECT {client_fields(target)['id']}") == OK
        target.call(b"SUBSCRIBE", b"__redis__:invalidate")
        for key in keys:
            assert (call(reader, f"GET {key}"), call(writer, f"SET {key} 1")) == (b"$-1\r\n", OK)
            message = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n" + key_array(key)
            assert read_until(target, message) == []


def test_invalidation_follows_the_stale_reply_that_waits_for_another_shard(
    cluster: ProxiedCluster, reader: Wire, keys: list[str]
) -> None:
    slow, fast = keys
    slow_pid = cluster.primary_of(slow).pid
    assert call(reader, "CLIENT TRACKING on") == OK
    with connect(cluster.primary_of(fast).port) as node, suspended(slow_pid):
        node.config_resetstat()
        send(reader, f"GET {slow}", f"GET {fast}")
        wait_until(lambda: "cmdstat_get" in node.info("commandstats"), "the read")
        node.set(fast, "new")
    assert read_until(reader, invalidation(fast)) == [b"_\r\n"] * 2


def test_changing_the_database_invalidates_all_keys(reader: Wire, keys: list[str]) -> None:
    send(reader, "CLIENT TRACKING on", f"GET {keys[0]}", "SELECT 1")
    assert read_until(reader, INVALIDATE_ALL) == [OK, b"_\r\n", OK]


def test_redis_py_caches_until_a_change(port: int, keys: list[str]) -> None:
    with connect(port, protocol=3, cache_config=CacheConfig()) as client, connect(port) as other:
        other.mset(dict.fromkeys(keys, "old"))
        assert [client.get(key) for key in keys] == [b"old"] * 2
        assert client.get_cache().size == 2
        other.mset(dict.fromkeys(keys, "new"))
        wait_until(lambda: [client.get(key) for key in keys] == [b"new"] * 2, "the new values")


@pytest.mark.parametrize("fault", ["failover", "migration"])
def test_fault_invalidates_all_keys_and_tracking_continues(
    cluster: ProxiedCluster, port: int, reader: Wire, writer: Wire, keys: list[str], fault: str
) -> None:
    key = keys[0]
    with Wire(port, resp=3) as broadcast:
        assert call(reader, "CLIENT TRACKING on") == call(broadcast, "CLIENT TRACKING on BCAST") == OK
        call(reader, f"GET {key}")
        if fault == "failover":
            cluster.kill(cluster.primary_of(key))
        else:
            cluster.move_slots(str(key_slot(key.encode())), cluster.other_primary(key))
        for wire in (reader, broadcast):
            assert read_until(wire, INVALIDATE_ALL) == []
            assert call(wire, f"GET {key}") == b"_\r\n"
        assert call(writer, f"SET {key} 1") == OK
        for wire in (reader, broadcast):
            assert set(read_until(wire, invalidation(key))) <= {INVALIDATE_ALL}
