"""Client buffers do not count towards `maxmemory`: reading from a full cache evicts nothing."""

import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import redis
from differential.wire import Wire, encode
from packages.memcached_server import MemcachedCluster
from support.waiting import wait_until

MIB = 1 << 20
LIMIT_BYTES = 32 * MIB
FIELDS = 2_000
LARGE_BYTES = 6 * MIB
KEY = b"session:%032d"


class Cache:
    """The primary of a memcached port, which has a replica, with clients of both protocols."""

    def __init__(self, cluster):
        self.memcached_port = cluster.port
        self.redis = cluster.wait_for_replica()
        self.port = self.redis.get_connection_kwargs()["port"]

    def evicted(self):
        return self.redis.info("stats")["evicted_keys"]

    def memory(self, field):
        return self.redis.info("memory")[field]

    def connect(self, port):
        """Return a socket with a small receive buffer, so that unread replies accumulate in the node."""
        connection = socket.socket()
        connection.settimeout(60)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        connection.connect(("127.0.0.1", port))
        return connection


@pytest.fixture(scope="module")
def cluster() -> Iterator[MemcachedCluster]:
    with MemcachedCluster() as started:
        yield started


@pytest.fixture
def cache(cluster):
    """A full cache of small keys, with a large hash and a large string that are protected from eviction."""
    cache = Cache(cluster)
    client = cache.redis
    client.flushall()
    client.config_set(
        *("maxmemory", LIMIT_BYTES, "maxmemory-policy", "allkeys-lru"),
        # Eviction is not spread over time, so it is complete when a write's reply arrives.
        *("maxmemory-eviction-tenacity", 100),
        *("eviction-protect", "big:*", "client-stall-timeout", 30),
    )
    # Incompressible, so that a snapshot is as large as the data.
    values = random.Random(0)
    client.hset("big:hash", mapping={f"field:{index}": values.randbytes(3_000) for index in range(FIELDS)})
    client.set("big:string", values.randbytes(LARGE_BYTES))
    before, count = cache.evicted(), 0
    while cache.evicted() == before:
        client.mset({KEY % index: b"v" * 100 for index in range(count, count + 2_000)})
        count += 2_000
    yield cache
    client.close()


LARGE_READS: dict[str, list[tuple[bytes, ...]]] = {
    "a large collection": [(b"HGETALL", b"big:hash")] * 3,
    "a large string": [(b"GET", b"big:string"), (b"GETRANGE", b"big:string", b"1", b"-1")] * 3,
    "all keys": [(b"KEYS", b"*")],
    "a serialised value": [(b"DUMP", b"big:hash")],
    "a long request": [(b"MGET", *(KEY % index for index in range(50_000)))],
    "a large argument": [(b"GET", b"k" * 8 * MIB), (b"ECHO", b"e" * 8 * MIB)],
    "many large arguments": [(b"MGET", *(b"%070000d" % index for index in range(100)))],
    "a long pipeline": [(b"GET", KEY % index) for index in range(20_000)],
    "a transaction": [(b"MULTI",), *((b"GET", KEY % index) for index in range(20_000)), (b"EXEC",)],
    "a script": [(b"EVAL_RO", b"return redis.call('HGETALL', KEYS[1])", b"1", b"big:hash")],
    "a script's garbage": [(b"EVAL_RO", b"local t = {} for i = 1, 150000 do t[i] = 'x' .. i end", b"0")],
}


@pytest.mark.extended
def test_large_reads_cause_no_evictions(cache):
    before = cache.evicted(), cache.redis.dbsize()
    for name, commands in LARGE_READS.items():
        with Wire(cache.port) as wire:
            replies = wire.exchange(commands)
        assert not any(reply.is_error for reply in replies), name
        assert (cache.evicted(), cache.redis.dbsize()) == before, name


@pytest.mark.extended
@pytest.mark.parametrize("capabilities", [b"", b" capa eof"], ids=["buffered", "streamed"])
def test_sending_a_snapshot_causes_no_evictions(cache, capabilities):
    before = cache.evicted()
    with cache.connect(cache.port) as connection:
        connection.sendall(b"REPLCONF rdb-only 1%s\r\n" % capabilities)
        assert connection.recv(5) == b"+OK\r\n"
        connection.sendall(b"PSYNC ? -1\r\n")
        wait_until(lambda: cache.memory("mem_clients_normal") > 2 * MIB, "buffering of the snapshot")
        assert cache.evicted() == before
        received_bytes = sum(map(len, iter(lambda: connection.recv(MIB), b"")))
    assert received_bytes > 4 * MIB
    assert cache.evicted() == before


@pytest.mark.gate_cases("allkeys-lru")
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_value_larger_than_half_of_maxmemory_can_be_restored(cache, policy):
    client = cache.redis
    client.flushall()
    client.config_set("maxmemory-policy", policy)
    values = random.Random(1)
    for _ in range(170):
        client.rpush("list", *(values.randbytes(1_000) for _ in range(100)))
    payload = client.dump("list")
    assert len(payload) > LIMIT_BYTES / 2
    if policy == "noeviction":
        with pytest.raises(redis.ResponseError, match="BUSYKEY"):
            client.restore("list", 0, payload)
    client.flushall()
    client.execute_command("WAIT", 1, 0)
    assert client.restore("list", 0, payload)
    assert client.llen("list") == 17_000


@pytest.mark.extended
def test_memory_of_flushed_keys_is_available_before_it_is_freed(cache):
    client, values = cache.redis, random.Random(1)
    client.flushall()
    for _ in range(170):
        client.rpush("list", *(values.randbytes(1_000) for _ in range(100)))
    payload = client.dump("list")
    # Timer ticks free the keys and trim the replication log. They are now too rare to precede the RESTORE.
    hz = client.config_get("hz")["hz"]
    client.config_set("hz", 1)
    try:
        for _ in range(10):
            client.flushall()
            client.execute_command("WAIT", 1, 0)
            assert client.restore("list", 0, payload)
    finally:
        client.config_set("hz", hz)


@pytest.mark.extended("test_unread_replies_do_not_cause_evictions")
def test_client_connections_cause_no_evictions(cache):
    before = cache.evicted()
    with ExitStack() as stack:
        for _ in range(300):
            assert stack.enter_context(Wire(cache.port)).call(b"PING").text == b"PONG"
        assert cache.evicted() == before


def test_unread_replies_do_not_cause_evictions(cache):
    with cache.connect(cache.port) as hashes, cache.connect(cache.port) as strings:
        hashes.sendall(b"MULTI\r\n" + b"HGETALL big:hash\r\n" * 4 + b"EXEC\r\n")
        strings.sendall(b"MGET big:string big:string big:string\r\n")
        wait_until(
            lambda: cache.memory("mem_clients_normal") > LIMIT_BYTES, "buffering of the unread replies"
        )
        before = cache.evicted()
        cache.redis.mset({b"new:%d" % index: b"v" * 100 for index in range(100)})
        assert cache.evicted() - before < 3_000
        # Only the unread reply keeps the old value alive after this.
        cache.redis.delete("big:string")
        before = cache.evicted()
        cache.redis.set("big:string", b"t" * (LARGE_BYTES - MIB))
        assert cache.evicted() - before < 1_000


@pytest.mark.gate_cases("unread replies")
@pytest.mark.parametrize(
    "held",
    [
        b"MULTI\r\n" + b"HGETALL big:hash\r\n" * 4 + b"EXEC\r\n",
        encode((b"MULTI",)) + encode((b"ECHO", b"e" * 10 * MIB)),
    ],
    ids=["unread replies", "open transaction"],
)
def test_stalled_clients_with_large_buffers_are_disconnected(cache, held):
    # CONFIG SET enforces the limit, so it evicts keys for the statistics that earlier reads have allocated.
    cache.redis.config_set("client-stall-timeout", 1)
    before = cache.evicted(), cache.redis.info("stats")["evicted_clients"]
    with cache.connect(cache.port) as large, cache.connect(cache.port) as small:
        request = encode((b"ECHO", b"patient"))
        small.sendall(request[:-5])
        large.sendall(held)
        wait_until(lambda: cache.redis.info("stats")["evicted_clients"] > before[1], "the disconnection")
        small.sendall(request[-5:])
        assert small.recv(100) == b"$7\r\npatient\r\n"
    assert (cache.evicted(), cache.redis.info("stats")["evicted_clients"]) == (before[0], before[1] + 1)


@pytest.mark.gate_cases("metadump-END\\r\\n")
@pytest.mark.parametrize(("listing", "end"), [(b"metadump", b"END\r\n"), (b"mgdump", b"EN\r\n")])
def test_memcached_key_listing_is_complete_and_streamed(cache, listing, end):
    before, strings = cache.evicted(), cache.redis.dbsize() - 1
    cache.redis.config_resetstat()
    with cache.connect(cache.memcached_port) as connection, connection.makefile("rb") as lines:
        connection.sendall(b"lru_crawler %s all\r\nmn\r\n" % listing)
        connection.shutdown(socket.SHUT_WR)
        keys = []
        for line in iter(lines.readline, end):
            assert line, "the connection was closed"
            keys.append(line.split()[listing == b"mgdump"])
            if len(keys) % 10_000 == 1:
                assert cache.memory("mem_clients_normal") < 3 * MIB
        assert lines.read() == b"MN\r\n"
    assert before > 0
    assert (len(keys), len(set(keys)), cache.evicted()) == (strings, strings, 0)


@pytest.mark.extended
def test_backlog_shrinks_to_fit_a_small_maxmemory(cache):
    cache.redis.flushall()
    with cache.connect(cache.memcached_port) as connection, connection.makefile("rb") as lines:
        connection.sendall(b"cache_memlimit 8\r\n")
        assert lines.readline() == b"OK\r\n"
        for index in range(2_000):
            connection.sendall(b"set key:%d 0 0 10000\r\n%s\r\n" % (index, b"v" * 10_000))
            assert lines.readline() == b"STORED\r\n"
    assert cache.redis.info("replication")["repl_backlog_size"] == 2 * MIB
    assert cache.redis.dbsize() > 300
    with redis.Redis(port=cache.redis.info("replication")["slave0"]["port"]) as replica:
        wait_until(
            lambda: replica.info("memory")["maxmemory"] == 8 * MIB, "the maxmemory update on the replica"
        )
