"""A cache on several hosts loads the snapshot of a clean stop only if its shard has taken no write since."""

import pytest
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.hosts import power_cut


def set_on_primary(hosts: tuple[Host, ...], key: str, value: str) -> Host:
    """Set a key and return the host that has accepted it. After a stop, any host may have the primary."""
    writers: list[Host] = []

    def is_written() -> bool:
        writers.extend(host for host in hosts if host.set(key, value) == "")
        return bool(writers)

    wait_until(is_written, f"the write of {key}")
    return writers[-1]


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
    assert set_on_primary(hosts, "other", "value").get("key") == "old"

    third.cli.succeed("down")
    assert list(third.cli.path.glob("nodes/*/shutdown.rdb"))
    set_on_primary((first, second), "key", "new")
    power_cut(first, second)
    for host in (third, first, second):
        host.up()
    assert set_on_primary(hosts, "other", "value").get("key") is None
