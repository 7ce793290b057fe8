"""In a large cluster, a node gets a view at once only if the change concerns it."""

from collections.abc import Mapping
from typing import Any

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.bus.runner.view_pacing import DELAY_S, UNPACED_NODES_MAX, ViewPacer
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.published_view import changed_nodes
from pycluster.cluster.view import Health, SlotImport


class Publisher:
    """Passes views to a pacer. The first half of the nodes are the primaries."""

    def __init__(self, nodes_count: int = UNPACED_NODES_MAX + 2) -> None:
        self.released = trio.Event()
        self.pacer = ViewPacer(self.released.set)
        cluster_map = planned_cluster_map(nodes_count, 1)
        self.view = build_view(cluster_map, {}, version=1, waits={}, records={}, host_id=HOST_ID)
        self.shard_ids = [node.shard_id for node in self.view.nodes if node.slots]

    def publish(self, changes: Mapping[str, Any]) -> None:
        """Publish a view in which the first primary has changed."""
        before, (first, *others) = self.view, self.view.nodes
        nodes = (attrs.evolve(first, **changes), *others)
        self.view = attrs.evolve(before, version=before.version + 1, nodes=nodes)
        self.pacer.handle_view(before, self.view, changed_nodes(before, self.view))

    def due_shards(self, sent_version: int) -> list[str]:
        return [each for each in self.shard_ids if self.pacer.is_due(each, sent_version)]


async def test_other_shards_get_a_change_after_the_delay(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    publisher = Publisher()
    nursery.start_soon(publisher.pacer.run)
    publisher.publish({"entry_version": 9})
    assert publisher.due_shards(1) == publisher.shard_ids[:1]
    with trio.fail_after(1.1 * DELAY_S):
        await publisher.released.wait()
    assert publisher.due_shards(1) == publisher.shard_ids


async def test_source_of_a_migration_gets_its_start_and_its_end_at_once() -> None:
    publisher = Publisher()
    source = publisher.view.nodes[1]
    migration = SlotImport(import_id=1, pause_version=0, source=source.shard_id, slots=source.slots)
    for sent_version, imports in enumerate([(migration,), ()], 1):
        publisher.publish({"imports": imports})
        assert publisher.due_shards(sent_version) == publisher.shard_ids[:2]


@pytest.mark.parametrize("changes", [{"slots": ()}, {"port": 1}, {"health": Health.ONLINE}])
async def test_routing_change_stays_due_when_a_delayed_change_follows(changes: Mapping[str, Any]) -> None:
    publisher = Publisher()
    publisher.publish({"health": Health.FAIL})
    publisher.publish(changes)
    publisher.publish({"entry_version": 9})
    assert publisher.due_shards(2) == publisher.shard_ids
    assert publisher.due_shards(3) == publisher.shard_ids[:1]


async def test_small_cluster_delays_nothing() -> None:
    publisher = Publisher(UNPACED_NODES_MAX)
    publisher.publish({"entry_version": 9})
    assert publisher.due_shards(1) == publisher.shard_ids
