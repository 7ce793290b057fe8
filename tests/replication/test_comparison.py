"""The comparison of replicas finds every kind of difference, and reports no other."""

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis
from replication.servers import Peer, fill, run, start

from pycluster.chaos.replicas.comparison import NotComparedError, ReplicaDiffersError, compare_shard
from pycluster.chaos.replicas.expiring_writes import KEY_WRITES, WRITES, ExpiringWrites
from pycluster.client import Cluster
from pycluster.supervisor.monitoring.connections.probe import Target

Pair = tuple[Peer, Peer]

FUTURE_MS = 4_000_000_000_000
GROUP = "XADD k 1-1 f v; XADD k 2-1 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c COUNT 1 STREAMS k >"
DIFFERENCES = {
    "missing key": ("SET k v", "DEL k"),
    "extra key": ("SET k v", "SET other v"),
    "database": ("SELECT 9; SET k v", "SWAPDB 9 3"),
    "long string": ("SETRANGE k 99999 a", "SETRANGE k 99999 b"),
    "expiry time": (f"SET k v PXAT {FUTURE_MS}", f"PEXPIREAT k {FUTURE_MS + 1}"),
    "field TTL": (f"HSETEX k PXAT {FUTURE_MS} FIELDS 1 f v", f"HPEXPIREAT k {FUTURE_MS + 1} FIELDS 1 f"),
    "field": ("HSET k f -1", "HSET k f -2"),
    "list order": ("RPUSH k a b", "LMOVE k k LEFT RIGHT"),
    "member": ("SADD k 1 2", "SREM k 2; SADD k 3"),
    "score": ("ZADD k 1 m", "ZINCRBY k 1e-15 m"),
    "stream entry": ("XADD k 1-1 f v", "DEL k; XADD k 1-1 f w"),
    "group position": (GROUP, "XGROUP SETID k g 2-1 ENTRIESREAD 1"),
    "pending entry": (GROUP, "XACK k g 1-1"),
    "consumer": (GROUP, "XGROUP CREATECONSUMER k g d"),
    "stream settings": (GROUP, "XCFGSET k IDMP-MAXSIZE 7"),
    "JSON": ("JSON.SET k $ [1]", "JSON.SET k $ [2]"),
    "filter": ("BF.ADD k a", "DEL k; BF.ADD k b"),
}
"""The commands for the primary, and those that then make the replica differ."""


@pytest.fixture(scope="module")
def shared_pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """A primary and a writable replica that uses other encodings."""
    limits = ("hash_max_listpack", "set_max_listpack", "set_max_intset", "zset_max_listpack")
    options = {f"{name}_entries": "0" for name in limits} | {"list_max_listpack_size": "2"}
    with ExitStack() as stack:
        peers = []
        for each in ({}, options | {"replica_read_only": "no"}):
            peers.append(peer := start("ours", tmp_path_factory.mktemp("node"), **each))
            stack.callback(peer.process.stop)
            stack.callback(peer.client.close)
        primary, replica = peers
        replica.replicate_from(primary.port)
        yield primary, replica


@pytest.fixture
def pair(shared_pair: Pair) -> Pair:
    shared_pair[0].client.flushall()
    return shared_pair


def compare(*peers: Peer, timeout_s: float = 60) -> int:
    return compare_shard(lambda: [Target("127.0.0.1", each.port) for each in peers], timeout_s)


def run_all(peer: Peer, commands: str) -> None:
    with redis.Redis(port=peer.port, single_connection_client=True) as client:
        for command in commands.split(";"):
            run(client, *command.split())


@pytest.mark.parametrize(("setup", "change"), DIFFERENCES.values(), ids=DIFFERENCES)
def test_difference_at_the_same_offset_is_reported(pair: Pair, setup: str, change: str) -> None:
    run_all(pair[0], setup)
    assert compare(*pair) == 1
    run_all(pair[1], change)
    with pytest.raises(ReplicaDiffersError, match=r"key b'(k|other)' of database"):
        compare(*pair)


def test_encodings_and_hash_order_are_no_difference(pair: Pair) -> None:
    fill(pair[0])
    numbers = [sign * 2**bits for bits in (0, 7, 12, 15, 23, 31, 62) for sign in (1, -1)]
    pair[0].client.sadd("numbers", *numbers)
    pair[0].client.sadd("mixed", "text", *numbers)
    pair[0].client.rpush("sizes", *("x" * size for size in (63, 64, 125, 126, 4_095, 4_096, 20_000)))
    assert compare(*pair) > 1_800


@pytest.mark.extended
def test_concurrent_writes_and_expiries_are_no_difference(pair: Pair) -> None:
    with Cluster("127.0.0.1", pair[0].port, decode_responses=True) as client, ThreadPoolExecutor() as pool:
        writes = ExpiringWrites(client, "", random.Random(1))
        writes.create_indexes()

        def write() -> None:
            for _ in range(500):
                writes.write_batch()

        writer = pool.submit(write)
        while not writer.done():
            compare(*pair)
        writer.result()
    assert compare(*pair) > 0
    assert set(KEY_WRITES).union(*WRITES.values()) - writes.succeeded == set()


def test_node_that_is_not_a_replica_does_not_pass(pair: Pair) -> None:
    with pytest.raises(NotComparedError, match="does not replicate from"):
        compare(*reversed(pair), timeout_s=0)
