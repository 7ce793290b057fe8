"""A `noeviction` plain port never starts evicting as a side effect, and every policy change is reported."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.planning import planned_config

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.join import ClusterInfoReply
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks import eviction_policies
from pycluster.supervisor.changes.checks.settings_validation import check_change
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import adopt_description
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import POLICY_SETTING
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.errors import InputError

QUEUE_PORT = 6379
LRU = {POLICY_SETTING: "allkeys-lru"}


def make_config(cache: str | None, settings: dict[str, str]) -> ClusterConfig:
    return UpOptions(
        nodes=1, replicas=0, ports=(Port(QUEUE_PORT, "plain"),), cache=cache, settings=settings
    ).new_config()


def up(before: ClusterConfig, options: UpOptions) -> ClusterConfig:
    return planned_config(options, before)


def cluster_map_of(config: ClusterConfig) -> ClusterMap:
    return initial_cluster_map(
        config.cluster_id, to_planned_nodes(config, config.nodes), "0" * 40, new_id=clock.new_node_id
    )


@pytest.mark.parametrize(
    "options",
    [
        UpOptions(cache="0"),
        UpOptions(settings={"maxmemory": "40mb"}),
        UpOptions(settings={"maxmemory": "40mb", **LRU}),
    ],
)
def test_plain_port_keeps_noeviction_when_cache_is_removed(options: UpOptions) -> None:
    after = up(make_config("120mb", LRU), options)
    assert (eviction_policy(after, 0), eviction_policy(after, QUEUE_PORT)) == ("allkeys-lru", "noeviction")
    assert up(after, options) == after


def test_explicit_port_policy_applies() -> None:
    assert eviction_policy(up(make_config(None, {}), UpOptions(settings=LRU)), QUEUE_PORT) == "allkeys-lru"
    for own, policy in (("allkeys-lfu", "allkeys-lfu"), ("", "allkeys-lru")):
        options = UpOptions(cache="0", port_settings={QUEUE_PORT: {POLICY_SETTING: own}})
        assert eviction_policy(up(make_config("120mb", LRU), options), QUEUE_PORT) == policy


def test_eviction_policy_change_caused_by_the_cache_option_is_reported() -> None:
    before = make_config("120mb", {})
    after = up(before, UpOptions(cache="0"))
    assert not after.port_settings
    assert eviction_policies.describe_policies(before, after) == [
        "sharded nodes: maxmemory-policy is now noeviction (was allkeys-s3fifo)"
    ]
    before = make_config(None, LRU)
    assert eviction_policies.describe_policies(before, before.with_cache_budget("120mb")) == [
        "port 6379: maxmemory-policy is now noeviction (was allkeys-lru)"
    ]


@pytest.mark.parametrize("settings", [LRU, {}])
def test_host_joining_without_cache_keeps_noeviction(settings: dict[str, str]) -> None:
    remote = make_config("120mb", settings)
    reply = ClusterInfoReply(
        cluster_map=cluster_map_of(remote),
        coordinator="0" * 40,
        replicas=0,
        settings=settings,
        secret="",
        cache="120mb",
    )
    local, lines = adopt_description(attrs.evolve(remote, cache="", bus_port=17000), reply)
    assert local.port_settings == {QUEUE_PORT: {POLICY_SETTING: "noeviction"}}
    assert lines[0].startswith("as on the other hosts, port 6379: maxmemory-policy is now noeviction")
    assert adopt_description(remote, reply) == (remote, [])


def test_primary_with_a_wildcard_address_is_queried_at_its_host(monkeypatch: pytest.MonkeyPatch) -> None:
    remote = cluster_map_of(make_config(None, LRU)).members[0]
    primary = attrs.evolve(remote, host="0.0.0.0", bus_host="127.0.0.2")
    monkeypatch.setattr(eviction_policies, "execute", lambda target, _: [[POLICY_SETTING, target.host]])
    queried = eviction_policies.query_policies(make_config(None, LRU), {QUEUE_PORT: primary})
    assert queried == {QUEUE_PORT: "127.0.0.2"}


@pytest.mark.parametrize(("policy", "kept"), [("noeviction", [QUEUE_PORT]), ("allkeys-lru", [])])
def test_new_replica_inherits_noeviction_from_its_primary(
    policy: str, kept: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    config = make_config(None, LRU)
    monkeypatch.setattr(eviction_policies, "execute", lambda _target, _commands: [[POLICY_SETTING, policy]])
    assert (
        eviction_policies.replica_ports_needing_noeviction(
            config, eviction_policies.query_policies(config, {QUEUE_PORT: cluster_map_of(config).members[0]})
        )
        == kept
    )


def test_config_unset_is_rejected_if_plain_port_would_start_evicting(tmp_path: Path) -> None:
    config = make_config(None, LRU).with_cluster_wide_change({POLICY_SETTING: "noeviction"})
    with pytest.raises(InputError, match="port 6379 would start evicting keys under allkeys-lru"):
        check_change(ClusterDirectory(tmp_path), config, {}, [POLICY_SETTING])
