"""Partitions, replication lag and crashes and reboots of hosts."""

import time
from contextlib import ExitStack, closing

from pycluster.chaos.boot_faults import missing_address
from pycluster.chaos.hosts import BUS_PORT, BootFault, HostCluster
from pycluster.chaos.matrix.deployments import MultiHost
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.events.processes import crash
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import KEYSPACES
from pycluster.chaos.namespaces import run_ip_commands
from pycluster.chaos.scenarios import keys_in_slot_ranges
from pycluster.chaos.signals import paused
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.opening import open_cluster

FAILOVER_TIMEOUT_S = 60.0
PARTITION_S = 4.0
BOOT_FAULT_S = 5.0
LOADING_S = 1.0
LAG_S = 1.5
UNNOTICED_LAG_S = 0.5
FSYNC_S = 2.0
"""With ``appendfsync everysec``, older writes are on disk."""


def partition(stage: Stage, *, host_index: int) -> None:
    """Cut one host off from the other hosts until its primaries are replaced. Clients reach all hosts."""
    cluster = host_cluster(stage)
    isolated = cluster.hosts[host_index]
    with cluster.lan.partition(
        [isolated.machine], [each.machine for each in cluster.hosts if each != isolated]
    ):
        time.sleep(PARTITION_S)
        for _ in poll(FAILOVER_TIMEOUT_S):
            if isolated not in cluster.primary_hosts():
                return
    raise NotCarriedOutError(f"the isolated primaries were not replaced within {FAILOVER_TIMEOUT_S:.0f} s")


def cut_link(stage: Stage) -> None:
    """Partition the primaries' host from the second host. The third host and the clients reach both."""
    cluster = host_cluster(stage)
    with cluster.lan.partition([cluster.hosts[0].machine], [cluster.hosts[1].machine]):
        time.sleep(2 * PARTITION_S)


def reboot(stage: Stage, *, hosts: slice, fault: BootFault | None) -> None:
    """Cut the power of some hosts, and start them in a new boot."""
    cluster = host_cluster(stage)
    cluster.reboot(cluster.hosts[hosts], fault=fault, fault_s=BOOT_FAULT_S if fault else 0)


def reboot_with_late_interface(stage: Stage) -> None:
    """Reboot a host that binds all addresses. Its peers cannot reach the interface that is up first."""
    cluster = host_cluster(stage)
    first, host = cluster.hosts[:2]
    # A systemd unit repeats `--join` at every start.
    secret = str(first.directory.secret_file)
    options = ("--bind", "*", "--join", f"{first.name}:{BUS_PORT}", "--secret-file", secret)
    run_ip_commands(
        host.machine,
        "link add public up type veth peer name uplink",
        "link set uplink up",
        "address add 192.0.2.2/24 dev public",
        "route add default via 192.0.2.1",
    )
    cluster.reboot([host], *options, fault=missing_address, fault_s=BOOT_FAULT_S)
    if host.name not in {each.bus_host for each in cluster.cluster_map.hosts}:
        raise ViolationError(f"host {host.name} announces another address after its reboot")


def crash_host(stage: Stage) -> None:
    """Kill all processes of the host that runs the primaries, and start it again."""
    host_cluster(stage).hosts[0].kill()
    stage.deployment.first_host.start()


def lose_writes(stage: Stage) -> None:
    """Block replication so briefly that the replicas stay in sync, and then kill the primaries' host."""
    cluster = host_cluster(stage)
    first, *others = cluster.hosts
    with cluster.lan.drop_tcp_except_ports([first.machine], [each.machine for each in others], BUS_PORT):
        time.sleep(UNNOTICED_LAG_S)
        first.kill()
    for _ in poll(FAILOVER_TIMEOUT_S / 6):
        if first not in cluster.primary_hosts():
            break
    stage.deployment.first_host.start()


def lag_then_crash(stage: Stage, *, kinds: tuple[str, ...]) -> None:
    """Block replication, and then crash the primaries, whose files are the only copy of recent writes."""
    cluster = host_cluster(stage)
    first, *others = (host.machine for host in cluster.hosts)
    with cluster.lan.drop_tcp_except_ports([first], others, BUS_PORT):
        _write_to_every_shard(stage)
        time.sleep(LAG_S)
        with stage.load.paused():
            time.sleep(FSYNC_S)
            crash(stage, kinds=kinds)
        _delay_restart(stage)
        for _ in poll(FAILOVER_TIMEOUT_S):
            if all(
                (node := stage.deployment.running_node(shard.primary_id))
                and node.run_id == shard.primary_run_id
                for shard in cluster.cluster_map.shards
            ):
                return


def _delay_restart(stage: Stage) -> None:
    """Suspend the first host's nodes briefly as they start, as if their files took a while to load."""
    directory, config = open_cluster(stage.deployment.directories[0].path)
    starting = list(config.nodes)
    with ExitStack() as stack:
        for _ in poll(FAILOVER_TIMEOUT_S, 0.002):
            for plan in list(starting):
                if node := adoption.running_node(directory, plan):
                    stack.enter_context(paused(node.identity))
                    starting.remove(plan)
            if not starting:
                break
        time.sleep(LOADING_S)


def _write_to_every_shard(stage: Stage) -> None:
    """Make every replica lag, whichever workloads are running."""
    keys = [
        next(keys_in_slot_ranges([(each.start, each.end) for each in shard.slots]))
        for shard in stage.deployment.topology.cluster_map.shards
        if shard.slots
    ]
    for keyspace in KEYSPACES:
        with closing(stage.deployment.connect(keyspace)) as client:
            client.mset(dict.fromkeys(keys, 1))


def host_cluster(stage: Stage) -> HostCluster:
    """Return the hosts and the network of a multi-host deployment."""
    assert isinstance(stage.deployment, MultiHost), "the event must be registered with needs_hosts"
    return stage.deployment.cluster
