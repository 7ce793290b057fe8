"""The planner's warnings of lower durability, lower consistency and disconnected TLS clients."""

import attrs
import pytest

from pycluster.supervisor.changes.checks.guarantees import (
    describe_tls_disconnects,
    describe_weaker_guarantees,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.ports import Port


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (
            {},
            {"save": "", "appendonly": "no"},
            "the sharded nodes and port 6379: without snapshots or an AOF",
        ),
        ({"appendonly": "yes"}, {"appendonly": "no"}, "without the AOF"),
        ({"appendonly": "yes"}, {"appendfsync": "no"}, "appendfsync no"),
        ({"consistency": "acknowledged"}, {"consistency": "eventual"}, "lower consistency"),
    ],
)
def test_only_the_weakening_direction_warns(old: dict[str, str], new: dict[str, str], expected: str) -> None:
    strong = UpOptions(ports=(Port(6379, "redis"),), settings=old).new_config()
    weak = strong.with_settings(new)
    [warning] = describe_weaker_guarantees(strong, weak)
    assert expected in warning
    assert describe_weaker_guarantees(weak, strong) == []


@pytest.mark.parametrize("certificate", ["", "server.crt"])
def test_replaced_proxy_threads_warn_only_with_tls(certificate: str) -> None:
    before = UpOptions(ports=(Port(6380, "cache"),), settings={"tls-cert-file": certificate}).new_config()
    for after in (
        attrs.evolve(before, proxy_workers=3),
        before.with_ports([Port(6380, "cache", timeout_ms=1)]),
        before.with_settings({"cluster-node-timeout": "30000"}),
    ):
        assert bool(describe_tls_disconnects(before, after)) == bool(certificate)
    assert describe_tls_disconnects(before, before.with_settings({"hz": "20"})) == []


def test_node_timeout_does_not_disconnect_a_port_with_its_own_timeout() -> None:
    ports = (Port(6379, "redis"), Port(6380, "cache", timeout_ms=1_000))
    before = UpOptions(ports=ports, settings={"tls-cert-file": "server.crt"}).new_config()
    [warning] = describe_tls_disconnects(before, before.with_settings({"cluster-node-timeout": "30000"}))
    assert "port 6379" in warning


def test_lower_consistency_of_one_port_warns() -> None:
    weak = UpOptions(ports=(Port(6379, "redis"),)).new_config()
    strong = weak.with_port_settings({6379: {"consistency": "acknowledged"}})
    [warning] = describe_weaker_guarantees(strong, weak)
    assert "lower consistency for port 6379" in warning
    assert describe_weaker_guarantees(weak, strong) == []


@pytest.mark.parametrize("setting", [{"appendonly": "no"}, {"save": "60 1"}])
def test_periodic_snapshots_of_a_cache_warn(setting: dict[str, str]) -> None:
    cache = UpOptions(settings={"maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"}).new_config()
    [warning] = describe_weaker_guarantees(cache, cache.with_settings(setting))
    assert "revives deleted and replaced values" in warning
