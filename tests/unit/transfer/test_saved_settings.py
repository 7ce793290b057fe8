"""Saving a cluster's settings in a backup and restoring them to another cluster."""

import pytest

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import as_entries
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING
from pycluster.transfer.backup.early_settings import split_early_settings
from pycluster.transfer.backup.manifest import DataSet, Manifest
from pycluster.transfer.backup.saved_settings import (
    Settings,
    describe_changes,
    describe_client_settings,
    differing_settings,
    portable_settings,
    with_keyspace_settings,
)


def cluster(given: dict[str, str], cluster_wide: dict[str, str] | None = None) -> ClusterConfig:
    """Return a cluster with the `given` settings from `up` and cluster-wide settings from `config set`."""
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=1, replicas=0, settings=given, log_format="text"
    )
    return config.with_cluster_wide_change(cluster_wide or {})


def settings_to_restore(source: ClusterConfig, target: ClusterConfig, *data: DataSet) -> Settings:
    settings = portable_settings(source)
    manifest = Manifest(release="", unix_ms=0, source="", data=data, settings=settings, cache=source.cache)
    return differing_settings(target, manifest, data)


def restored(source: ClusterConfig, target: ClusterConfig) -> ClusterConfig:
    return settings_to_restore(source, target).options().with_settings(target)


def test_config_set_overrides_of_defaults_are_saved() -> None:
    assert portable_settings(cluster({})) == {}
    assert portable_settings(cluster({}, {"save": "900 1"})) == {"save": "900 1", STOP_WRITES_SETTING: "yes"}
    assert portable_settings(cluster({}, {STOP_WRITES_SETTING: "yes"})) == {STOP_WRITES_SETTING: "yes"}


def test_only_secrets_and_per_host_settings_are_omitted() -> None:
    portable = {"rdb-del-sync-files": "yes", "import-mode": "no", "max-new-tls-connections-per-cycle": "2"}
    names = ("requirepass", "tls-key-file-pass", "aclfile", "cluster-config-file", "availability-zone")
    assert portable_settings(cluster(portable | dict.fromkeys(names, "x"))) == portable


def test_settings_of_a_port_that_this_host_has_not_opened_are_saved() -> None:
    facts = {"port 6379": "redis", "port 6379 setting maxmemory": "50mb", "port 11211": "memcached 11211 0"}
    by_clients = {"port 6379 hz": "23", "port 6379 masterauth": "secret", "port 0 save": ""}
    config = cluster({}, {**as_entries(facts), **by_clients})
    slots, redis, memcached = (
        with_keyspace_settings(DataSet(plain_port=port, parts=()), config) for port in (0, 6379, 11211)
    )
    assert (slots.settings, slots.client_settings) == ({}, {"save": ""})
    assert redis.settings == {"maxmemory": "50mb", "maxmemory-policy": "noeviction"}
    assert redis.client_settings == {"hz": "23"}
    assert (redis.is_memcached, memcached.is_memcached) == (False, True)


def test_client_value_replaces_the_port_option_in_a_backup() -> None:
    facts = {"port 6379": "redis", "port 6379 setting maxmemory-policy": "allkeys-lru"}
    config = cluster({}, {**as_entries(facts), "port 6379 maxmemory-policy": "noeviction"})
    data = with_keyspace_settings(DataSet(plain_port=6379, parts=()), config)
    assert data.settings == {"maxmemory-policy": "noeviction"}


def test_client_value_that_overrides_the_restored_settings_is_reported() -> None:
    target, data = cluster({}, {"port 0 timeout": "7"}), DataSet(parts=())
    [warning] = describe_client_settings(target, data, applies_settings=True)
    assert "`CONFIG SET timeout 7` still applies to the sharded nodes" in warning
    assert describe_client_settings(target, data, applies_settings=False) == []


def test_memory_limit_of_a_server_applies_only_to_the_port_that_receives_its_keys() -> None:
    stored = {"maxmemory": "40mb", "appendonly": "yes"}
    manifest = Manifest(release="", unix_ms=0, source="redis://host:6379", data=(), settings=stored)
    settings = differing_settings(cluster({}), manifest, [DataSet(plain_port=6379, parts=())])
    assert (settings.shared, settings.by_port) == ({"appendonly": "yes"}, {6379: {"maxmemory": "40mb"}})


def test_restore_leaves_already_matching_settings_unchanged() -> None:
    saving = cluster({"save": "900 1", STOP_WRITES_SETTING: "no"})
    assert restored(saving, cluster({})).settings == saving.settings
    policy = {"maxmemory-policy": "noeviction"}
    cache = cluster(policy).with_cache_budget("64mb", keeps_policy=True)
    assert restored(cache, cluster(policy)).settings == cache.settings


def test_explicit_maxmemory_is_restored_instead_of_the_cache_size() -> None:
    settings = settings_to_restore(cluster({}, {"maxmemory": "80mb"}).with_cache_budget("64mb"), cluster({}))
    assert (settings.shared, settings.cache) == ({"maxmemory": "80mb"}, None)


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        (Settings(shared={"maxmemory": "80mb"}), ["maxmemory", "maxmemory-policy", "value-compression"]),
        (Settings(shared={"maxmemory": "0"}), ["maxmemory", "maxmemory-policy", "value-compression"]),
        (Settings(cache="80mb"), ["maxmemory-policy", "value-compression", "cache"]),
        (Settings(shared={"maxmemory": "20mb"}), ["value-compression"]),
        (Settings(cache="20mb"), ["value-compression"]),
    ],
)
def test_only_settings_that_add_capacity_precede_the_keys(limits: Settings, expected: list[str]) -> None:
    target = cluster({"maxmemory": "40mb"})
    others = {"maxmemory-policy": "allkeys-lfu", "value-compression": "yes", "timeout": "5"}
    settings = Settings(shared={**limits.shared, **others}, cache=limits.cache)
    early, late = split_early_settings(settings, target, lambda some: some.options().with_settings(target))
    assert early.names == expected
    assert sorted(early.names + late.names) == sorted(settings.names)


def test_dry_run_lists_each_change_with_old_and_new_value() -> None:
    target = cluster({}, {"timeout": "5"}).with_cache_budget("64mb")
    port = DataSet(plain_port=6379, parts=(), settings={"maxmemory": "20mb"})
    settings = settings_to_restore(cluster({"timeout": "77", "maxmemory": "80mb"}, {}), target, port)
    assert sorted(describe_changes(target, settings)) == [
        "cache would be none, currently 64mb",
        "maxmemory of port 6379 would be 20mb",
        "maxmemory would be 80mb",
        "timeout would be 77, currently 5",
    ]
    assert describe_changes(target, settings_to_restore(target, target)) == []
