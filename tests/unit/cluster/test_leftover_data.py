"""Failover of a shard whose persistence was turned off while a replica was down."""

from typing import Any

import attrs
import pytest
from unit.cluster.test_recovery import LOST, two_host_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.map.changes import (
    Change,
    ChangeInSyncSet,
    PromotePrimary,
    SetHostFenced,
    apply_changes,
)
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.incarnations import IncarnationReport, NodeDirective, ReplicationState
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules

OFF = ChangeSettings(since=0, given={"save": ""})
FENCE = SetHostFenced(host_id=LOST, is_fenced=True)
EMPTY = ReplicationState(
    replication_id="a", has_persistence=False, is_memory_only=True, settings_version=99, evicts_any_key=True
)
SAVED = attrs.evolve(EMPTY, replication_id="b", keys_count=5, written_unix_ms=1, is_memory_only=False)
LEFTOVER = attrs.evolve(SAVED, files_settings_version=0)


def outcome(
    replica: ReplicationState,
    primary: ReplicationState | None = None,
    *,
    before: tuple[Change, ...] = (OFF,),
    after: tuple[Change, ...] = (),
    ack_replicas: int = 0,
    is_in_sync: bool = False,
) -> str:
    """Return the decision for a restarted replica, by default outside the in-sync set.

    The changes are committed `before` and `after` the election. Without `primary`, that host is lost.
    """
    cluster_map = two_host_cluster_map()
    shard = cluster_map.shards[0]
    leave = ChangeInSyncSet(shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=())
    for change in before if is_in_sync else (leave, *before):
        cluster_map, _rejected = apply_changes(cluster_map, [change])
    controller = Controller(FailoverRules(ack_replicas=ack_replicas, node_timeout_ms=2_000))
    controller.handle_cluster_map(cluster_map)
    controller.reconcile(now_ms=0)
    for change in after if primary or FENCE in before else (*after, FENCE):
        cluster_map, _rejected = apply_changes(cluster_map, [change])
        controller.handle_cluster_map(cluster_map)
    if primary is None:
        controller.handle_host_verdict(unreachable=frozenset({LOST}), lease_expired=frozenset({LOST}))
    for node_id, data in ((shard.in_sync_set[0].node_id, replica), (shard.primary_id, primary)):
        if data is not None:
            incarnation = Incarnation(node_id=node_id, run_id="f" * 40)
            report = IncarnationReport(incarnation=incarnation, is_connected=True, data=data)
            host_id = cluster_map.members_by_id[node_id].host_id
            controller.handle_report(host_id, HostReport(seq=1, incarnations=(report,), exited=()))
    for now_ms in (1, 60_000):
        changes, directives = controller.reconcile(now_ms=now_ms)
        if any(isinstance(each, PromotePrimary) for each in changes):
            return "promote"
        if any(isinstance(each, NodeDirective) and each.discards_leftovers for each in directives):
            return "discard"
    return "wait"


@pytest.mark.parametrize("primary", [None, EMPTY])
def test_leftover_is_discarded_once_the_node_has_applied_the_settings(
    primary: ReplicationState | None,
) -> None:
    assert outcome(attrs.evolve(LEFTOVER, has_persistence=True, settings_version=0), primary) == "wait"
    assert outcome(LEFTOVER, primary) == "discard"
    assert outcome(EMPTY, primary) == "promote"


@pytest.mark.parametrize(
    "replica",
    [
        SAVED,
        attrs.evolve(SAVED, files_settings_version=99),
        attrs.evolve(LEFTOVER, has_persistence=True),
        ReplicationState(keys_count=5, written_unix_ms=1),
    ],
    ids=["explicit-save", "persisted-after-the-change", "own-persistence", "earlier-release"],
)
def test_other_files_are_kept(replica: ReplicationState) -> None:
    assert (outcome(replica), outcome(replica, EMPTY)) == ("wait", "promote")


@pytest.mark.parametrize("order", [{"before": (FENCE, OFF)}, {"before": (), "after": (OFF,)}, {"before": ()}])
def test_files_are_kept_unless_the_shard_has_served_without_persistence(order: dict[str, Any]) -> None:
    assert outcome(LEFTOVER, **order) == "wait"


def test_positions_decide_if_the_primary_has_files() -> None:
    assert outcome(LEFTOVER, LEFTOVER) == "promote"


def test_out_of_sync_survivor_with_old_values_in_memory_is_not_promoted() -> None:
    assert outcome(attrs.evolve(EMPTY, keys_count=5), before=()) == "wait"


def test_out_of_sync_survivor_is_promoted_only_without_persistence_in_eventual_mode() -> None:
    assert outcome(EMPTY, before=()) == "promote"
    assert outcome(EMPTY, ack_replicas=1) == "wait"
    enable = ChangeSettings(since=0, given={"save": "60 1"})
    assert outcome(attrs.evolve(EMPTY, settings_version=0), before=(enable,)) == "wait"


def test_shard_that_does_not_evict_continues_empty_only_after_its_primary_has_restarted() -> None:
    queue = attrs.evolve(EMPTY, evicts_any_key=False)
    assert (outcome(queue), outcome(queue, queue)) == ("wait", "promote")


@pytest.mark.parametrize(
    ("version", "offset", "expected"),
    [(4, 9, "discard"), (5, 7, "discard"), (5, 8, "promote"), (6, 1, "promote"), (0, 0, "promote")],
)
def test_files_up_to_the_cutoff_are_discarded_although_persistence_is_on_again(
    version: int, offset: int, expected: str
) -> None:
    primary = ReplicationState(obsolete_version=5, obsolete_offset=7)
    replica = attrs.evolve(LEFTOVER, has_persistence=True, data_version=version, offset=offset)
    assert outcome(replica, primary, before=()) == expected
    enable = ChangeSettings(since=0, given={"save": "60 1"})
    assert outcome(replica, primary, before=(OFF, enable), is_in_sync=True) == expected
    assert outcome(replica, primary, before=(), is_in_sync=True) == "promote"
