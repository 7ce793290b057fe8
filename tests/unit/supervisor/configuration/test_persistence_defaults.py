"""Which persistence a shard gets, by its kind, the user's settings and the host's history."""

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.node.settings.assignment import Assignment
from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT
from pycluster.runtime.shard_kind import is_cache
from pycluster.supervisor.changes.persistence_upgrade import with_aofs_that_fit, with_shard_defaults
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.persistence_defaults import inherited_marks
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.monitoring.aof_space import DiskSpace, waiting_ports

STORE, CACHE = ("store", "", "yes"), ("cache", "", "no")
SNAPSHOTS = (None, SAVE_POINTS_DEFAULT, None)
EVICTING = {"maxmemory-policy": "allkeys-lru"}
DEFAULTED = ("save", "stop-writes-on-bgsave-error")


def _config(settings: dict[str, str], ports: str = "redis:6379") -> ClusterConfig:
    return attrs.evolve(port_options(ports), nodes=2, settings=settings).new_config()


def _persistence(config: ClusterConfig, port: int = 0) -> tuple[str | None, ...]:
    return tuple(map(shard_settings(config, port).values.get, ("persistence-default", "save", "appendonly")))


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, False),
        ({"maxmemory-policy": "volatile-lru"}, False),
        ({"maxmemory-policy": "ALLKEYS-LFU", "eviction-protect": ""}, True),
        ({**EVICTING, "eviction-protect": "jobs:*"}, False),
    ],
)
def test_only_a_shard_that_may_evict_any_key_is_a_cache(settings: dict[str, str], expected: bool) -> None:
    assert is_cache(settings) == expected


def test_each_shard_gets_the_default_of_its_kind() -> None:
    config = _config(EVICTING, "redis:6379 memcached:11211")
    assert [_persistence(config, port) for port in (0, 6379, 11211)] == [CACHE, STORE, CACHE]


@pytest.mark.parametrize("kind", [{}, EVICTING])
@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("appendonly", "no", (None, SAVE_POINTS_DEFAULT, "no")),
        ("appendonly", "yes", (None, SAVE_POINTS_DEFAULT, "yes")),
        ("save", "", (None, "", None)),
        ("save", SAVE_POINTS_DEFAULT, SNAPSHOTS),
    ],
)
def test_one_explicit_setting_replaces_the_whole_default(
    kind: dict[str, str], name: str, value: str, expected: tuple[str | None, ...]
) -> None:
    config = _config(kind)
    routes = (
        _config({**kind, name: value}),
        config.with_settings({name: value}),
        config.with_cluster_wide_change({name: value}),
        config.with_cluster_wide_change({f"port 0 {name}": value}),
    )
    assert {_persistence(each) for each in routes} == {expected}


def test_store_that_becomes_a_cache_keeps_its_aof_on_a_joining_host_too() -> None:
    config = _config({}).with_settings(EVICTING)
    assert _persistence(config) == STORE
    assert _persistence(attrs.evolve(config, defaulted=inherited_marks(config.defaulted))) == STORE


def test_upgrade_keeps_save_points_and_adds_only_the_aofs_that_fit() -> None:
    old = attrs.evolve(_config(EVICTING, "redis:6379 redis:6380"), defaulted=DEFAULTED)
    assert {_persistence(old, port) for port in (0, 6379, 6380)} == {SNAPSHOTS}
    config = with_shard_defaults(old, has_save_option=False)
    config = with_aofs_that_fit(config, {6379: DiskSpace(1, 1), 6380: DiskSpace(2, 1)})
    expected = [CACHE, ("store", SAVE_POINTS_DEFAULT, "yes"), SNAPSHOTS]
    assert [_persistence(config, port) for port in (0, 6379, 6380)] == expected
    assert waiting_ports(config) == [6380]


@pytest.mark.parametrize(("has_save_option", "expected"), [(False, CACHE), (True, SNAPSHOTS)])
def test_upgrade_recognizes_the_defaults_that_a_joining_host_has_copied(
    has_save_option: bool, expected: tuple[str | None, ...]
) -> None:
    joined = attrs.evolve(_config(EVICTING), defaulted=(), bus_port=7100)
    assert _persistence(with_shard_defaults(joined, has_save_option=has_save_option)) == expected


def test_cluster_stored_without_save_gets_no_default() -> None:
    config = with_shard_defaults(attrs.evolve(_config({}), settings={}, defaulted=()), has_save_option=False)
    assert _persistence(config) == (None, None, None)


def test_change_of_the_default_is_pending_as_the_settings_that_it_determines() -> None:
    assignment = Assignment(shard_settings(_config(EVICTING), 0).values, 1)
    assignment.assign(shard_settings(attrs.evolve(_config(EVICTING), defaulted=DEFAULTED), 0).values, 1, ())
    assert assignment.pending == {"save", "appendonly", "protected-mode"}
