"""The default persistence reaches hosts that join, and the hosts of an upgraded cluster."""

import attrs
import pytest
from hosts.machines import Host, wait_for_replicas
from support.waiting import wait_until

from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT


def _persistence(host: Host) -> tuple[str, str]:
    values = host.node().config_get("save", "appendonly")
    return values["save"], values["appendonly"]


@pytest.mark.extended
def test_joined_and_upgraded_hosts_have_the_default_until_appendonly_is_set(hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    assert [*map(_persistence, (first, second))] == [("", "yes")] * 2

    # With release 0.9.0, only the first host knew that its save points were a default.
    for host, defaulted in ((second, ()), (first, ("save", "stop-writes-on-bgsave-error"))):
        host.stop()
        host.cli.directory.write_config(attrs.evolve(host.cli.config, defaulted=defaulted))
    first.cli.succeed("up", "--detach")
    second.cli.succeed("up", "--detach")
    upgraded = [(SAVE_POINTS_DEFAULT, "yes")] * 2
    wait_until(lambda: [*map(_persistence, (first, second))] == upgraded, "an AOF on both hosts")

    first.cli.succeed("up", "--save", "900 1")
    assert [*map(_persistence, (first, second))] == [("900 1", "yes")] * 2
    first.cli.succeed("up", "--save", "")
    assert [*map(_persistence, (first, second))] == [("", "no")] * 2


@pytest.mark.extended
def test_cache_becomes_a_store_once_other_hosts_have_their_aofs(hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory-policy", "allkeys-lru")
    second.join(first)
    wait_for_replicas(first, 1)
    first.set_once_writable("key", "value")
    second.node().config_set("rdb-key-save-delay", 1_500_000)
    first.cli.succeed("up", "--maxmemory-policy", "noeviction")
    assert second.node().info("persistence")["aof_base_size"] > 0
