"""A cache on several hosts loads the snapshot of a clean stop only if its shard has taken no write since."""

import pytest
from hosts.machines import Host, wait_for_replicas, wait_for_voters

from pycluster.chaos.hosts import power_cut


@pytest.mark.extended("tests/cluster/test_cache_restarts.py")
def test_cache_survives_a_full_stop_but_a_stopped_replica_revives_nothing(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru")
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    first.set_once_writable("key", "old")
    for host in hosts:
        host.cli.succeed("down")
    for host in hosts:
        host.up()
    wait_for_replicas(first, 2)
    first.set_once_writable("other", "value")
    assert first.get("key") == "old"

    third.cli.succeed("down")
    assert list(third.cli.path.glob("nodes/*/shutdown.rdb"))
    first.set_once_writable("key", "new")
    power_cut(first, second)
    for host in (third, first, second):
        host.up()
    first.set_once_writable("other", "value")
    assert first.get("key") is None
