"""Removes a permanently lost host from the cluster map once nothing depends on it."""

import trio

from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.map.changes import Change, ChangeVoter, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.host_changes import RemoveHost
from pycluster.cluster.map.lost_hosts import AbandonNodes, lost_shards
from pycluster.cluster.map.placement_changes import SetDraining
from pycluster.runtime import clock

REMOVAL_TIMEOUT_S = 20.0
"""How long to wait for the host to become removable: other hosts must replace it as a voter, and replicas
elsewhere must be in sync.
"""


async def remove_host(runner: HostRunner, host_id: HostId, abandon: AbandonNodes | None = None) -> str:
    """Remove a lost host and its nodes. Return an error message, or an empty string on success."""
    host = runner.host.cluster_map.hosts_by_id.get(host_id)
    if host is None:
        return ""
    removal = RemoveHost(host_id=host_id)
    if not host.is_fenced:
        return _rejection_reason(runner.host.cluster_map, removal)
    if abandon is not None and (problem := await _abandon_nodes(runner, abandon)):
        return problem
    if runner.host.cluster_map.placement.is_auto:
        return await _declare_lost(runner, host_id)
    with trio.move_on_after(REMOVAL_TIMEOUT_S):
        if host_id in runner.host.cluster_map.voters:
            await _propose_until_committed(runner, ChangeVoter(host_id=host_id, is_voter=False))
        await _propose_until_committed(runner, removal)
        return ""
    return _rejection_reason(runner.host.cluster_map, removal) or runner.commit_error


async def _abandon_nodes(runner: HostRunner, change: AbandonNodes) -> str:
    """Commit `change` once the lost hosts can accept no more writes."""

    def have_leases_expired() -> bool:
        members = runner.host.cluster_map.hosts_by_id.keys() & change.host_ids
        return members <= runner.host.hosts_with_expired_leases

    if problem := _rejection_reason(runner.host.cluster_map, change):
        return problem
    with trio.move_on_after(REMOVAL_TIMEOUT_S):
        await runner.wait_until(have_leases_expired)
        await _propose_until_committed(runner, change)
        return ""
    return _rejection_reason(runner.host.cluster_map, change) or runner.commit_error


async def _declare_lost(runner: HostRunner, host_id: HostId) -> str:
    """Leave a lost host to automatic placement, which rebuilds its replicas and then removes it."""
    cluster_map = runner.host.cluster_map
    if lost := [
        each for each in lost_shards(cluster_map, {host_id, *cluster_map.lost_hosts}) if each.holds_data
    ]:
        return f"{lost[0].display_name}: no other host has this data"
    change = SetDraining(host_ids=(host_id,), is_lost=True)
    with trio.move_on_after(REMOVAL_TIMEOUT_S):
        await _propose_until_committed(runner, change)
        return ""
    return _rejection_reason(runner.host.cluster_map, change) or runner.commit_error


async def _propose_until_committed(runner: HostRunner, change: Change) -> None:
    """Propose a change repeatedly until it is committed, because concurrent changes may conflict with it."""
    failed_version: int | None = 0
    while failed_version is not None:
        failed_version = await _propose_once(runner, change, after=failed_version)


async def _propose_once(runner: HostRunner, change: Change, *, after: int) -> int | None:
    """Propose a change once the cluster map allows it. Return None if it was committed, or else the map
    version at which it failed.
    """
    await runner.wait_until(
        lambda: (
            runner.host.is_coordinator
            and runner.host.cluster_map.version > after
            and not _rejection_reason(runner.host.cluster_map, change)
        )
    )
    version = runner.host.cluster_map.version
    with runner.handling_events() as host:
        proposal = host.propose(change, now_ms=clock.boottime_ms())
    if proposal is not None:
        await runner.wait_until(lambda: proposal.is_done)
    return None if proposal is not None and proposal.is_committed else version


def _rejection_reason(cluster_map: ClusterMap, change: Change) -> str:
    """Return the reason that `change` would be rejected, or an empty string if it is valid."""
    _, refused = apply_changes(cluster_map, [change])
    return refused[0][1] if refused else ""
