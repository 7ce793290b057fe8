"""The invariants of automatic placement: no step reduces redundancy, and every plan ends."""

from collections.abc import Collection

from simulation.slot_writers import InvariantViolationError
from simulation.world import World

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.cluster.placement.layout import Redundancy
from pycluster.cluster.placement.preview import preview_plan
from pycluster.cluster.placement.steps import Promote
from pycluster.cluster.slots import to_bitset
from pycluster.cluster.view import NodeId, ShardId


class RedundancyCheck:
    """S13: when a node leaves a shard, the nodes that have received the shard's data provide the same
    redundancy as before, or the required one. Slots move only to a shard with as many copies.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._checked = world.invariants.newest
        self._has_copy: set[tuple[NodeId, ShardId]] = set()
        self._zones_by_drain: dict[HostId, int] = {}

    def check(self) -> None:
        """Check the versions that were committed since the last call."""
        world = self._world
        for process in world.live_processes():
            has_data = process.is_primary or (process.upstream_run_id and not process.has_foreign_data)
            if process.shard is not None and has_data:
                self._has_copy.add((process.incarnation.node_id, process.shard.shard_id))
        for version in range(self._checked.version + 1, world.invariants.newest.version + 1):
            self._check_version(self._checked, after := world.invariants.committed[version])
            self._checked = after
            self._has_copy = {
                (node_id, shard_id)
                for node_id, shard_id in self._has_copy
                if (member := world.members.get(node_id)) is not None and member.shard_id == shard_id
            }

    def _check_version(self, before: ClusterMap, after: ClusterMap) -> None:
        staying = [each for each in before.members if each.host_id not in before.draining_hosts]
        copies = 1 + min(before.placement.replicas, after.placement.replicas)
        required = _redundancy(before, staying).capped(Redundancy(copies, copies, copies))
        # A zone that joins during a drain may have too few nodes to replace every leaving copy.
        self._zones_by_drain = {
            host_id: min(self._zones_by_drain.get(host_id, required.zones), required.zones)
            for host_id in before.draining_hosts
        }
        for shard in after.shards:
            if (known := before.shards_by_id.get(shard.shard_id)) is None or not shard.holds_data:
                continue
            remaining = _redundancy(after, self._copies(after, shard.shard_id))
            members = after.members_by_shard[shard.shard_id]
            for left in set(before.members_by_shard[shard.shard_id]).difference(members):
                zones = self._zones_by_drain.get(left.host_id, required.zones)
                floor = _redundancy(before, self._reliable_members(before, shard.shard_id))
                floor = floor.capped(required._replace(zones=zones))
                if not remaining.covers(floor):
                    raise InvariantViolationError(
                        f"S13: version {after.version} leaves a shard with {remaining} instead of {floor}"
                    )
            gained = to_bitset(shard.slots) & ~to_bitset(known.slots)
            for source in before.shards if gained else ():
                had = len(self._reliable_members(before, source.shard_id))
                if gained & to_bitset(source.slots) and remaining.copies < min(had, copies):
                    raise InvariantViolationError(
                        f"S13: version {after.version} moves slots from {had} copies to {remaining.copies}"
                    )

    def _copies(self, cluster_map: ClusterMap, shard_id: ShardId) -> list[MemberRecord]:
        members = cluster_map.members_by_shard[shard_id]
        return [each for each in members if (each.node_id, shard_id) in self._has_copy]

    def _reliable_members(self, cluster_map: ClusterMap, shard_id: ShardId) -> list[MemberRecord]:
        """Return the members, except those of a draining host that may have seemed lost."""
        stable = {each.incarnation.node_id for each in self._world.live_processes() if each.is_stable}
        members = cluster_map.members_by_shard[shard_id]
        return [
            each
            for each in members
            if each.host_id not in cluster_map.draining_hosts or each.node_id in stable
        ]


def convergence_problem(world: World) -> str:
    """L3: describe why placement has not finished, or return an empty string if it has."""
    coordinator = world.coordinator()
    if coordinator is None or coordinator.core is None or coordinator.core.placement is None:
        return "there is no coordinator"
    state = coordinator.core.placement.state(cluster_map := coordinator.core.cluster_map, 0)
    if is_placement_pending(cluster_map) or cluster_map.draining_hosts or state.missing_report:
        details = filter(None, (*state.running, state.waits_for, state.missing_report, *state.problems))
        return f"the plan is unfinished, with {len(cluster_map.draining_hosts)} hosts draining: {[*details]}"
    # Failovers may have moved the primaries since the plan ended.
    if steps := [step for step in preview_plan(state.layout).steps if not isinstance(step, Promote)]:
        return f"the plan has ended before the step `{steps[0]}`"
    short = [
        each for each in state.layout.shards if each.holds_data and len(each.nodes) < state.layout.copies
    ]
    return f"{short[0].display_name} has too few copies" if short else ""


def _redundancy(cluster_map: ClusterMap, members: Collection[MemberRecord]) -> Redundancy:
    zones = {cluster_map.zone_of(each.node_id) for each in members}
    return Redundancy(len(members), len({each.host_id for each in members}), len(zones))
