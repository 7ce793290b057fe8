"""Saving a cluster's settings in a backup and restoring them to another cluster."""

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import as_entries
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING
from pycluster.transfer.backup.manifest import DataSet, Manifest
from pycluster.transfer.backup.saved_settings import (
    missing_ports,
    portable_settings,
    restore_options,
    with_keyspace_settings,
)


def cluster(given: dict[str, str], cluster_wide: dict[str, str] | None = None) -> ClusterConfig:
    """Return a cluster with the `given` settings from `up` and cluster-wide settings from `config set`."""
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=1, replicas=0, settings=given, log_format="text"
    )
    return config.with_cluster_wide_change(cluster_wide or {})


def settings_to_restore(source: ClusterConfig, target: ClusterConfig) -> UpOptions:
    settings, data = portable_settings(source), (DataSet(parts=()),)
    manifest = Manifest(release="", unix_ms=0, source="", data=data, settings=settings, cache=source.cache)
    return restore_options(target, manifest, data)[0]


def restored(source: ClusterConfig, target: ClusterConfig) -> ClusterConfig:
    return settings_to_restore(source, target).with_settings(target)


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


def test_client_value_is_discarded_only_if_the_backup_has_that_setting() -> None:
    target = cluster({"timeout": "5"}, {"port 0 timeout": "7", "port 0 hz": "23"})
    options = settings_to_restore(cluster({"timeout": "5"}), target)
    assert options == UpOptions(client_settings={"port 0 timeout": None})


def test_defaults_in_an_older_backup_of_a_server_are_ignored() -> None:
    stored = {"appendonly": "no", "maxmemory": "0", "save": "3600 1 300 100 60 10000"}
    manifest = Manifest(release="", unix_ms=0, source="redis://host:6379", data=(), settings=stored)
    target = cluster({"appendonly": "yes", "maxmemory": "40mb", "save": "1 1"})
    assert restore_options(target, manifest, [DataSet(parts=())]) == (UpOptions(), [])


def test_ports_of_an_older_backup_are_derived_from_its_data_sets() -> None:
    data = (
        DataSet(plain_port=1, parts=()),
        DataSet(plain_port=2, parts=(), settings={"maxmemory-policy": "noeviction"}),
        DataSet(plain_port=3, parts=(), is_memcached=True),
    )
    manifest = Manifest(release="", unix_ms=0, source="", data=data)
    assert missing_ports(cluster({}), manifest, data) == [
        Port(1, "plain"),
        Port(2, "redis"),
        Port(3, "memcached"),
    ]


def test_memory_limit_of_a_server_applies_only_to_the_port_that_receives_its_keys() -> None:
    stored = {"maxmemory": "40mb", "appendonly": "yes"}
    manifest = Manifest(
        release="", unix_ms=0, source="redis://host:6379", data=(), settings=stored | {"hz": "20"}
    )
    options, skipped = restore_options(cluster({}), manifest, [DataSet(plain_port=6379, parts=())])
    assert (options, skipped) == (UpOptions(port_settings={6379: stored}), ["hz"])


def test_restore_leaves_already_matching_settings_unchanged() -> None:
    saving = cluster({"save": "900 1", STOP_WRITES_SETTING: "no"})
    assert restored(saving, cluster({})).settings == saving.settings
    policy = {"maxmemory-policy": "noeviction"}
    cache = cluster(policy).with_cache_budget("64mb", keeps_policy=True)
    assert restored(cache, cluster(policy)).settings == cache.settings


def test_protected_mode_is_not_lifted() -> None:
    assert settings_to_restore(cluster({"protected-mode": "no", "hz": "20"}), cluster({})).settings == {
        "hz": "20"
    }


def test_explicit_maxmemory_is_restored_instead_of_the_cache_size() -> None:
    settings = settings_to_restore(cluster({}, {"maxmemory": "80mb"}).with_cache_budget("64mb"), cluster({}))
    assert (settings.settings, settings.cache) == ({"maxmemory": "80mb"}, None)
