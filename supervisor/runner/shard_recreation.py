"""Recreates lost slots and ports without data, for `recover`. Each step is safe to repeat."""

import logging
from collections.abc import Collection
from functools import partial

import trio

from pycluster.cluster.last_loss import LastLoss
from pycluster.cluster.map.changes import RecordLoss
from pycluster.cluster.map.lost_hosts import slot_recipients, spread_slots
from pycluster.cluster.messages.requests import ChangeSlots
from pycluster.cluster.placement.messages import ChangePlacement
from pycluster.runtime import clock
from pycluster.supervisor.changes.new_nodes import plan_missing_shards
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.monitoring.connections.placement_requests import commit_request
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.process_tree import ProcessTree

log = logging.getLogger(__name__)


async def recreate_shards(tree: ProcessTree, membership: Membership, restore_command: str) -> None:
    """Give every unassigned slot and each of this host's ports a shard. Raises `SupervisorError`.

    `restore_command` is logged, because the map does not show afterwards which data was lost.
    """
    log.warning("recreating lost data as empty; to fill it, run `%s`", restore_command)
    # The slots come first, so that they are served even if this host has no memory for more nodes.
    await _take_over(tree)
    config, cluster_map = tree.config, await tree.load_map()
    if plans := await trio.to_thread.run_sync(plan_missing_shards, config, cluster_map):
        ports = {plan.plain_port for plan in plans if plan.plain_port}
        await membership.add_and_sync(plans, on_joined=partial(_take_over, tree, ports))


async def _take_over(tree: ProcessTree, ports: Collection[int] = ()) -> None:
    """Assign the lost slots, and record the loss in their new shards and in those of the lost `ports`."""
    cluster_map = await tree.load_map()
    slots = KeyspaceGaps.find(tree.config, cluster_map.shards).slots
    changes = spread_slots(slots, slot_recipients(cluster_map))
    shard_ids = [change.shard_id for change in changes]
    shard_ids += (shard.shard_id for shard in cluster_map.shards if shard.plain_port in ports)
    if not shard_ids:
        return
    loss = LastLoss(unix_ms=clock.unix_ms())
    losses = tuple(RecordLoss(shard_id=each, loss=loss) for each in shard_ids)
    await commit_request(tree.directory, ChangeSlots(request_id=0, assign=changes, losses=losses))
    if changes and cluster_map.placement.is_auto:
        # A change of slots alone starts no plan.
        request = ChangePlacement(replicas=cluster_map.placement.replicas)
        await commit_request(tree.directory, request)
