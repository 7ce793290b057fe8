"""The lease page that the bus shares with its nodes: the write deadline, and the error to return after it."""

import random
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import attrs
import pytest
from unit.cluster.one_host import TIMEOUT_MS
from unit.cluster.plans import HOST_ID, incarnation_of, node_id, planned_cluster_map

from pycluster.bus.runner.shared_lease import REGAINED_LEASE_DELAY_MS, SharedLease, lease_expired_message
from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.host import Host
from pycluster.cluster.map.changes import PromotePrimary, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord, Incarnation
from pycluster.cluster.messages.incarnations import ReplicationState
from pycluster.cluster.rules import FailoverRules
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage, read_expiries, read_page

VOTER = "b" * 40


def cluster_map_of(*voters: str) -> ClusterMap:
    others = (HostRecord(host_id=digit * 40, bus_host=f"10.0.0.{digit}", bus_port=17000) for digit in "bcd")
    hosts = (HostRecord(host_id=HOST_ID), *others)
    return attrs.evolve(planned_cluster_map(), voters=voters, previous_voters=voters, hosts=hosts)


@pytest.mark.parametrize(("voter", "until_ms"), [(HOST_ID, None), (VOTER, 0)])
def test_only_the_sole_voter_has_an_unlimited_lease(tmp_path: Path, voter: str, until_ms: int | None) -> None:
    rules = FailoverRules(node_timeout_ms=TIMEOUT_MS)
    host = Host(initial_state(cluster_map_of(voter), HOST_ID), rules, random.Random(1), now_ms=5)
    SharedLease(LeasePage(tmp_path / PAGE_FILE_NAME), node_timeout_ms=TIMEOUT_MS).update(
        host, now_ms=5, unix_ms=0
    )
    assert read_page(tmp_path)[0] == until_ms


def test_expired_lease_is_renewed_only_after_nodes_get_the_latest_map(tmp_path: Path) -> None:
    nodes = NodeHealth([node_id(0)], node_timeout_ms=TIMEOUT_MS, now_ms=0)

    def update(until_ms: int, *, now_ms: int) -> int | None:
        host = SimpleNamespace(
            lease_until_ms=until_ms, cluster_map=cluster_map_of(VOTER), host_id=HOST_ID, nodes=nodes
        )
        lease.update(cast("Host", host), now_ms=now_ms, unix_ms=0)
        return read_page(tmp_path)[0]

    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.write(1_000)
    lease = SharedLease(page, node_timeout_ms=TIMEOUT_MS)
    assert update(1_200, now_ms=900) == 1_200
    assert update(6_000, now_ms=5_000) == 1_200
    assert update(6_000, now_ms=5_000 + REGAINED_LEASE_DELAY_MS - 1) == 1_200
    assert update(6_250, now_ms=5_250) == 6_250
    assert update(6_500, now_ms=5_500) == 6_500
    assert read_expiries(tmp_path) == (1, [1_200])


def test_lease_is_not_extended_until_a_deposed_primary_has_stepped_down(tmp_path: Path) -> None:
    nodes = NodeHealth([node_id(0)], node_timeout_ms=TIMEOUT_MS, now_ms=0)
    nodes.handle_hello(incarnation_of(0), 1, "127.0.0.1", 7000, unix_ms=0)

    def promote(before: ClusterMap, incarnation: Incarnation) -> ClusterMap:
        shard = before.shards[0]
        change = PromotePrimary(
            shard_id=shard.shard_id,
            entry_version=shard.entry_version,
            incarnation=incarnation,
            in_sync_set=(),
        )
        return apply_changes(before, [change])[0]

    def update(cluster_map: ClusterMap, until_ms: int) -> int | None:
        host = SimpleNamespace(lease_until_ms=until_ms, cluster_map=cluster_map, host_id=HOST_ID, nodes=nodes)
        lease.update(cast("Host", host), now_ms=500, unix_ms=0)
        return read_page(tmp_path)[0]

    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.write(1_000)
    lease = SharedLease(page, node_timeout_ms=TIMEOUT_MS)
    as_primary = promote(cluster_map_of(VOTER), incarnation_of(0))
    nodes.update_replication_state(incarnation_of(0), ReplicationState(entry_version=as_primary.version))
    assert update(as_primary, 1_100) == 1_100
    deposed = promote(as_primary, incarnation_of(3))
    assert update(deposed, 1_200) == 1_100
    nodes.update_replication_state(incarnation_of(0), ReplicationState(entry_version=deposed.version))
    assert update(deposed, 1_300) == 1_300


def test_reopening_the_lease_page_preserves_its_contents(tmp_path: Path) -> None:
    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.write(LEASE_DURATION_MS)
    for text in ("first", "second"):
        page.set_error_message(text)
    LeasePage(tmp_path / PAGE_FILE_NAME).close()
    assert read_page(tmp_path) == (LEASE_DURATION_MS, "second")


def test_lease_expired_message_names_the_voters_the_time_and_the_fix() -> None:
    assert lease_expired_message(cluster_map_of(VOTER), HOST_ID, 3_600_000) == (
        "The cluster is down since 01:00:00 UTC: this host cannot reach host bbbbbbbb at 10.0.0.b:17000, "
        "the only voter. Writes resume once the quorum is reachable. If the hosts have new addresses, start "
        "this one with --join and the new HOST:BUSPORT of another. If a host is permanently lost, "
        "run `pycluster recover --lost bbbbbbbb`"
    )
    assert "no longer part of the cluster" in lease_expired_message(cluster_map_of(VOTER), "e" * 40, None)
    text = lease_expired_message(cluster_map_of(HOST_ID, VOTER, "c" * 40), HOST_ID, None)
    assert "fewer than 2 of the 3 voting hosts (the others are bbbbbbbb at" in text
    assert "one `--lost HOST` for each lost host" in text, "this host cannot know which of the others is lost"


def test_new_bus_does_not_renew_the_lease_until_running_nodes_have_reported(tmp_path: Path) -> None:
    nodes = NodeHealth([node_id(0), node_id(1)], node_timeout_ms=TIMEOUT_MS, now_ms=0)
    cluster_map = cluster_map_of(VOTER)
    host = SimpleNamespace(cluster_map=cluster_map, host_id=HOST_ID, nodes=nodes)

    def update(until_ms: int) -> int | None:
        host.lease_until_ms = until_ms
        lease.update(cast("Host", host), now_ms=500, unix_ms=0)
        return read_page(tmp_path)[0]

    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.write(1_000)
    lease = SharedLease(page, node_timeout_ms=TIMEOUT_MS)
    nodes.handle_started(incarnation_of(0), 1, unix_ms=0)
    assert update(1_100) == 1_000
    nodes.handle_hello(incarnation_of(0), 1, "127.0.0.1", 7000, unix_ms=0)
    nodes.update_replication_state(incarnation_of(0), ReplicationState(entry_version=cluster_map.version))
    assert update(1_200) == 1_200
    # A process started after the bus cannot be a deposed primary.
    nodes.handle_exited(incarnation_of(0), unix_ms=0)
    nodes.handle_started(incarnation_of(0, run=2), 2, unix_ms=0)
    assert update(1_300) == 1_300
