"""Keeps the removal of a host from silently ending the cluster's scheduled backups."""

from collections.abc import Collection

from pycluster.bus.runner.shared_lease import host_display_name
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.messages.host_requests import BackupScheduleReply, BackupScheduleRequest
from pycluster.supervisor.connections.placement_requests import PlacementClient
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import program_name


def check_backups_continue(
    client: PlacementClient, cluster_map: ClusterMap, leaving: Collection[HostId]
) -> list[str]:
    """Check that backups stay scheduled without the `leaving` hosts. Blocks.

    Returns:
        A warning for each leaving host whose schedule is unknown.

    Raises:
        InputError: a leaving host has a schedule, and no remaining host is known to have one.
    """
    replies = {
        host_display_name(host): _query(client, host) for host in cluster_map.hosts if host.host_id in leaving
    }
    affected = {name: reply for name, reply in replies.items() if reply.folder or reply.problem}
    gone = cluster_map.draining_hosts.union(leaving)
    remaining = (host for host in cluster_map.hosts if host.host_id not in gone)
    if not affected or any(_query(client, host).folder for host in remaining):
        return []
    remedy = f"run `{program_name()} up --backup-dir FOLDER` on a remaining host"
    for name, reply in affected.items():
        if reply.folder:
            raise InputError(
                f"host {name} takes the scheduled backups, which would stop; copy {reply.folder} off it and "
                f'{remedy}, or disable them with `{program_name()} up --backup-dir ""` on the leaving host'
            )
    return [
        f"warning: cannot check whether host {name} takes the scheduled backups ({reply.problem}); "
        f"if it does, {remedy}"
        for name, reply in affected.items()
    ]


def _query(client: PlacementClient, host: HostRecord) -> BackupScheduleReply:
    if host.is_fenced:
        return BackupScheduleReply(problem="it is unreachable")
    try:
        reply = client.send(BackupScheduleRequest(host_id=host.host_id))
    except SupervisorError as exc:
        return BackupScheduleReply(problem=str(exc))
    if isinstance(reply, BackupScheduleReply):
        return reply
    return BackupScheduleReply(problem="a bus runs a release before 0.6.0")
