"""Automatic placement between real hosts."""

from functools import partial

import pytest
from hosts.clients import Counter, cluster_client
from hosts.machines import Host
from support.waiting import wait_until

from pycluster.cluster.map.placement_changes import is_placement_pending

pytestmark = pytest.mark.extended

KEYS = {f"key:{number}": b"x" * 100 for number in range(2_000)}
REDIS_PORT = 6379


def wait_for_layout(host: Host, *, hosts_count: int, shards_count: int, spread: int = 2) -> None:
    """Wait until the plan is complete, and check that every shard is on `spread` hosts."""

    def is_complete() -> bool:
        cluster_map = host.cluster_map
        return len(cluster_map.hosts) == hosts_count and not is_placement_pending(cluster_map)

    def has_advanced(version: int) -> bool:
        return is_complete() or host.cluster_map.version > version

    # A plan has many steps, so the timeout applies to each.
    while not is_complete():
        wait_until(partial(has_advanced, host.cluster_map.version), "the plan's next step")
    cluster_map = host.cluster_map
    assert sum(bool(shard.slots) for shard in cluster_map.shards) == shards_count
    for shard in cluster_map.shards:
        assert len({member.host_id for member in cluster_map.members_by_shard[shard.shard_id]}) == spread


def test_cluster_grows_and_shrinks_without_a_client_error(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--placement", "auto", "--replicas", "1", "--redis-port", str(REDIS_PORT))

    def fill() -> None:
        with cluster_client(first) as client:
            client.mset(KEYS)
        first.connect(REDIS_PORT).set("job", "queued")

    fill()
    with Counter(first).running() as counter:
        second.join(first)
        third.join(first)
        wait_for_layout(first, hosts_count=3, shards_count=3)
        assert "nothing would move" in second.cli.succeed("rebalance", "--dry-run")
        assert "has left the cluster" in first.cli.succeed("remove-host", first.machine.address)
        wait_for_layout(second, hosts_count=2, shards_count=2)
        first.cli.succeed("down")
        count = counter.count
        wait_until(lambda: counter.count > count or bool(counter.errors), "a further write")
    assert not counter.errors
    refusal = second.cli.run("remove-host", third.machine.address)
    assert "would be on 1 host instead of 2" in refusal.stderr

    def check() -> None:
        with cluster_client(second) as client:
            assert client.mget(list(KEYS)) == list(KEYS.values())
        assert third.connect(REDIS_PORT).get("job") == "queued"

    check()


@pytest.mark.parametrize("options", [(), ("--appendonly", "no")], ids=["default", "snapshots"])
def test_keys_survive_a_power_failure_right_after_their_host_was_replaced(
    hosts: tuple[Host, ...], options: tuple[str, ...]
) -> None:
    old, new, _third = hosts
    ports = ("--redis-port", str(REDIS_PORT), "--cache-port", str(REDIS_PORT + 1))
    old.up("--nodes", "2", "--placement", "auto", "--replicas", "1", *ports, *options)
    new.join(old)
    wait_for_layout(new, hosts_count=2, shards_count=2)

    def fill() -> None:
        for port in (REDIS_PORT, REDIS_PORT + 1):
            old.connect(port).mset(KEYS)
        for plan in old.cli.config.nodes:
            old.connect(plan.port, is_admin=True).save()

    def check() -> None:
        for port in (REDIS_PORT, REDIS_PORT + 1):
            assert new.connect(port).exists(*KEYS) == len(KEYS)

    fill()
    new.cli.succeed("remove-host", old.machine.address, "--force")
    new.power_cut()
    old.machine.kill_all()
    new.cli.succeed("up", "--detach")
    check()


def test_replicas_of_a_lost_host_are_rebuilt(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0", "--consistency", "acknowledged")
    second.join(first)
    third.join(first)
    first.cli.succeed("up", "--placement", "auto", "--replicas", "1")
    wait_for_layout(first, hosts_count=3, shards_count=3)
    third.machine.kill_all()
    wait_until(lambda: any(host.is_fenced for host in first.cluster_map.hosts), "the fence")
    first.cli.succeed("recover", "--lost", third.machine.address, "--yes")
    wait_for_layout(first, hosts_count=2, shards_count=2)
    assert first.cli.status()["placement"]["is_done"]


def test_last_host_acknowledges_writes_again_after_recover(hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    first.up("--nodes", "2", "--placement", "auto", "--replicas", "1", "--consistency", "acknowledged")
    second.join(first)
    wait_for_layout(second, hosts_count=2, shards_count=2)

    def fill() -> None:
        with cluster_client(second) as client:
            client.mset(KEYS)

    def check() -> None:
        with cluster_client(second) as client:
            assert client.mget(list(KEYS)) == list(KEYS.values())

    fill()
    first.machine.kill_all()
    second.cli.succeed("recover", "--lost", first.machine.address, "--yes")
    wait_for_layout(second, hosts_count=1, shards_count=1, spread=1)
    check()
    fill()


def test_port_replica_on_the_first_host_is_removed_after_other_hosts_join(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    options = ("--consistency", "acknowledged", "--redis-port", str(REDIS_PORT), "--cache", "120mb")
    first.up("--nodes", "2", "--placement", "auto", "--replicas", "2", *options)
    wait_for_layout(first, hosts_count=1, shards_count=1, spread=1)
    assert len(first.cli.config.nodes) == 4
    queue = first.connect(REDIS_PORT)
    queue.set("job", "queued")
    second.join(first)
    third.join(first)
    wait_for_layout(first, hosts_count=3, shards_count=2, spread=3)
    assert len(first.cluster_map.members) == 9
    wait_until(lambda: "smaller maxmemory" not in first.cli.succeed("status"), "equal limits")
    assert (len(first.cli.config.nodes), queue.getset("job", "done")) == (3, "queued")
    assert "no problems found" in first.cli.succeed("doctor")
