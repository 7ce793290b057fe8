"""Which persistence a shard gets, by its kind, the user's settings and the host's history."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT, resolve_node
from pycluster.runtime.shard_kind import is_cache, saves_only_at_stop
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.persistence_upgrade import with_aofs_that_fit, with_shard_defaults
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.persistence_defaults import inherited_marks
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.migrations.save_without_aof import migrate_host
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


def _routes(kind: dict[str, str], name: str, value: str) -> tuple[ClusterConfig, ...]:
    config = _config(kind)
    return (
        _config({**kind, name: value}),
        config.with_settings({name: value}),
        config.with_cluster_wide_change({name: value}),
        config.with_cluster_wide_change({f"port 0 {name}": value}),
    )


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
    ],
)
def test_explicit_appendonly_replaces_the_default(
    kind: dict[str, str], name: str, value: str, expected: tuple[str | None, ...]
) -> None:
    assert {*map(_persistence, _routes(kind, name, value))} == {expected}


@pytest.mark.parametrize("save", ["", "900 1", SAVE_POINTS_DEFAULT])
def test_save_decides_only_snapshots(save: str) -> None:
    assert {*map(_persistence, _routes({}, "save", save))} == {("store", save, "yes")}
    caches = _routes(EVICTING, "save", save)
    assert {*map(_persistence, caches)} == {("cache", save, "no")}
    assert {saves_only_at_stop(shard_settings(each, 0).values) for each in caches} == {not save}
    stores = (each.with_settings({"maxmemory-policy": "noeviction"}) for each in caches)
    assert {*map(_persistence, stores)} == {("store", save, "yes")}


def test_cluster_without_save_points_still_has_persistence() -> None:
    assert _config({}).with_cluster_wide_change({"save": ""}).has_persistence
    assert not _config({}).with_cluster_wide_change({"save": "", "appendonly": "no"}).has_persistence


@pytest.mark.parametrize(
    ("stored", "options", "expected"),
    [
        (None, UpOptions(settings={"save": ""}), (None, "", "no")),
        (None, UpOptions(settings={"save": "", "appendonly": "yes"}), (None, "", "yes")),
        (None, UpOptions(settings={"save": "900 1"}), ("store", "900 1", "yes")),
        ({}, UpOptions(settings={"save": ""}), (None, "", "no")),
        ({"appendonly": "yes"}, UpOptions(settings={"save": ""}), (None, "", "yes")),
        ({}, UpOptions(settings={"save": ""}, is_restore=True), STORE),
    ],
)
def test_empty_save_option_implies_appendonly_no_unless_that_is_given(
    stored: dict[str, str] | None, options: UpOptions, expected: tuple[str | None, ...]
) -> None:
    seen = Observation(path=Path(), supplies=Supplies(), config=None if stored is None else _config(stored))
    assert _persistence(make_plan(options, seen).config) == expected


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ({"save": "900 1"}, ("store", "900 1", "yes")),
        ({"appendonly": "no"}, ("none", SAVE_POINTS_DEFAULT, "no")),
        ({"appendonly": "no", "save": ""}, ("none", "", "no")),
    ],
)
def test_only_a_saved_appendonly_replaces_the_default_of_a_node(
    overrides: dict[str, str], expected: tuple[str, ...]
) -> None:
    values = resolve_node(shard_settings(_config({}), 0), overrides).values
    assert tuple(values[name] for name in ("persistence-default", "save", "appendonly")) == expected


def test_store_that_becomes_a_cache_keeps_its_aof_on_a_joining_host_too() -> None:
    config = _config({}).with_settings(EVICTING)
    assert _persistence(config) == STORE
    assert _persistence(attrs.evolve(config, defaulted=inherited_marks(config.defaulted))) == STORE


def test_upgrade_keeps_save_points_and_adds_only_the_aofs_that_fit() -> None:
    old = attrs.evolve(_config(EVICTING, "redis:6379 redis:6380"), defaulted=DEFAULTED)
    assert {_persistence(old, port) for port in (0, 6379, 6380)} == {SNAPSHOTS}
    config = with_shard_defaults(old)
    config = with_aofs_that_fit(config, {6379: DiskSpace(1, 1), 6380: DiskSpace(2, 1)})
    expected = [CACHE, ("store", SAVE_POINTS_DEFAULT, "yes"), SNAPSHOTS]
    assert [_persistence(config, port) for port in (0, 6379, 6380)] == expected
    assert waiting_ports(config) == [6380]


@pytest.mark.parametrize(
    ("has_save_option", "expected"), [(False, CACHE), (True, (None, SAVE_POINTS_DEFAULT, "no"))]
)
def test_upgrade_recognizes_the_defaults_that_a_joining_host_has_copied(
    has_save_option: bool, expected: tuple[str | None, ...]
) -> None:
    joined = attrs.evolve(_config(EVICTING), defaulted=(), bus_port=7100)
    joined, _record = migrate_host(joined, LastStart(options=("save",) if has_save_option else ()))
    assert _persistence(with_shard_defaults(joined)) == expected


def test_cluster_stored_without_save_gets_no_default() -> None:
    config = with_shard_defaults(attrs.evolve(_config({}), settings={}, defaulted=()))
    assert _persistence(config) == (None, None, None)
