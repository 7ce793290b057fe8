"""Slot migration between primaries on different hosts."""

import signal
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from typing import Any

import pytest
import redis
from hosts.machines import Host, blocked_replication, connect, wait_for_replicas, wait_for_voters
from support.command_line import pycluster
from support.processes import suspended
from support.waiting import wait_until

from pycluster.chaos.local_host import load_persistent_state
from pycluster.chaos.namespaces import Lan
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.messages.peers import Ballot

KEYS = 2_000
SLOT = 8_338
"""The slot of the hash tag `tag`."""


def newest_map(hosts: tuple[Host, ...]) -> ClusterMap:
    return max((host.cluster_map for host in hosts), key=lambda cluster_map: cluster_map.version)


def shard_of_slot(cluster_map: ClusterMap, slot: int) -> ShardRecord:
    return next(each for each in cluster_map.shards if any(slot in slots for slots in each.slots))


def primary_address(hosts: tuple[Host, ...], slot: int) -> tuple[str, int]:
    """Return the address of a slot's primary, according to the newest cluster map among `hosts`."""
    cluster_map = newest_map(hosts)
    primary = cluster_map.members_by_id[shard_of_slot(cluster_map, slot).primary_id]
    return primary.host, primary.port


def primary_client(hosts: tuple[Host, ...], slot: int) -> Any:
    """Return an application's client for a slot's primary."""
    address, port = primary_address(hosts, slot)
    return hosts[0].setup.client_machine.run(lambda: connect(address, port, **hosts[0].redis_options))


def stores_all_keys(hosts: tuple[Host, ...]) -> bool:
    """Write the keys of `SLOT`. Return False after a lapsed lease or a late acknowledgement."""
    try:
        return bool(primary_client(hosts, SLOT).mset({f"{{tag}}{n}": "x" * 1_000 for n in range(KEYS)}))
    except redis.ResponseError:
        return False


def count_keys(hosts: tuple[Host, ...]) -> int:
    """Return the number of keys in `SLOT` on its current primary."""
    return int(primary_client(hosts, SLOT).execute_command("CLUSTER", "COUNTKEYSINSLOT", SLOT))


def has_all_keys(hosts: tuple[Host, ...]) -> bool:
    """Return whether the slot's primary is reachable and has all keys."""
    try:
        return count_keys(hosts) == KEYS
    except redis.RedisError:
        return False


def start_shards_on_two_hosts(hosts: tuple[Host, ...], *up_args: str) -> tuple[tuple[str, int], ...]:
    """Start and fill a cluster. Return the primary of `SLOT` on the first host, and one on the second."""
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0", *up_args)
    for host in (second, third):
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    # An in-sync replica cannot be promoted until it has applied the cluster-wide settings.
    second.cli.wait_until_healthy()
    source, other = (
        primary_address(hosts, SLOT),
        0 if primary_address(hosts, 0) != primary_address(hosts, SLOT) else 16_383,
    )
    port = primary_address(hosts, other)[1]
    replica = next(
        node
        for node in map(second.node, range(len(second.cli.config.nodes)))
        if node.execute_command("ROLE")[2] == port
    )
    replica.execute_command("CLUSTER", "FAILOVER")
    wait_until(lambda: primary_address(hosts, other)[0] == second.machine.address, "the switchover")
    target = primary_address(hosts, other)
    wait_until(lambda: stores_all_keys(hosts), "the keys to be acknowledged")
    return source, target


@pytest.mark.extended("test_migration_loses_nothing_when_source_or_target_is_killed")
def test_cross_host_migration_keeps_all_keys_when_the_target_host_is_lost(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, third = hosts
    source, target = start_shards_on_two_hosts(hosts, "--consistency", "acknowledged")
    # This host is not the coordinator, so it forwards the request.
    third.cli.succeed("move-slots", str(SLOT), "--to", f"{target[0]}:{target[1]}")
    assert (primary_address(hosts, SLOT), count_keys(hosts)) == (target, KEYS)
    args = ("move-slots", str(SLOT), "--to", f"{source[0]}:{source[1]}", "--dir", str(third.cli.path))
    with subprocess.Popen(
        [*third.machine.command_prefix, *pycluster(), *args], stderr=subprocess.DEVNULL
    ) as moving:
        with lan.isolate(first.machine):
            wait_until(lambda: has_all_keys((second, third)), "the remaining hosts to serve the slot")
        moving.terminate()
    wait_until(lambda: has_all_keys(hosts), "the slot to be served after the host returns")


def promised_ballot(host: Host) -> Ballot:
    return load_persistent_state(host.cli.path).acceptor_state.promised


def suspended_bus(_lan: Lan, host: Host) -> AbstractContextManager[None]:
    return suspended(host.cli.bus, must_survive=True)


@contextmanager
def killed_bus(_lan: Lan, host: Host) -> Iterator[None]:
    assert host.cli.bus.send_signal(signal.SIGKILL)
    yield


def isolated_host(lan: Lan, host: Host) -> AbstractContextManager[None]:
    return lan.isolate(host.machine)


@pytest.mark.extended(reason="test_migration_continues_with_the_next_coordinator")
@pytest.mark.parametrize("fault", [suspended_bus, killed_bus, isolated_host])
@pytest.mark.parametrize("requester", [0, 2], ids=["local", "forwarded"])
def test_move_slots_completes_after_the_coordinator_is_replaced(
    lan: Lan,
    hosts: tuple[Host, ...],
    fault: Callable[[Lan, Host], AbstractContextManager[None]],
    requester: int,
) -> None:
    first, second, _ = hosts
    on_first, on_second = start_shards_on_two_hosts(hosts)
    home = shard_of_slot(newest_map(hosts), SLOT).shard_id
    first.cli.succeed("move-slots", str(SLOT), "--to", f"{on_second[0]}:{on_second[1]}")
    wait_until(lambda: primary_address((hosts[requester],), SLOT) == on_second, "the new map")
    ballot = promised_ballot(second)
    with ThreadPoolExecutor(1) as pool:
        # The migration cannot finish while the source does not reach the target.
        with blocked_replication([second], first):
            args = ("move-slots", str(SLOT), "--to", f"{on_first[0]}:{on_first[1]}")
            moving = pool.submit(hosts[requester].cli.succeed, *args)
            wait_until(lambda: bool(second.cluster_map.shards_by_id[home].imports), "the import")
            with fault(lan, first):
                wait_until(lambda: promised_ballot(second) > ballot, "an election")
        moving.result()
    assert shard_of_slot(newest_map(hosts), SLOT).shard_id == home
    wait_until(lambda: has_all_keys(hosts), "the slot to be served")
