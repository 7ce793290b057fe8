"""The client's iterators on Valkey, whose cursors are valid only in one process and for one set of slots."""

from collections.abc import Iterator
from itertools import islice

import pytest
from client_servers.scripted import ScriptedServer, reply_sequence, slots_reply
from client_servers.valkey import StandaloneValkey, ValkeyCluster

from pycluster.client import Cluster, key_slot
from pycluster.client.errors import TryAgainError

KEYS = {b"{scanned}%d" % number for number in range(60)}
MEMBERS = {b"member:%d" % number for number in range(1_000)}
SET = "set{scanned}"
SLOT = key_slot(b"scanned")


@pytest.fixture
def client(valkey_cluster: ValkeyCluster) -> Iterator[Cluster[bytes]]:
    """A client of a cluster that has `KEYS` and `SET`. Moves their slot back afterwards."""
    owner = valkey_cluster.owner(SLOT)
    with Cluster(*valkey_cluster.address) as client:
        client.mset(dict.fromkeys(KEYS, 1))
        client.sadd(SET, *MEMBERS)
        yield client
        client.delete(SET, *KEYS)
    new_owner = valkey_cluster.owner(SLOT)
    valkey_cluster.begin_migration(SLOT, new_owner, owner)
    valkey_cluster.finish_migration(SLOT, new_owner, owner)


def test_iterators_raise_during_a_migration_and_are_complete_across_it(
    valkey_cluster: ValkeyCluster, client: Cluster[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    source = valkey_cluster.owner(SLOT)
    target = valkey_cluster.other_primary(source)
    monkeypatch.setattr("pycluster.client.commands.scan_coverage.ROUNDS_MAX", 3)
    keys, members = client.scan_iter("{scanned}*", count=5), client.sscan_iter(SET)
    found_keys, found_members = set(islice(keys, 30)), set(islice(members, 500))
    valkey_cluster.begin_migration(SLOT, source, target)
    valkey_cluster.migrate_keys(SLOT, source, target)
    try:
        with pytest.raises(TryAgainError, match=f"the first is {SLOT}"):
            list(client.scan_iter("{scanned}*"))
    finally:
        valkey_cluster.finish_migration(SLOT, source, target)
    assert found_keys | set(keys) == KEYS
    assert found_members | set(members) == MEMBERS


def test_iterators_are_complete_across_a_restart() -> None:
    with StandaloneValkey() as server, Cluster(*server.address) as client:

        def fill() -> None:
            client.mset(dict.fromkeys(MEMBERS, 1))
            client.sadd(SET, *MEMBERS)

        fill()
        keys, members = client.scan_iter("member:*"), client.sscan_iter(SET)
        found_keys, found_members = set(islice(keys, 500)), set(islice(members, 500))
        server.restart()
        fill()
        assert found_keys | set(keys) == MEMBERS
        assert found_members | set(members) == MEMBERS


@pytest.mark.parametrize("allowed", [("+cluster|slots",), ("+cluster|slots", "+clusterscan")])
def test_user_without_info_and_cluster_nodes_can_scan(
    address: tuple[str, int], allowed: tuple[str, ...]
) -> None:
    with Cluster(*address) as admin:
        admin.mset(dict.fromkeys(MEMBERS, 1))
        admin.execute_all("ACL", "SETUSER", "scanner", "reset", "on", ">secret", "~*", "+scan", *allowed)
        try:
            with Cluster(*admin.primaries[0], username="scanner", password="secret") as client:
                assert set(client.scan_iter("member:*", count=200)) == MEMBERS
        finally:
            admin.execute_all("ACL", "DELUSER", "scanner")
            admin.delete(*MEMBERS)


def test_primary_that_is_not_serving_covers_no_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pycluster.client.commands.scan_coverage.ROUNDS_MAX", 1)
    with ScriptedServer(reply_sequence(b"+redis_version:7.0.0\r\n")) as server:
        server.slots = slots_reply(server.address)
        with Cluster(*server.address) as client:
            # The server gives this reply to both CLUSTER NODES and CLUSTER INFO.
            text = b"id address myself,master - 0 0 1 connected 0-16383\r\ncluster_state:fail\r\n"
            server.slots = b"$%d\r\n%b\r\n" % (len(text), text)
            with pytest.raises(TryAgainError, match="16384 slots"):
                list(client.scan_iter())
