"""The events of the matrix. To add one, write a function that takes a `Stage` and register it here."""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import combinations

import attrs

from pycluster.chaos.boot_faults import CLOCK_OFFSETS_S, COMPILER, missing_address, wrong_clock
from pycluster.chaos.container import FIREWALL
from pycluster.chaos.host_faults import LOSS_PERCENTAGES, ROUND_TRIPS_MS
from pycluster.chaos.hosts import BootFault
from pycluster.chaos.matrix.deployments import (
    CACHE,
    COMPOSE,
    EVENTUAL,
    LONG_NODE_TIMEOUT,
    LOSSY,
    PLACED,
    PUBLISHED_PORTS,
    README_CACHE,
    README_STORE,
    REPLICA_PER_ZONE,
    SHIFTING,
    SLOW_DISKS,
    SNAPSHOTS,
    STORE,
    THROTTLED,
    WILDCARD_JOINER,
    Profile,
)
from pycluster.chaos.matrix.events import (
    connections,
    containers,
    data,
    defaults,
    following,
    network,
    outdated_files,
    placement,
    processes,
    random_crashes,
    resources,
    short_faults,
    slowness,
)
from pycluster.chaos.matrix.events.base import Event, Stage
from pycluster.chaos.matrix.events.size_shift import shift_sizes
from pycluster.chaos.matrix.ports import ALL_PORTS, KEYSPACES, SHARDED_PORTS, Port, keyspace_of
from pycluster.chaos.matrix.processes import PROCESSES, primary_ids, replica_ids
from pycluster.chaos.matrix.workloads import WORKLOADS
from pycluster.chaos.matrix.workloads.compression import COMPRESSED_EVENTS


def _crash(*kinds: str) -> Event:
    return Event(partial(processes.crash, kinds=kinds), needs_hosts="relay" in kinds)


def _suspend(*kinds: str) -> Event:
    return Event(partial(processes.suspend, kinds=kinds), needs_hosts="relay" in kinds)


def _terminate(kind: str) -> Event:
    act = partial(processes.terminate, kinds=[kind])
    return Event(act, is_planned=True, restarts_bus=kind == "bus", needs_hosts=kind == "relay")


def _while_suspended(kind: str, event: Event) -> Event:
    return Event(partial(processes.beside_suspended, kind=kind, act=event.act))


def _lag_then_crash(*kinds: str) -> Event:
    return Event(partial(network.lag_then_crash, kinds=kinds), profile=EVENTUAL, needs_hosts=True)


def _short_fault(act: Callable[[Stage], None]) -> Event:
    return Event(act, is_planned=True, profile=LONG_NODE_TIMEOUT, needs_hosts=True)


def _throttle(*kinds: str, pause_s: float) -> Event:
    return Event(partial(slowness.throttle, kinds=kinds, pause_s=pause_s), profile=THROTTLED)


def _reboot(
    hosts: slice, *, fault: BootFault | None = None, program: str = "", file_system: str = ""
) -> Event:
    return Event(
        partial(network.reboot, hosts=hosts, fault=fault),
        program=program,
        reboots=True,
        ports=ALL_PORTS - {Port.UNIX},
        profile=attrs.evolve(STORE, file_system=file_system),
        needs_hosts=True,
    )


def _in_container(act: Callable[[Stage], None], *, closes_ports: bool) -> Event:
    return Event(
        act,
        is_planned=True,
        closes_ports=closes_ports,
        ports=frozenset(PUBLISHED_PORTS),
        # The follower connects to the node ports, which are not published.
        workloads=frozenset(WORKLOADS) - {"postgres"},
        profile=COMPOSE,
        program=FIREWALL,
        needs_hosts=True,
    )


def _acknowledged(event: Event) -> Event:
    profile = attrs.evolve(event.profile, options=(*event.profile.options, "--consistency", "acknowledged"))
    return attrs.evolve(event, profile=profile, workloads=frozenset({"registers"}))


def _plaintext(event: Event) -> Event:
    return attrs.evolve(event, profile=attrs.evolve(event.profile, is_secured=False), closes_ports=False)


def _compressed(event: Event) -> Event:
    return attrs.evolve(event, profile=event.profile.compressed(), workloads=frozenset({"compressed"}))


def _after_snapshot(event: Event) -> Event:
    act = partial(outdated_files.after_snapshot, act=event.act)
    return attrs.evolve(event, act=act, profile=SNAPSHOTS, workloads=frozenset({"expiring"}))


def _with_full_cache(event: Event) -> Event:
    profile = STORE if event.profile is CACHE else event.profile
    return attrs.evolve(event, profile=profile.full_cache(), workloads=None)


def _backup_from(port: Port) -> Event:
    return Event(
        partial(data.backup_and_restore, source=port),
        is_planned=True,
        ports=KEYSPACES[keyspace_of(port)],
        needs_hosts=port is Port.RELAY,
    )


def _with_defaults(base: Profile, hosts: int) -> dict[str, Event]:
    """Return the events of a README cluster."""
    profile = attrs.evolve(base, hosts=hosts)
    event = partial(
        Event,
        ports=frozenset({Port.NODE, Port.REDIS, Port.CACHE}),
        workloads=frozenset({"backlog", "sessions", "locks"}),
        profile=profile,
        needs_hosts=True,
    )
    power_cut = partial(event, reboots=True, profile=attrs.evolve(profile, file_system="ext4"))
    if hosts == 1:
        losses = {
            "crash-host": event(defaults.crash_all_hosts),
            "lag+crash-primary": event(defaults.crash_ahead_of_replicas),
        }
    else:
        losses = {
            "crash-host": event(network.crash_host),
            "lag+crash-host": event(network.lose_writes),
            "partition": event(partial(network.partition, host_index=0)),
            "crash-all": event(defaults.crash_all_hosts),
        }
    return {
        "restart-rolling": event(defaults.restart_without_errors, is_planned=True),
        **losses,
        "full-disk+crash": event(defaults.crash_with_full_disks, needs_disks=True),
        "random-crashes": event(partial(random_crashes.crash_during_operations, cuts_power=False)),
        "power-cut": power_cut(defaults.cut_power),
        "random-power-cuts": power_cut(partial(random_crashes.crash_during_operations, cuts_power=True)),
    }


_RESTART_PRIMARY = Event(partial(processes.restart_nodes, node_ids=primary_ids), is_planned=True)
# A proxy restart closes TLS connections. The `plaintext-*` events check that it keeps all other connections.
_RESTART_PROXY = Event(processes.restart_proxy, is_planned=True, closes_ports=True)
_RESTART_ROLLING = Event(processes.rolling_restart, is_planned=True, closes_ports=True, restarts_bus=True)
_CHANGE_PORTS = Event(processes.change_ports, is_planned=True, closes_ports=True, restarts_bus=True)
_MIGRATION = Event(data.migrate, is_planned=True, ports=SHARDED_PORTS)
_LOSE_WRITES = Event(network.lose_writes, needs_hosts=True)
_FOLLOWING = {
    "crash-follower": Event(following.crash_followers),
    "restart-follower": Event(following.restart_followers),
    "suspend-follower": Event(following.suspend_followers),
    "crash-database": Event(following.crash_database),
    "suspend-database": Event(following.suspend_database),
    "failover-database": Event(following.fail_over_database),
    "migrate-database": Event(following.migrate_database),
    "restore-missing": Event(partial(following.restore_outdated_backup, mode="--missing")),
    "restore-replace": Event(partial(following.restore_outdated_backup, mode="--replace")),
    "lossy-failover": _LOSE_WRITES,
    "lossy-crash-primary": _crash("primary"),
    "lossy-suspend-primary": _suspend("primary"),
    "lossy-partition-primary": Event(partial(network.partition, host_index=0), needs_hosts=True),
    "lossy-failover+crash-follower": Event(
        partial(following.crash_followers, meanwhile=_LOSE_WRITES.act), needs_hosts=True
    ),
    "lossy-failover+suspend-follower": Event(
        partial(following.suspend_followers, meanwhile=_LOSE_WRITES.act), needs_hosts=True
    ),
}
"""The events for the workload `postgres` alone, which must also be correct if the cluster loses writes."""

_UNCOMPRESSED = {
    **{f"crash-{kind}": _crash(kind) for kind in PROCESSES},
    **{f"crash-{one}+{other}": _crash(one, other) for one, other in combinations(PROCESSES, 2)},
    "crash-host": Event(network.crash_host, needs_hosts=True),
    **{f"suspend-{kind}": _suspend(kind) for kind in PROCESSES},
    **{f"suspend-primary+{kind}": _suspend("primary", kind) for kind in ("replica", "bus", "proxy")},
    **{
        f"suspend-{kind}+crash-primary": _while_suspended(kind, _crash("primary"))
        for kind in ("replica", "bus", "supervisor")
    },
    "suspend-replica+restart-primary": _while_suspended("replica", _RESTART_PRIMARY),
    "suspend-proxy+restart-rolling": _while_suspended("proxy", Event(processes.try_rolling_restart)),
    "restart-primary": _RESTART_PRIMARY,
    "restart-replica": Event(partial(processes.restart_nodes, node_ids=replica_ids), is_planned=True),
    "restart-proxy": _RESTART_PROXY,
    **{f"restart-{kind}": _terminate(kind) for kind in ("bus", "fork-server", "relay", "metrics")},
    "restart-rolling": _RESTART_ROLLING,
    "restart-host": Event(processes.restart_host, is_planned=True, closes_ports=True),
    "change-ports": _CHANGE_PORTS,
    "migration": _MIGRATION,
    "backup": Event(partial(data.backup_and_restore, source=None), is_planned=True),
    **{f"backup-from-{port}": _backup_from(port) for port in Port if port is not Port.UNIX},
    "partition-primary": Event(partial(network.partition, host_index=0), needs_hosts=True),
    "partition-replica": Event(partial(network.partition, host_index=1), needs_hosts=True),
    "cut-link": Event(network.cut_link, needs_hosts=True),
    "full-disk": Event(partial(resources.full_disk, hosts=slice(1)), needs_disks=True),
    "full-disks": Event(partial(resources.full_disk, hosts=slice(None)), needs_disks=True, needs_hosts=True),
    "full-memory": Event(resources.full_memory),
    # These two events also require that their clients stay connected during a proxy restart.
    "maxclients": _plaintext(Event(connections.reach_maxclients)),
    "descriptors": _plaintext(Event(connections.exhaust_descriptors)),
    "full-cache": Event(resources.full_cache, profile=CACHE),
    "eventual-restart-rolling": attrs.evolve(_RESTART_ROLLING, profile=EVENTUAL),
    "eventual-migration": attrs.evolve(_MIGRATION, profile=EVENTUAL),
    "lag+crash-replica": Event(
        partial(outdated_files.after_aof_rewrite, act=outdated_files.crash_stalled_replica), profile=EVENTUAL
    ),
    "lag+crash-primary": _lag_then_crash("primary"),
    "lag+crash-primary+bus": _lag_then_crash("bus", "primary"),
    **{
        name: attrs.evolve(event, profile=LOSSY, workloads=frozenset({"postgres"}))
        for name, event in _FOLLOWING.items()
    },
    "add-host": Event(placement.add_host, is_planned=True, profile=PLACED, needs_hosts=True),
    "drain-host": Event(placement.drain_host, is_planned=True, profile=PLACED, needs_hosts=True),
    "lose-host": Event(placement.lose_host, profile=PLACED, needs_hosts=True),
    "crash-zone": Event(placement.crash_zone, profile=REPLICA_PER_ZONE, needs_hosts=True),
    "partition-zone": Event(placement.partition_zone, profile=REPLICA_PER_ZONE, needs_hosts=True),
}

_WITHOUT_FULL_CACHE = {
    # A cache never rejects writes, and a drain is refused if it would evict keys.
    *("full-memory", "drain-host"),
    # Idle connections use no memory worth measuring.
    *("maxclients", "descriptors"),
    # These processes neither hold nor forward the cache's data.
    *(name for name in _UNCOMPRESSED if "relay" in name or "metrics" in name),
    # The small disks are in a tmpfs, where a full sync keeps both copies in memory.
    *(name for name, event in _UNCOMPRESSED.items() if event.needs_disks),
    *(name for name, event in _UNCOMPRESSED.items() if Port.CACHE not in event.ports),
    *(name for name in _FOLLOWING if "follower" in name or not name.startswith("lossy-")),
}
_WITH_FULL_CACHE = {
    "resync": Event(resources.resync, profile=EVENTUAL),
    **{name: event for name, event in _UNCOMPRESSED.items() if name not in _WITHOUT_FULL_CACHE},
}
"""The events whose peak memory is checked."""
_IN_CONTAINER = {
    "container-stop": _in_container(containers.stop, closes_ports=True),
    "container-early-stop": _in_container(containers.stop_early, closes_ports=True),
    "container-backup": _in_container(_UNCOMPRESSED["backup"].act, closes_ports=False),
}
_WITHOUT_TLS = ("restart-proxy", "restart-rolling", "change-ports", "eventual-restart-rolling")
_WITH_SNAPSHOTS = (
    *("crash-primary", "crash-replica", "crash-primary+replica", "crash-host"),
    *("restart-primary", "restart-replica", "restart-rolling", "restart-host", "migration"),
)

EVENTS: Mapping[str, Event] = {
    **_UNCOMPRESSED,
    **{
        f"latency-{ms}ms": _short_fault(partial(short_faults.degrade, round_trip_ms=ms))
        for ms in ROUND_TRIPS_MS
    },
    **{
        f"packet-loss-{each}": _short_fault(partial(short_faults.degrade, round_trip_ms=2, loss=each / 100))
        for each in LOSS_PERCENTAGES
    },
    "blackout-primary": _short_fault(partial(short_faults.black_out, host_index=0)),
    "blackout-replica": _short_fault(partial(short_faults.black_out, host_index=1)),
    "throttled-processes": _throttle("primary", "bus", "proxy", pause_s=slowness.THROTTLED_PAUSE_S),
    "slow-replica": _throttle("replica", pause_s=slowness.SLOW_REPLICA_PAUSE_S),
    "slow-fsync": Event(slowness.slow_fsync, profile=SLOW_DISKS),
    "stalled-disk": Event(slowness.stall_disk, profile=SLOW_DISKS),
    "reboot-host": _reboot(slice(1)),
    "reboot-late-network": _reboot(slice(1), fault=missing_address),
    "reboot-late-interface": attrs.evolve(
        _reboot(slice(1)), act=network.reboot_with_late_interface, profile=WILDCARD_JOINER
    ),
    **{
        f"reboot-clock-{name}": _reboot(slice(1), fault=partial(wrong_clock, offset_s=each), program=COMPILER)
        for name, each in CLOCK_OFFSETS_S.items()
    },
    "reboot-all": _reboot(slice(None)),
    **{f"power-cut-{each}": _reboot(slice(None), file_system=each) for each in ("ext4", "xfs")},
    **_IN_CONTAINER,
    **{f"acknowledged-{name}": _acknowledged(event) for name, event in _IN_CONTAINER.items()},
    **{f"plaintext-{name}": _plaintext(_UNCOMPRESSED[name]) for name in _WITHOUT_TLS},
    "shift-sizes": Event(shift_sizes, profile=SHIFTING),
    **{f"snapshot-{name}": _after_snapshot(_UNCOMPRESSED[name]) for name in _WITH_SNAPSHOTS},
    "snapshot-lag+crash-replica": _after_snapshot(Event(outdated_files.crash_stalled_replica)),
    **{
        f"readme-{kind}-{hosts}-{name}": event
        for kind, profile in (("store", README_STORE), ("cache", README_CACHE))
        for hosts in (1, 3)
        for name, event in _with_defaults(profile, hosts).items()
    },
    **{f"compressed-{name}": _compressed(_UNCOMPRESSED[name]) for name in COMPRESSED_EVENTS},
    **{f"memory-{name}": _with_full_cache(event) for name, event in _WITH_FULL_CACHE.items()},
}
"""Events with the same profile are adjacent, so that they share a cluster."""
