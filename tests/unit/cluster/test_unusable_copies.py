"""A failover promotes neither a node with damaged files nor an outdated copy of a cache."""

from typing import Any

import pytest
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import incarnation_of
from unit.cluster.test_failover import LONG_MS, report_fenced, served

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import CleanShutdown

FILES = {"replication_id": "a", "offset": 100, "data_version": 1, "keys_count": 1, "written_unix_ms": 1}


def crashed(**options: Any) -> HostHarness:
    """Return a shard of two nodes that have both exited without a final position."""
    world = served(**options)
    world.exit_node(1)
    world.exit_node(0)
    return world


def discarded(world: HostHarness) -> set[Incarnation]:
    return {each.incarnation for each in world.directives if each.discards_leftovers}


@pytest.mark.parametrize("damaged", [0, 1])
def test_intact_copy_is_promoted_at_once(damaged: int) -> None:
    world = served()
    world.exit_node(0)
    world.exit_node(1)
    world.start(damaged, run=2, replication_id="", has_damaged_files=True)
    world.start(1 - damaged, run=2, **FILES)
    assert world.shard().primary == incarnation_of(1 - damaged, 2)


@pytest.mark.parametrize("other", [{}, {"has_damaged_files": True}], ids=["empty", "damaged"])
@pytest.mark.parametrize("damaged", [0, 1])
def test_shard_without_an_intact_copy_waits_for_a_repair(damaged: int, other: dict[str, bool]) -> None:
    world = crashed()
    world.start(damaged, run=2, replication_id="", has_damaged_files=True)
    world.start(1 - damaged, run=2, **other)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    assert "a repair of the damaged data files" in world.host.shard_wait_reasons[world.shard().shard_id]


def test_empty_primary_waits_while_a_repaired_replica_restarts() -> None:
    world = crashed()
    world.start(1, run=2, replication_id="", has_damaged_files=True)
    world.start(0, run=2)
    world.advance(LONG_MS)
    world.exit_node(1, run=2)
    world.advance(LONG_MS)
    world.start(1, run=3, **FILES)
    assert world.shard().primary == incarnation_of(1, 3)


@pytest.mark.parametrize("first", [0, 1])
@pytest.mark.parametrize("offset", [10, 1_000], ids=["shorter", "longer"])
def test_repaired_copy_waits_for_the_other_damaged_one(first: int, offset: int) -> None:
    world = crashed()
    for node in (0, 1):
        world.start(node, run=2, replication_id="", has_damaged_files=True)
    world.advance(LONG_MS)
    world.exit_node(first, run=2)
    world.start(first, run=3, **{**FILES, "offset": offset})
    world.advance(LONG_MS)
    assert "a repair of the damaged data files" in world.host.shard_wait_reasons[world.shard().shard_id]
    world.exit_node(1 - first, run=2)
    world.advance(LONG_MS)
    world.start(1 - first, run=3, **FILES)
    assert world.shard().primary == incarnation_of(first if offset == 1_000 else 1 - first, 3)


def test_copy_that_was_repaired_before_the_start_waits_for_the_damaged_one() -> None:
    world = crashed()
    world.start(0, run=2, **FILES, is_repaired=True)
    world.advance(LONG_MS)
    world.start(1, run=2, replication_id="", has_damaged_files=True)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    world.exit_node(1, run=2)
    world.start(1, run=3)
    assert world.shard().primary == incarnation_of(0, 2)


@pytest.mark.parametrize(("files", "promoted"), [(FILES, 1), ({}, 0)], ids=["intact", "empty"])
def test_empty_primary_waits_for_a_replica_that_starts_late(files: dict[str, Any], promoted: int) -> None:
    world = crashed()
    world.start(0, run=2)
    world.advance(LONG_MS)
    assert world.host.shard_wait_reasons[world.shard().shard_id].endswith(" to start")
    world.start(1, run=2, **files)
    assert world.shard().primary == incarnation_of(promoted, 2)


def test_replicas_files_do_not_replace_the_only_fsynced_copy_of_acknowledged_writes() -> None:
    world = crashed(ack_replicas=1, fsync_always=True)
    world.start(0, run=2, replication_id="", has_damaged_files=True)
    world.start(1, run=2, **FILES)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)


@pytest.mark.parametrize("age", [0, 1], ids=["last-primary", "earlier-incarnation"])
def test_primarys_snapshot_is_loaded_only_if_no_promotion_has_followed_it(age: int) -> None:
    world = crashed()
    saved = {**FILES, "data_version": world.shard().entry_version - age}
    world.start(0, run=2, **saved, is_from_shutdown=True)
    world.start(1, run=2)
    assert discarded(world) == ({incarnation_of(0, 2)} if age else set())
    assert world.shard().primary == incarnation_of(0, 1 if age else 2)


@pytest.mark.parametrize(("final_offset", "is_current"), [(None, False), (101, False), (100, True)])
def test_snapshot_of_a_stopped_replica_is_discarded_if_its_primary_may_have_continued(
    final_offset: int | None, *, is_current: bool
) -> None:
    world = served()
    saved = {**FILES, "data_version": world.shard().entry_version}
    if final_offset is not None:
        stop = CleanShutdown(offset=final_offset, is_persisted=True)
        world.host.nodes.handle_clean_shutdown(incarnation_of(0), stop)
    world.exit_node(0, offset=final_offset)
    world.exit_node(1)
    world.start(1, run=2, **saved, is_from_shutdown=True)
    world.start(0, run=2)
    assert discarded(world) == (set() if is_current else {incarnation_of(1, 2)})
    assert (world.shard().primary == incarnation_of(1, 2)) is is_current


@pytest.mark.parametrize(("offset", "is_current"), [(149, False), (150, True)])
def test_lagging_replica_of_a_cache_is_emptied_instead_of_promoted(offset: int, *, is_current: bool) -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, offset, data_version=5, keys_count=1, is_live_cache=True)
    world.start(0, run=2, replication_id="b")
    assert discarded(world) == (set() if is_current else {incarnation_of(1)})
    assert (world.shard().primary == incarnation_of(1)) is is_current
