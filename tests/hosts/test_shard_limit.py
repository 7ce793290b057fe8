"""A shard holds no more than its smallest node allows, on hosts with unequal shares."""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import Any

import pytest
import redis
from hosts.machines import (
    BUS_PORT,
    PORT,
    Host,
    wait_for_placement,
    wait_for_replicas,
    wait_for_voters,
)
from support.advice import advised_commands, wait_for_report
from support.waiting import wait_until

MIB = 1 << 20
VALUE = bytes(32_000)
NO_SNAPSHOTS = ("--save", "")


def limit_mib(host: Host) -> float:
    return float(host.node().info("memory")["maxmemory"] / MIB)


def fill(host: Host, size_mib: int) -> None:
    node = host.connect(PORT)
    for number in range(size_mib * MIB // len(VALUE)):
        node.set(f"key:{number}", VALUE)


@contextmanager
def peak_memory(node: Any) -> Iterator[list[int]]:
    """Sample a node's `used_memory` until the block exits."""
    samples, is_done = [0], Event()

    def sample() -> None:
        while not is_done.wait(0.005):
            samples.append(node.info("memory")["used_memory"])

    with ThreadPoolExecutor() as pool:
        future = pool.submit(sample)
        try:
            yield samples
        finally:
            is_done.set()
        future.result()


@pytest.mark.extended
def test_primary_enforces_the_limit_of_a_smaller_replica(hosts: tuple[Host, ...]) -> None:
    large, small, _third = hosts
    large.up("--nodes", "1", "--replicas", "0", "--cache", "48mb", *NO_SNAPSHOTS)
    small.join(large, "--nodes", "1", "--cache", "32mb")
    wait_for_replicas(large, 1)
    wait_until(lambda: limit_mib(large) == 32, "the smaller limit")
    smallest = f"{small.machine.address}:{PORT}"
    assert large.node().config_get("maxmemory") == {"maxmemory": str(48 * MIB)}
    fill(large, 48)
    assert large.node().wait(1, 60_000) == 1
    assert small.node().info("memory")["used_memory"] < 1.05 * 32 * MIB
    for host in (large, small):
        wait_for_report(host.cli, "status", lambda text: f"smaller maxmemory of {smallest}" in text)
        assert f"at most 32.0 MiB, because {smallest}" in host.cli.run("doctor").stdout
        [capacity] = json.loads(host.cli.run("status", "--json").stdout)["capacities"]
        assert (capacity["capacity_bytes"], capacity["smallest_nodes"]) == (32 * MIB, [smallest])

    # The limit outlives the replica's host, and the primary's process and bus.
    small.power_cut()
    large.cli.succeed("down")
    large.cli.succeed("up", "--detach", "--cache", "64mb")
    assert limit_mib(large) == 32
    small.cli.succeed("up", "--detach")
    wait_for_replicas(large, 1)

    small.cli.succeed("up", "--cache", "40mb")
    wait_until(lambda: limit_mib(large) == 40, "the raised limit")
    fill(large, 40)
    assert "will be evicted" in small.cli.run("up", "--cache", "32mb", "--yes").stderr

    small.cli.succeed("remove-node", str(PORT), "--force")
    wait_until(lambda: limit_mib(large) == 64, "the capacity to return")


@pytest.mark.extended
def test_join_of_a_smaller_host_announces_evictions_and_a_stopped_queue(hosts: tuple[Host, ...]) -> None:
    large, small, _third = hosts
    large.up("--nodes", "1", "--replicas", "0", "--redis-port", "6379", "--cache", "96mb", *NO_SNAPSHOTS)
    fill(large, 30)
    queue = large.connect(6379)
    for _ in range(25 * MIB // len(VALUE)):
        queue.rpush("jobs", VALUE)
    join = ("--join", f"{large.machine.address}:{BUS_PORT}", "--secret-file", str(large.cli.path / "secret"))
    location = ("--bind", small.machine.address, "--port", str(PORT), "--bus-port", str(BUS_PORT))
    command = ("up", "--detach", *location, *join, "--cache", "40mb")
    assert small.cli.run(*command).returncode == 2
    assert len(large.cluster_map.hosts) == 1
    result = small.cli.run(*command, "--yes")
    warnings = result.stderr
    assert result.returncode == 0, warnings
    assert re.search(r"the shard of \S+ will be limited to 20 MiB.* will be evicted", warnings), warnings
    assert re.search(r"port 6379 will be limited to 20 MiB.* writes will fail with OOM", warnings), warnings
    wait_for_report(small.cli, "status", lambda text: "at which its primary refuses writes" in text)
    assert small.cli.run("doctor").returncode == 1


@pytest.mark.extended
def test_promoted_replica_refuses_writes_at_the_limit_of_the_failed_primary(hosts: tuple[Host, ...]) -> None:
    small, large, third = hosts
    small.up("--nodes", "1", "--replicas", "0", "--maxmemory", "24mb", *NO_SNAPSHOTS)
    for host in (large, third):
        host.join(small, "--nodes", "1", "--maxmemory", "64mb")
    wait_for_voters(large, 3)
    wait_for_replicas(large, 2)
    wait_until(lambda: limit_mib(large) == limit_mib(third) == 24, "the smaller limit")
    small.power_cut()
    wait_until(lambda: "" in (large.set("key", "value"), third.set("key", "value")), "the failover")
    primary = large if large.node().role()[0] == "master" else third
    with pytest.raises(redis.OutOfMemoryError):
        fill(primary, 24)
    assert primary.node().info("stats")["evicted_keys"] == 0
    smallest = f"{small.machine.address}:{PORT}"
    [command] = advised_commands(primary.cli, f"maxmemory (24.0 MiB, set by {smallest})")
    small.cli.succeed("up", "--detach", "--maxmemory", "32mb")
    assert "up --cache SIZE" in command
    primary.set_once_writable("large", "x" * 4 * MIB)
    assert limit_mib(primary) == 32


@pytest.mark.extended
def test_full_cache_shrinks_before_it_syncs_a_smaller_replacement(hosts: tuple[Host, ...]) -> None:
    first, lost, small = hosts
    first.up("--nodes", "1", "--placement", "auto", "--replicas", "1", "--cache", "64mb", *NO_SNAPSHOTS)
    lost.join(first)
    wait_for_replicas(first, 1)
    small.join(first, "--nodes", "1", "--cache", "40mb")
    wait_for_voters(first, 3)
    wait_for_placement(*hosts)
    fill(first, 64)
    assert limit_mib(first) == 64
    with peak_memory(small.node()) as samples:
        lost.machine.kill_all()
        wait_until(lambda: any(each.is_fenced for each in first.cluster_map.hosts), "the fence")
        first.cli.succeed("recover", "--yes", "--lost", lost.machine.address)
        wait_until(lambda: small.node().info("replication").get("master_link_status") == "up", "the sync")
        wait_for_placement(first, small)
    assert 20 * MIB < max(samples) < 1.05 * 40 * MIB
    assert (limit_mib(first), small.node().dbsize()) == (40, first.node().dbsize())


@pytest.mark.extended
def test_host_refuses_the_replica_of_a_queue_that_does_not_fit(hosts: tuple[Host, ...]) -> None:
    first, small, _third = hosts
    options = ("--nodes", "1", "--placement", "auto", "--replicas", "1", "--redis-port", "6379")
    first.up(*options, "--cache", "128mb", *NO_SNAPSHOTS)
    queue = first.connect(6379)
    for _ in range(30 * MIB // len(VALUE)):
        queue.rpush("jobs", VALUE)
    small.join(first, "--cache", "48mb")
    command = advised_commands(first.cli, "cannot evict, but a replica's maxmemory", SIZE="128mb")[-1]
    assert queue.rpush("jobs", VALUE)
    small.cli.succeed(*command.split()[1:])
    wait_for_replicas(first, 1)
