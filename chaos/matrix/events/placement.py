"""Hosts that join, leave and are lost, and the loss of a zone, under automatic placement."""

from pycluster.chaos.hosts import Host
from pycluster.chaos.matrix.cells import Status
from pycluster.chaos.matrix.deployments import PlacedHosts
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.events.network import FAILOVER_TIMEOUT_S
from pycluster.chaos.timeline import RecoveryTimeoutError
from pycluster.runtime.polling import poll


def add_host(stage: Stage) -> None:
    """Join a host, and wait until a new shard has its share of the slots."""
    deployment = _deployment(stage)
    before = _shards_count(deployment)
    _join_spare_host(deployment)
    deployment.wait_for_plan()
    if _shards_count(deployment) <= before:
        raise NotCarriedOutError("the new host has added no shard")


def drain_host(stage: Stage) -> None:
    """Remove the host that runs the ports' primaries with ``remove-host``, and then stop it."""
    deployment = _deployment(stage)
    stage.run("remove-host", deployment.founder.name)
    deployment.founder.stop()
    _wait_for_removal(deployment)


def lose_host(stage: Stage) -> None:
    """Kill the host that runs the ports' primaries, declare it lost, and wait for its replicas' rebuild."""
    deployment = _deployment(stage)
    deployment.founder.kill()
    _wait_for_failover(deployment, [deployment.founder])
    stage.run("recover", "--lost", deployment.founder.name, "--yes")
    if deployment.profile.is_full_cache:
        # The remaining hosts have no memory for the lost replicas.
        _join_spare_host(deployment)
    _wait_for_removal(deployment)


def crash_zone(stage: Stage) -> None:
    """Kill all hosts of a zone, require progress without them, and start them again."""
    deployment = _deployment(stage)
    zone = _founder_zone(deployment)
    for host in zone:
        host.kill()
    _wait_for_failover(deployment, zone)
    stage.load.require_progress(Status.VIOLATED, "no progress without the zone")
    for host in zone:
        host.start()


def partition_zone(stage: Stage) -> None:
    """Cut a zone off from the other zones, and require progress without it. Clients reach all hosts."""
    deployment = _deployment(stage)
    zone = _founder_zone(deployment)
    others = [host.machine for host in deployment.cluster.hosts if host not in zone]
    with deployment.cluster.lan.partition([host.machine for host in zone], others):
        _wait_for_failover(deployment, zone)
        stage.load.require_progress(Status.VIOLATED, "no progress without the zone")


def _wait_for_failover(deployment: PlacedHosts, failed: list[Host]) -> None:
    """Wait until the failed hosts are fenced, and every shard with data has its primary elsewhere."""
    host_ids = {host.host_id for host in failed}
    for _ in poll(FAILOVER_TIMEOUT_S):
        cluster_map = deployment.first_host.cluster_map
        primaries = (
            cluster_map.members_by_id[each.primary_id] for each in cluster_map.shards if each.holds_data
        )
        is_fenced = all(cluster_map.hosts_by_id[host_id].is_fenced for host_id in host_ids)
        if is_fenced and host_ids.isdisjoint(primary.host_id for primary in primaries):
            return
    raise RecoveryTimeoutError(f"the failed primaries were not replaced within {FAILOVER_TIMEOUT_S:.0f} s")


def _join_spare_host(deployment: PlacedHosts) -> None:
    host = deployment.cluster.spare_hosts.pop()
    host.join(deployment.cluster.hosts[0], "--zone", "a")
    deployment.cluster.hosts.append(host)


def _wait_for_removal(deployment: PlacedHosts) -> None:
    deployment.cluster.hosts.remove(deployment.founder)
    deployment.wait_for_plan()


def _founder_zone(deployment: PlacedHosts) -> list[Host]:
    records = deployment.cluster.cluster_map.hosts_by_id
    zone = records[deployment.founder.host_id].zone
    return [host for host in deployment.cluster.hosts if records[host.host_id].zone == zone]


def _shards_count(deployment: PlacedHosts) -> int:
    return sum(bool(shard.slots) for shard in deployment.cluster.cluster_map.shards)


def _deployment(stage: Stage) -> PlacedHosts:
    assert isinstance(stage.deployment, PlacedHosts), "the event's profile must have zones"
    return stage.deployment
