"""Reports whether automatic placement can rebuild the replicas of lost hosts, for `recover`."""

from pycluster.cli.slots.auto_placement import complete_state
from pycluster.cluster.placement.assessment import describe_weaknesses
from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.placement.preview import preview_plan
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.placement_requests import PlacementClient
from pycluster.supervisor.wording import join_truncated


def describe_rebuild(client: PlacementClient) -> list[str]:
    """Describe what the plan will do about the lost replicas. Blocks until the nodes have reported."""
    try:
        cluster_map = client.query().cluster_map
        staying = {member.host_id for member in cluster_map.members} - cluster_map.draining_hosts
        if down := [host for host in cluster_map.hosts if host.is_fenced and host.host_id in staying]:
            return [
                "warning: no replica is rebuilt, and the lost hosts remain members, while other hosts are "
                f"down: {join_truncated([host.display_name for host in down])}; start them, or name "
                "each with --lost"
            ]
        return _describe_outcome(complete_state(client).layout)
    except SupervisorError as exc:
        return [f"warning: the rebuild of the lost replicas has not started: {exc}"]


def _describe_outcome(layout: Layout) -> list[str]:
    preview = preview_plan(layout)
    shards = [shard for shard in preview.result.shards if shard.holds_data]
    if all(len(shard.staying_nodes) >= layout.copies for shard in shards):
        summary = "the lost replicas are being rebuilt"
    else:
        summary = "warning: the remaining hosts lack the nodes or the memory to rebuild all lost replicas"
    return [
        summary,
        *([f"warning: the plan will stop early: {preview.obstacle}"] if preview.obstacle else []),
        *(f"after the plan, {line}" for line in describe_weaknesses(preview.result)),
    ]
