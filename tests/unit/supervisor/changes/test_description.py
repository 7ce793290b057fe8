"""The facts of the cluster's description: their round trip, the migration, outdated starts and duties."""

import itertools

import attrs
import pytest
from unit.cluster.test_recovery import LOST, two_host_cluster_map
from unit.supervisor.port_options import port_options

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.description.duties import describe_duties
from pycluster.supervisor.changes.description.reconciliation import facts_to_commit
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import CACHE_POLICY, Facts, as_entries, differences
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.port_entries import port_entries
from pycluster.supervisor.configuration.port_facts import conflicting_ports, describe_ports, with_port_facts
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.duties import (
    BACKUP_COUNT,
    BACKUP_INTERVAL,
    check_duties_continue,
    describe_scope,
    ended_duties,
)
from pycluster.supervisor.directory.migrations.description import resolve_disagreements
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import InputError

LRU = {"maxmemory-policy": "allkeys-lru"}
POLICY = "port 6379 setting maxmemory-policy"
STAYING = next(host.host_id for host in two_host_cluster_map().hosts if host.host_id != LOST)
REDIS = port_options("redis:6379,timeout=9")
VARIANTS = [
    REDIS,
    port_options("plain:6379,maxmemory-policy=allkeys-lru"),
    port_options("plain:6379 memcached:6380=6379/3"),
    port_options("redis:6379 cache:6380,timeout=2"),
    port_options("redis:6379 proxy:6380=6379 proxy:6381,transactions=per-shard"),
    port_options("redis:6379 memcached:6380=cluster/2"),
]


def config_of(options: UpOptions) -> ClusterConfig:
    return attrs.evolve(options, nodes=1, replicas=0).new_config()


def map_with(facts: Facts) -> ClusterMap:
    cluster_map = two_host_cluster_map()
    return ChangeSettings(since=cluster_map.settings.version, given=as_entries(facts)).apply(cluster_map)


def follower(name: str) -> FollowerSettings:
    return FollowerSettings(dsn="postgresql://user:secret@db/shop", name=name, tables=("orders",))


def test_host_with_any_ports_reaches_any_description() -> None:
    for old, new in itertools.product([*map(config_of, (UpOptions(), *VARIANTS))], map(config_of, VARIANTS)):
        facts = describe_ports(new) | differences(describe_ports(old), describe_ports(new))
        after = with_port_facts(old, facts)
        assert describe_ports(after) == describe_ports(new)
        assert after.ports == new.ports
        assert after.nodes == old.nodes
        assert with_port_facts(after, facts) == after


@pytest.mark.parametrize("definition", ["", "cache", "memcached 0 0"])
def test_description_never_removes_a_shard(definition: str) -> None:
    config, facts = config_of(REDIS), {"port 6379": definition, POLICY: "allkeys-lru"}
    assert with_port_facts(config, facts) == config
    assert conflicting_ports(config, facts) == ([6379] if definition else [])


def test_facts_are_no_settings_of_nodes() -> None:
    config = config_of(REDIS)
    entries = as_entries(describe_ports(config))
    assert not port_entries(entries)
    assert config.with_cluster_wide_change(entries).settings == config.settings


def test_cache_policy_applies_to_sharded_nodes_of_a_host_without_the_option() -> None:
    cache = describe_ports(config_of(UpOptions(cache="200mb", ports=(Port(6379, "plain"),))))
    other = config_of(UpOptions(ports=(Port(6379, "plain"),))).with_cluster_wide_change(as_entries(cache))
    assert (eviction_policy(other, 0), eviction_policy(other, 6379)) == ("allkeys-s3fifo", "noeviction")
    assert eviction_policy(other.with_settings({"maxmemory-policy": "noeviction"}), 0) == "noeviction"


def test_joining_or_upgraded_host_commits_only_missing_facts() -> None:
    own, cluster = {CACHE_POLICY: "allkeys-lru", "port 1": "cache", "port 2": "cache"}, {"port 1": ""}
    assert facts_to_commit(own, cluster, map_with(cluster), STAYING) == {"port 2": "cache"}


def test_mark_of_the_previous_release_holds_until_the_port_is_described() -> None:
    config = config_of(UpOptions(ports=(Port(6379, "plain"),), settings=LRU))
    marked = config.with_cluster_wide_change({"port 6379 is-redis-port": "yes"})
    assert describe_ports(marked)[POLICY] == eviction_policy(marked, 6379) == "noeviction"
    converted = marked.with_cluster_wide_change(as_entries({"port 6379": "plain"}))
    assert eviction_policy(converted, 6379) == "allkeys-lru"


def test_hosts_that_disagree_keep_the_safer_value_in_either_order() -> None:
    first = {"port 6379": "redis", POLICY: "noeviction", BACKUP_INTERVAL: "86400", BACKUP_COUNT: "7"}
    second = {"port 6379": "plain", POLICY: "allkeys-lru", BACKUP_INTERVAL: "3600", BACKUP_COUNT: "24"}
    first |= describe_scope("shop", tables=["a"])
    second |= describe_scope("shop", tables=["b"])
    expected = first | {BACKUP_INTERVAL: "3600", BACKUP_COUNT: "168"} | describe_scope("shop", tables="ab")
    for own, cluster in ((first, second), (second, first)):
        assert cluster | resolve_disagreements(own, cluster) == expected


def test_start_changes_only_what_its_command_has_changed() -> None:
    old = {"a": "1", "b": "1", "c": "1"}
    record = LastStart(stated={}).completed(old, old, old)
    # The cluster has changed `a`, the command has changed `b`, and both have changed `c`.
    current = {"a": "2", "b": "1", "c": "2"}
    assert record.new_facts({"a": "1", "b": "3", "c": "3"}, current, current) == {"b": "3"}


def test_host_with_the_only_backup_folder_or_follower_is_not_removed() -> None:
    backups = describe_duties(LOST, Schedule(folder="/backups", every_s=60), None)
    with pytest.raises(InputError, match="copy /backups off it"):
        check_duties_continue(map_with(backups), [LOST])
    check_duties_continue(map_with(backups), [STAYING])
    others = describe_duties(STAYING, Schedule(folder="/other", every_s=60), follower("blog"))
    check_duties_continue(map_with(backups | others), [LOST])
    follows = describe_duties(LOST, Schedule(), follower("shop"))
    assert "secret" not in str(follows)
    with pytest.raises(InputError, match="the follower of shop"):
        check_duties_continue(map_with(follows | others), [LOST])


def test_duty_of_a_lost_host_is_reported_until_another_host_has_it() -> None:
    cluster = describe_duties("f" * 40, Schedule(folder="/backups", every_s=60), None)
    assert [each.subject for each in ended_duties(map_with(cluster))] == ["/backups"]
    own = describe_duties(STAYING, Schedule(folder="/other", every_s=60), None)
    cluster |= facts_to_commit(own, cluster, map_with(cluster), STAYING)
    assert not ended_duties(map_with(cluster))
    assert cluster[f"host {'f' * 40} backs up"] == ""


def test_host_that_joined_without_options_can_change_a_fact_at_its_next_start() -> None:
    cluster = {"a": "1"}
    record = LastStart(stated={}).completed({}, cluster, cluster)
    assert record.new_facts({"a": "2"}, cluster, cluster) == {"a": "2"}
