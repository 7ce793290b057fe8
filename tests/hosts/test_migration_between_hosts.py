"""Slot migration between primaries on different hosts."""

import subprocess
from typing import Any

import redis
from hosts.machines import Host, connect, wait_for_replicas, wait_for_voters
from support.command_line import pycluster
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

KEYS = 2_000
SLOT = 8_338
"""The slot of the hash tag `tag`."""


def primary_address(hosts: tuple[Host, ...], slot: int) -> tuple[str, int]:
    """Return the address of a slot's primary, according to the newest cluster map among `hosts`."""
    cluster_map = max((host.cluster_map for host in hosts), key=lambda cluster_map: cluster_map.version)
    shard = next(each for each in cluster_map.shards if any(slot in slots for slots in each.slots))
    primary = cluster_map.members_by_id[shard.primary_id]
    return primary.host, primary.port


def primary_client(hosts: tuple[Host, ...], slot: int) -> Any:
    """Return a client for a slot's primary, connected from the machine of the first host."""
    address, port = primary_address(hosts, slot)
    return hosts[0].machine.run(lambda: connect(address, port))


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


def test_cross_host_migration_keeps_all_keys_when_the_target_host_is_lost(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0", "--consistency", "acknowledged")
    for host in (second, third):
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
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
