"""Slot migration between the shards of a running cluster, under client load."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Protocol

import pytest
import redis
from support.cluster_state import complete_report, wait_in_sync
from support.slot_transfers import SlotTransfer, transfer_between
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.cluster.slots import SlotRange
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.testing.local_cluster import LocalCluster

KEYS = 10_000
MIGRATED_SLOTS = SlotRange(0, 5_000)


class CounterClient(Protocol):
    """The interface shared by our client and redis-py's."""

    def incr(self, name: str) -> Any:
        """Increment a key."""


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    """Two primaries with one replica each."""
    with LocalCluster(nodes=4, replicas=1, settings={"enable-debug-command": "yes"}) as running:
        wait_in_sync(running.directory)
        yield running


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[Cluster[str]]:
    """A client seeded with all nodes, with a timeout long enough for any of these tests."""
    with Cluster(*cluster.address, seeds=cluster.addresses, decode_responses=True, timeout_s=20) as client:
        yield client


def ports(cluster: LocalCluster) -> tuple[int, int]:
    """Return the ports of the two primaries, starting with the one that owns the lowest slots."""
    primaries = [node for node in complete_report(cluster.directory).nodes if node.role == "primary"]
    first, second = sorted(primaries, key=lambda node: node.port)
    return first.port, second.port


def fill(client: Cluster[str]) -> None:
    """Write keys of several types, some with an expiry."""
    with client.pipeline() as pipeline:
        for number in range(KEYS):
            pipeline.set(f"key:{number}", f"value {number}" * 10, ex=3_600 if number % 3 else None)
        pipeline.execute()
        for number in range(500):
            pipeline.hset(f"hash:{number}", mapping={f"field {each}": number for each in range(50)})
            pipeline.zadd(f"scores:{number}", {f"member {each}": each for each in range(200)})
        pipeline.execute()


def contents(client: Cluster[str]) -> list[object]:
    """Read back everything that `fill` wrote."""
    with client.pipeline() as pipeline:
        for number in range(KEYS):
            pipeline.get(f"key:{number}")
        found = list(pipeline.execute())
        for number in range(500):
            pipeline.hgetall(f"hash:{number}")
            pipeline.zrange(f"scores:{number}", 0, -1, withscores=True)
        return found + list(pipeline.execute())


@contextmanager
def load(*clients: CounterClient) -> Iterator[Callable[[], dict[str, int]]]:
    """Have each client increment its own keys in a background thread.

    Yields a function that stops the clients and returns the expected value of each key, or raises the first
    error that a client saw.
    """
    counts: dict[str, int] = {}
    errors: list[BaseException] = []
    stopping = threading.Event()

    def count(client_index: int, client: CounterClient) -> None:
        number = 0
        try:
            while not stopping.is_set():
                name = f"count:{client_index}:{number % 500}"
                client.incr(name)
                counts[name] = counts.get(name, 0) + 1
                number += 1
        except BaseException as exc:
            errors.append(exc)

    threads = [threading.Thread(target=count, args=each) for each in enumerate(clients)]
    for thread in threads:
        thread.start()

    def stop() -> dict[str, int]:
        stopping.set()
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]
        return counts

    try:
        yield stop
    finally:
        stopping.set()
        for thread in threads:
            thread.join()


def digests(cluster: LocalCluster) -> list[set[str]]:
    """Return the set of `DEBUG DIGEST` values of each shard. Nodes with equal data share one digest."""
    found: dict[tuple[str, ...], set[str]] = {}
    for node in cluster.status().nodes:
        with redis.Redis(node.host, node.port, decode_responses=True) as connection:
            shard = connection.execute_command("CLUSTER", "MYSHARDID")
            found.setdefault(shard, set()).add(connection.execute_command("DEBUG", "DIGEST"))
    return list(found.values())


def are_replicas_converged(cluster: LocalCluster) -> bool:
    """Return whether all replicas have the same data as their primaries."""
    return all(len(each) == 1 for each in digests(cluster))


def key_count(cluster: LocalCluster, port: int) -> int:
    """Return the node's DBSIZE."""
    with redis.Redis("127.0.0.1", port) as connection:
        return int(connection.dbsize())


def test_slots_migrate_back_and_forth_without_errors_or_lost_writes(
    cluster: LocalCluster, client: Cluster[str]
) -> None:
    fill(client)
    expected = contents(client)
    first, second = ports(cluster)
    with (
        Cluster(*cluster.address, decode_responses=True) as ours,
        redis.RedisCluster(*cluster.address, decode_responses=True) as theirs,
        load(ours, theirs) as stop,
    ):
        for source, target in ((first, second), (second, first)):
            with SlotTransfer(
                cluster.directory, (transfer_between(client, source, target, MIGRATED_SLOTS),)
            ) as transfer:
                transfer.wait()
            count_keys = partial(client.execute, "CLUSTER", "COUNTKEYSINSLOT", 0, node=("127.0.0.1", source))
            wait_until(lambda count_keys=count_keys: count_keys() == 0, "the source's new view")  # type: ignore[misc]
        counts = stop()
    assert contents(client) == expected
    assert {name: int(client.get(name) or 0) for name in counts} == counts
    wait_until(lambda: are_replicas_converged(cluster), "replica convergence")
    assert key_count(cluster, first) + key_count(cluster, second) == KEYS + 1_000 + len(counts)


EACH_TYPE = (
    "SET {b}string text PXAT 4000000000001",
    "SET {b}number 17",
    "PFADD {b}distinct " + " ".join(map(str, range(60))),
    "RPUSH {b}list a 1 b",
    "SADD {b}set a 1 b",
    "SADD {b}integers 3 1 2",
    "ZADD {b}sorted 1.5 a -inf b",
    "GEOADD {b}places 13.361389 38.115556 Palermo",
    "HSET {b}hash f 1 g 2",
    "HSET {b}expiring f 1",
    "HPEXPIREAT {b}expiring 4000000000002 FIELDS 1 f",
    "PEXPIREAT {b}expiring 4000000000003",
)
STREAM = (
    *(f"XADD {{b}}stream {number}-1 field {number}" for number in range(1, 7)),
    "XGROUP CREATE {b}stream readers 0",
    "XREADGROUP GROUP readers first COUNT 4 STREAMS {b}stream >",
    "XREADGROUP GROUP readers first STREAMS {b}stream 3-1",
    "XCLAIM {b}stream readers second 0 2-1 4-1 RETRYCOUNT 9 TIME 1000",
    "XGROUP CREATECONSUMER {b}stream readers idle",
    "XACK {b}stream readers 3-1",
    "XTRIM {b}stream MAXLEN 5",
    "XDEL {b}stream 4-1",
    "XNACK {b}stream readers FAIL IDS 2 4-1 1-1",
    "XADD {b}stream IDMP producer 1 * field 7",
)

LONG_STREAM = (
    "XGROUP CREATE {b}long readers 0",
    "XGROUP CREATE {b}long others 700-1",
    "XREADGROUP GROUP readers first COUNT 1200 STREAMS {b}long >",
    "XREADGROUP GROUP others second COUNT 10 STREAMS {b}long >",
    "XTRIM {b}long MINID 600-1",
    "XDEL {b}long 650-1 702-1 1100-1 1500-1",
)
"""This stream is migrated in several chunks, as are its pending entries that were deleted."""


def test_migration_preserves_keys_of_every_type(cluster: LocalCluster, client: Cluster[str]) -> None:
    first, second = ports(cluster)
    for port in (first, second):
        for setting in ("maxmemory-policy allkeys-lfu", "lfu-decay-time 0"):
            client.execute("CONFIG", "SET", *setting.split(), node=("127.0.0.1", port))
    with Cluster(*cluster.address) as reader:
        with reader.pipeline() as pipeline:
            for number in range(1, 1_501):
                pipeline.xadd("{b}long", {"field": number}, id=f"{number}-1")
            pipeline.execute()
        for line in EACH_TYPE + STREAM + LONG_STREAM:
            reader.execute(*line.split())
        # The LFU counter is saturated, so the test's own accesses cannot change it.
        payload = reader.execute("DUMP", "{b}string")
        reader.execute("RESTORE", "{b}popular", "0", payload, "FREQ", "255")
        keys = {line.split()[1] for line in EACH_TYPE}

        def details() -> list[object]:
            """Return everything that clients can observe about the keys, except values that change over
            time.
            """
            return [
                *(
                    (key, reader.execute(*command, key))
                    for key in sorted(keys)
                    for command in (("DUMP",), ("PEXPIRETIME",), ("OBJECT", "ENCODING"))
                ),
                reader.execute("HPEXPIRETIME", "{b}expiring", "FIELDS", "1", "f"),
                reader.execute("OBJECT", "FREQ", "{b}popular"),
                reader.execute("XINFO", "STREAM", "{b}stream", "FULL"),
                reader.execute("XINFO", "STREAM", "{b}long", "FULL", "COUNT", "0"),
                reader.execute("XPENDING", "{b}stream", "readers"),
            ]

        before = details()
        with SlotTransfer(
            cluster.directory, (transfer_between(client, first, second, MIGRATED_SLOTS),)
        ) as transfer:
            transfer.wait()
        wait_until(lambda: key_count(cluster, second) == len(keys) + 3, "the target's new view")
        assert details() == before


@pytest.mark.extended
@pytest.mark.parametrize("end", ["source", "target"])
def test_migration_loses_nothing_when_source_or_target_is_killed(
    cluster: LocalCluster, client: Cluster[str], end: str
) -> None:
    fill(client)
    expected = contents(client)
    first, second = ports(cluster)
    for port in (first, second):
        client.execute("WAIT", 1, 10_000, node=("127.0.0.1", port))
    victim = next(
        node for node in cluster.status().nodes if node.port == (first if end == "source" else second)
    )
    assert victim.pid is not None
    with SlotTransfer(
        cluster.directory, (transfer_between(client, first, second, MIGRATED_SLOTS),)
    ) as transfer:
        transfer.wait_started()
        os.kill(victim.pid, signal.SIGKILL)
        transfer.wait()
    assert contents(client) == expected
    owner = next(each for each in client.execute("CLUSTER", "SLOTS") if each[0] <= 100 <= each[1])
    assert owner[2][1] != first
    cluster.wait_serving()
    wait_until(lambda: are_replicas_converged(cluster), "replica convergence")


@pytest.mark.extended(
    "test_interrupted_move_slots_is_consistent_and_resumable and "
    "test_cancelled_migration_leaves_no_import_state"
)
def test_cancelled_migration_leaves_slots_intact(cluster: LocalCluster, client: Cluster[str]) -> None:
    fill(client)
    expected = contents(client)
    first, second = ports(cluster)
    before = key_count(cluster, second)
    with SlotTransfer(
        cluster.directory, (transfer_between(client, first, second, MIGRATED_SLOTS),)
    ) as transfer:
        transfer.wait_started()
    assert contents(client) == expected
    # The migration may have completed just before the cancellation, in which case all keys moved.
    wait_until(lambda: are_replicas_converged(cluster), "replica convergence")
    owner = next(each for each in client.execute("CLUSTER", "SLOTS") if each[0] <= 100 <= each[1])
    assert (owner[2][1] == second) == (key_count(cluster, second) > before)


def test_migration_to_a_target_without_enough_memory_fails_and_rolls_back() -> None:
    settings = {"maxmemory-policy": "noeviction"}
    with (
        LocalCluster(nodes=2, replicas=0, maxmemory="24mb", settings=settings) as cluster,
        Cluster(*cluster.address, decode_responses=True) as client,
    ):
        with client.pipeline() as pipeline:
            for number in range(2_000):
                pipeline.set(f"key:{number}", "x" * 10_000)
            pipeline.execute()
        first, second = ports(cluster)
        before = key_count(cluster, first), key_count(cluster, second)
        all_source_slots = SlotRange(0, 8_191)
        with (
            SlotTransfer(
                cluster.directory, (transfer_between(client, first, second, all_source_slots),)
            ) as transfer,
            pytest.raises(AssertionError, match="OOM command not allowed"),
        ):
            transfer.wait()
        assert (key_count(cluster, first), key_count(cluster, second)) == before
        # The keys that already arrived are hidden and freed incrementally.
        with redis.Redis(port=second) as target:
            wait_until(
                lambda: target.info("memory")["used_memory"] < 23 << 20, "freeing the partly migrated keys"
            )
        assert client.set("another", "value")


@pytest.mark.extended("test_migration_continues_with_the_next_coordinator")
def test_migration_can_be_retried_after_a_bus_crash(cluster: LocalCluster, client: Cluster[str]) -> None:
    fill(client)
    expected = contents(client)
    first, second = ports(cluster)
    bus = adoption.running_bus(ClusterDirectory(cluster.directory))
    assert bus is not None
    transfer = transfer_between(client, first, second, MIGRATED_SLOTS)
    with SlotTransfer(cluster.directory, (transfer,)) as interrupted:
        interrupted.wait_started()
        bus.send_signal(signal.SIGKILL)

    def has_moved() -> bool:
        with SlotTransfer(cluster.directory, (transfer,)) as retry:
            retry.wait()
        return True

    wait_until(has_moved, "the migration by the new bus")
    assert contents(client) == expected
    wait_until(lambda: are_replicas_converged(cluster), "replica convergence")
