"""Scans return every element that exists throughout, or fail, whatever happens between two pages."""

import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest
import redis
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from support.processes import kill_process, suspended
from support.waiting import wait_until

from pycluster.cli.shell.session import Session
from pycluster.client import (
    Cluster,
    ClusterError,
    DeadlineExceededError,
    PipelineError,
    TryAgainError,
    key_slot,
)

CURSOR_LIMIT = 2**53
SPREAD = {b"key:%d" % number for number in range(2_000)}
TAGGED = {b"{b}%d" % number for number in range(3_000)}
"""These keys share a slot, which is large enough to be paged."""
SLOT = key_slot(b"b")
MEMBERS = {b"member:%d" % number for number in range(3_000)}
COLLECTIONS = {"HSCAN": "{b}hash", "SSCAN": "{b}set", "ZSCAN": "{b}zset"}
KEYS = SPREAD | TAGGED | {name.encode() for name in COLLECTIONS.values()}


class Scan:
    """One iteration, whose pages may be requested from different servers."""

    def __init__(self, command: str, key: str | None = None, count: int = 100) -> None:
        self._head = (command,) if key is None else (command, key)
        self._count = count
        self._stride = 2 if command in ("HSCAN", "ZSCAN") else 1
        self._cursor = b"0"
        self.found: set[bytes] = set()
        self.is_done = False

    def page(self, client: Any) -> None:
        client.response_callbacks.pop(self._head[0], None)
        self._cursor, items = client.execute_command(*self._head, self._cursor, "COUNT", self._count)
        assert int(self._cursor) < CURSOR_LIMIT
        self.found.update(items[:: self._stride])
        self.is_done = self._cursor == b"0"

    def until(self, client: Any, condition: Callable[[set[bytes]], object]) -> None:
        while not condition(self.found):
            self.page(client)
        assert not self.is_done

    def finish(self, *clients: Any) -> set[bytes]:
        """Request the remaining pages from each of `clients` in turn."""
        for turn in range(1_000):
            self.page(clients[turn % len(clients)])
            if self.is_done:
                return self.found
        raise AssertionError("the scan does not terminate")


def is_inside_large_slot(found: set[bytes]) -> bool:
    return len(found & TAGGED) > len(TAGGED) // 2


def is_replica(client: Any) -> bool:
    try:
        return bool(client.info()["role"] == "slave")
    except redis.ConnectionError:
        return False


def fill(client: Any) -> None:
    client.mset(dict.fromkeys(SPREAD | TAGGED, 1))
    client.hset(COLLECTIONS["HSCAN"], mapping=dict.fromkeys(MEMBERS, 1))
    client.sadd(COLLECTIONS["SSCAN"], *MEMBERS)
    client.zadd(COLLECTIONS["ZSCAN"], dict.fromkeys(MEMBERS, 1))


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, has_plain_port=True) as running:
        for port in (running.port, running.plain_primary().plain_port):
            assert port is not None
            with connect(port) as client:
                fill(client)
                assert client.wait(1, 30_000) == 1
        yield running


@contextmanager
def open_slot(cluster: ProxiedCluster) -> Iterator[Callable[[list[bytes]], None]]:
    """Migrate `SLOT` key by key. Yields a function that moves keys, and then moves the rest."""
    old, new = cluster.primary_of("b"), cluster.other_primary("b")
    with connect(old.port) as source, connect(new.port) as target:

        def move(keys: list[bytes]) -> None:
            source.execute_command("MIGRATE", HOST, new.port, "", 0, 30_000, "KEYS", *keys)

        target.execute_command("CLUSTER SETSLOT", SLOT, "IMPORTING", old.node_id)
        source.execute_command("CLUSTER SETSLOT", SLOT, "MIGRATING", new.node_id)
        try:
            yield move
        finally:
            move(source.execute_command("CLUSTER GETKEYSINSLOT", SLOT, len(KEYS)))
            for node in (target, source):
                node.execute_command("CLUSTER SETSLOT", SLOT, "NODE", new.node_id)


def test_scans_at_a_plain_port_continue_after_a_failover(cluster: ProxiedCluster) -> None:
    primary = cluster.plain_primary()
    assert primary.plain_port is not None
    keys, collections = Scan("SCAN"), [Scan(*each) for each in COLLECTIONS.items()]
    with connect(primary.plain_port) as client:
        keys.until(client, is_inside_large_slot)
        for scan in collections:
            scan.until(client, lambda found: len(found) > len(MEMBERS) // 2)
    cluster.kill(primary)
    with connect(primary.plain_port) as client:
        assert keys.finish(client) == KEYS
        assert [scan.finish(client) for scan in collections] == [MEMBERS] * 3


@pytest.mark.parametrize("command", ["SCAN", *COLLECTIONS])
def test_scan_that_alternates_between_primary_and_replica_is_complete(
    cluster: ProxiedCluster, command: str
) -> None:
    node = cluster.plain_primary()
    with connect(node.port) as primary, connect(cluster.wait_for_replica(node).port) as replica:
        found = Scan(command, COLLECTIONS.get(command)).finish(primary, replica)
    assert found == (KEYS if command == "SCAN" else MEMBERS)


def test_alternating_scan_of_a_huge_collection_fails(cluster: ProxiedCluster) -> None:
    node = cluster.plain_primary()
    replica_port = cluster.wait_for_replica(node).port
    with connect(node.port, db=1) as primary, connect(replica_port, db=1) as replica:
        primary.eval("for i = 0, 100000 do redis.call('SADD', KEYS[1], 'm' .. i) end", 1, "huge")
        wait_until(lambda: replica.exists("huge") == 1, "the replica to have the set")
        with pytest.raises(redis.ResponseError, match="send every page to the primary"):
            Scan("SSCAN", "huge").finish(primary, replica)


def test_collection_scan_continues_in_an_equal_copy_with_another_layout(cluster: ProxiedCluster) -> None:
    members = sorted(MEMBERS)
    kept, removed = set(members[:480]), members[480:]
    with connect(cluster.plain_primary().port, db=2) as client:
        # The table of a set that has shrunk keeps its many segments, but that of its copy has only one.
        client.sadd("shrunk", *members)
        client.srem("shrunk", *removed)
        scan = Scan("SSCAN", "shrunk", count=10)
        scan.until(client, lambda found: len(found) > 100)
        client.sunionstore("shrunk", "shrunk")
        assert scan.finish(client) == kept


def test_node_scan_continues_on_a_replica_between_slots_and_fails_within_a_slot(
    cluster: ProxiedCluster,
) -> None:
    node = cluster.primary_of("b")
    between, within = Scan("SCAN"), Scan("SCAN")
    with connect(node.port) as primary, connect(cluster.wait_for_replica(node).port) as replica:
        wait_until(lambda: replica.dbsize() == primary.dbsize(), "the replica to have all keys")
        between.page(primary)
        assert between.finish(replica) == set(primary.keys())
        within.until(primary, is_inside_large_slot)
        with pytest.raises(redis.ResponseError, match="would miss keys"):
            within.page(replica)


def test_node_scans_fail_if_a_slot_moves_but_the_client_scan_is_complete(cluster: ProxiedCluster) -> None:
    old, new = cluster.primary_of("b"), cluster.other_primary("b")
    with Cluster(HOST, old.port) as client, connect(old.port) as source, connect(new.port) as target:
        node_scans = [(Scan("SCAN"), source), (Scan("SCAN"), target)]
        for scan, node in node_scans:
            scan.page(node)
        keys, members = client.scan_iter(count=100), client.sscan_iter(COLLECTIONS["SSCAN"])
        found_keys, found_members = set[bytes](), {next(members) for _ in range(1_500)}
        while not is_inside_large_slot(found_keys):
            found_keys.update(next(keys) for _ in range(100))
        cluster.move_slots(f"{SLOT}", new)
        cluster.kill(cluster.primary_of("b"))
        assert found_keys | set(keys) == KEYS
        assert found_members | set(members) == MEMBERS
        scan, node = node_scans[0]
        with pytest.raises(redis.ResponseError, match="would miss keys"):
            scan.page(node)
    with (
        connect(cluster.primary_of("b").port) as node,
        pytest.raises(redis.ResponseError, match="would miss"),
    ):
        node_scans[1][0].page(node)


def test_cluster_scans_cover_a_slot_that_migrates_key_by_key(cluster: ProxiedCluster) -> None:
    source = cluster.primary_of("b")
    with connect(cluster.port) as proxy, Cluster(HOST, source.port) as client, connect(source.port) as node:
        early, late, node_scan = Scan("SCAN"), Scan("SCAN"), Scan("SCAN")
        early.until(proxy, is_inside_large_slot)
        with open_slot(cluster) as move:
            node_scan.page(node)
            move(sorted(TAGGED)[::2])
            with pytest.raises(redis.ResponseError, match="would miss keys"):
                node_scan.page(node)
            assert early.finish(proxy) == KEYS
            assert set(client.scan_iter(count=100)) == KEYS
            late.until(proxy, lambda found: len(found & TAGGED) > 100)
        assert late.finish(proxy) == KEYS


def test_client_reports_what_an_open_slot_would_falsify(cluster: ProxiedCluster) -> None:
    moved, kept = sorted(TAGGED)[:2]
    port = cluster.primary_of("b").port
    with Cluster(HOST, port) as client, Cluster(HOST, port, timeout_s=1) as impatient:
        with open_slot(cluster) as move:
            move([moved])
            with pytest.raises(DeadlineExceededError):
                impatient.dbsize()
            pipeline = client.pipeline()
            pipeline.mget([moved, kept])
            pipeline.set(kept, 1)
            with pytest.raises(PipelineError) as failure:
                pipeline.execute()
            assert isinstance(failure.value.results[0], TryAgainError)
        assert client.dbsize() == len(KEYS)


def increment(cluster: ProxiedCluster, key: str, created_ms: int) -> Any:
    """Send INCR to the key's primary, with the first token of the session that was created at that time."""
    session = uuid.UUID(int=created_ms << 80 | 7 << 76 | 2 << 62 | key_slot(key.encode()))
    with connect(cluster.primary_of(key).port) as node:
        return node.execute_command("ONCE", session.bytes, 0, 0, "INCR", key)


@pytest.mark.parametrize("protocol", [2, 3])
def test_shell_and_restricted_user_wait_for_an_open_slot(cluster: ProxiedCluster, protocol: int) -> None:
    with connect(cluster.port) as proxy:
        rules = ("on", ">secret", "~*", "+keys", "+dbsize", "+cluster|slots")
        proxy.execute_command("ACL", "SETUSER", "lister", *rules)
    address = HOST, cluster.primary_of("b").port
    login: Any = {"username": "lister", "password": "secret", "protocol": protocol}
    with Cluster(*address, timeout_s=0.5, **login) as impatient, open_slot(cluster):
        shell = Session(impatient, None, broadcasts=True)
        for call in (impatient.keys, lambda: list(shell.run([b"dbsize"]))):
            with pytest.raises(ClusterError):
                call()
    with Cluster(*address, timeout_s=60, **login) as client:
        assert set(client.keys()) == KEYS
        assert list(Session(client, None, broadcasts=True).run([b"dbsize"])) == [len(KEYS)]


def test_token_is_not_executed_again_after_its_slot_has_migrated_key_by_key(cluster: ProxiedCluster) -> None:
    def assert_outcome_is_unknown() -> int:
        with pytest.raises(redis.ResponseError, match="TOKENEXPIRED") as rejection:
            increment(cluster, "{b}counter", created_ms)
        return int(str(rejection.value).split()[1])

    created_ms = int(time.time() * 1_000)
    assert increment(cluster, "{b}counter", created_ms) == 1
    with open_slot(cluster):
        pass
    assert_outcome_is_unknown()
    # Afterwards, neither process of the target shard has seen the migration.
    for _ in range(2):
        cluster.restart(cluster.primary_of("b"))
    assert_outcome_is_unknown()
    neighbour = next(
        key
        for key in cluster.key_per_shard("k")
        if cluster.primary_of(key).name == cluster.primary_of("b").name
    )
    assert increment(cluster, neighbour, created_ms) == 1
    assert increment(cluster, "{b}counter", assert_outcome_is_unknown()) == 2
    with connect(cluster.port) as client:
        client.delete("{b}counter", neighbour)


def test_token_is_not_executed_again_after_its_empty_slot_is_reassigned(cluster: ProxiedCluster) -> None:
    used = set(map(key_slot, KEYS))
    key = next(key for number in range(100) if key_slot((key := f"empty:{number}").encode()) not in used)
    created_ms, old, new = int(time.time() * 1_000), cluster.primary_of(key), cluster.other_primary(key)
    assert increment(cluster, key, created_ms) == 1
    with connect(old.port) as source, connect(new.port) as target:
        source.delete(key)
        source.execute_command("CLUSTER SETSLOT", key_slot(key.encode()), "NODE", new.node_id)

        def is_served_by_target() -> bool:
            with suppress(redis.ResponseError):
                return target.get(key) is None
            return False

        wait_until(is_served_by_target, "the slot's new owner")
    wait_until(lambda: cluster.primary_of(key).name == new.name, "the status of the slot's new owner")
    with pytest.raises(redis.ResponseError, match="TOKENEXPIRED"):
        increment(cluster, key, created_ms)


def test_search_cursor_fits_a_double_and_is_unknown_after_a_failover(cluster: ProxiedCluster) -> None:
    with connect(cluster.single_shard_port, protocol=2) as client:
        client.execute_command("FT.CREATE", "rows", "PREFIX", 1, "row:", "SCHEMA", "number", "NUMERIC")
        for number in range(3):
            client.hset(f"row:{number}", "number", number)
        query = ("FT.AGGREGATE", "rows", "*", "LOAD", 1, "@number", "WITHCURSOR", "COUNT", 1)
        try:
            cursors = [client.execute_command(*query)[1] for _ in range(8)]
            assert all(0 < cursor < CURSOR_LIMIT for cursor in cursors)
            cluster.restart(cluster.plain_primary())
            client.execute_command(*query)
            with pytest.raises(redis.ResponseError, match="Cursor not found"):
                client.execute_command("FT.CURSOR", "READ", "rows", cursors[0])
        finally:
            client.execute_command("FT.DROPINDEX", "rows", "DD")


def test_replica_without_data_refuses_to_list_keys(cluster: ProxiedCluster) -> None:
    primary = cluster.primary_of("b")
    replica = cluster.wait_for_replica(primary)
    scan = Scan("SCAN")
    with connect(replica.port) as client:
        scan.page(client)
    with suspended(primary.pid):
        kill_process(replica.pid)
        with connect(replica.port) as client:
            wait_until(lambda: is_replica(client), "the replica to restart")
            with pytest.raises(redis.RedisError, match="has not received"):
                scan.page(client)
            for list_keys in (client.scan, client.keys):
                with pytest.raises(redis.RedisError, match="has not received"):
                    list_keys()


def test_plain_replica_without_data_refuses_reads(cluster: ProxiedCluster) -> None:
    primary = cluster.plain_primary()
    replica = cluster.wait_for_replica(primary)
    with suspended(primary.pid):
        kill_process(replica.pid)
        with connect(replica.port) as client:
            wait_until(lambda: is_replica(client), "the replica to restart")
            with pytest.raises(redis.RedisError, match="has not received"):
                client.get("key:0")
