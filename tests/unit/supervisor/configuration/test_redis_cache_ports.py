"""`--redis-port` and `--cache-port`: parsing, conversions, and their effect on the cluster config."""

import json
from collections.abc import Callable
from pathlib import Path

import attrs
import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map
from unit.supervisor.planning import planned_config
from unit.supervisor.port_options import port_options

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.cluster.messages.join import ClusterInfoReply
from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.changes.checks.databases import cache_database_warnings
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_facts import describe_ports, with_port_facts
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.processes.proxy import proxy_config
from pycluster.transfer.backup.saved_settings import port_settings_of

Change = Callable[[str], ClusterConfig]


@pytest.fixture
def config() -> ClusterConfig:
    """An evicting cluster with every kind of port."""
    given = port_options(
        "redis:6379,timeout=2 cache:6380 plain:6381 proxy:6382=6381 proxy:6383 memcached:11211"
    )
    return attrs.evolve(given, nodes=2, settings={"maxmemory-policy": "allkeys-lru"}).new_config()


@pytest.fixture
def change(config: ClusterConfig) -> Change:
    """A function that plans a later `up` with these port options."""
    return lambda text: planned_config(port_options(text), config)


def test_only_the_proxy_listens_on_a_redis_port(config: ClusterConfig) -> None:
    assert (
        ProxyPort(port=6379, plain_port=6379, timeout_ms=2_000, purpose="redis") in proxy_config(config).ports
    )
    assert ProxyPort(port=6380, purpose="cache") in proxy_config(config).ports
    assert sum(plan.plain_port == 6379 for plan in config.nodes) == 2
    assert config.shared_ports == (6381, 11211)
    assert config.node_listener_ports(6379) == ()
    assert config.settings["cluster-databases"] == "16"


def test_repeated_options_change_only_the_given_values(config: ClusterConfig, change: Change) -> None:
    assert change("redis:6379 cache:6380 redis:6390=0 cache:6391=0") == config
    changed = change("redis:6379,maxmemory=1gb")
    assert (changed.proxy_ports, changed.port_settings) == (config.proxy_ports, {6379: {"maxmemory": "1gb"}})
    assert change("cache:6380,timeout=1").ports[6380] == Port(6380, "cache", timeout_ms=1_000)


def test_cache_port_keeps_per_shard_until_an_option_removes_it(config: ClusterConfig, change: Change) -> None:
    splitting = change("cache:6380,transactions=per-shard cache:6380,timeout=5")
    assert ProxyPort(port=6380, splits_transactions=True, purpose="cache") in proxy_config(splitting).ports
    assert planned_config(port_options("cache:6380 cache:6380,timeout=5"), splitting) == splitting
    assert planned_config(port_options("cache:6380,transactions=batches"), splitting) == config
    assert with_port_facts(config, describe_ports(splitting)) == splitting
    assert with_port_facts(splitting, describe_ports(config)) == config


def test_cache_port_of_release_0_9_0_is_per_shard(config: ClusterConfig) -> None:
    described = with_port_facts(config, {"port 6380": "cache", "port 6380 timeout": "5000"})
    assert describe_ports(described)["port 6380 transactions"] == "per-shard"


def test_redis_port_evicts_only_under_its_own_policy(config: ClusterConfig, change: Change) -> None:
    cluster_wide = config.with_cluster_wide_change({"maxmemory-policy": "allkeys-lfu"})
    for each in (config, config.with_cache_budget("1gb"), cluster_wide):
        assert eviction_policy(each, 6379) == "noeviction" != eviction_policy(each, 0)
    assert eviction_policy(change("redis:6379,maxmemory-policy=volatile-lru"), 6379) == "volatile-lru"
    assert port_settings_of(config, 6379) == {"maxmemory-policy": "noeviction"}, "a backup must record it"


@pytest.mark.parametrize(
    ("text", "port", "kind"),
    [
        ("redis:6381", 6381, "Redis"),
        ("plain:6379", 6379, "plain"),
        ("cache:6383", 6383, "cache"),
        ("proxy:6380", 6380, "proxy"),
    ],
)
def test_conversion_keeps_the_nodes_and_starts_no_eviction(
    config: ClusterConfig, change: Change, text: str, port: int, kind: str
) -> None:
    changed = change(text)
    assert changed.ports[port].label == kind
    assert (changed.nodes, sorted(changed.ports)) == (config.nodes, sorted(config.ports))
    assert eviction_policy(changed, 6379) == "noeviction"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("redis:0", "--redis-port '0': expected PORT or PORT,maxmemory=2gb"),
        ("redis:6390=6381", "expected PORT"),
        ("redis:6390=0,timeout=1", "expected PORT"),
        ("redis:6390,timeout=0", "timeout must be between"),
        ("redis:6390,hz=20", "hz cannot be set per port"),
        ("cache:6390,maxmemory=1gb", "unknown option maxmemory; the options are transactions and timeout"),
        ("cache:6390,transactions=atomic", "transactions must be batches or per-shard"),
        ("redis:6379 redis:6379=0", "6379 cannot be both opened and closed"),
        ("redis:6390 cache:6390", "port 6390 was given to both --redis-port and --cache-port"),
        ("redis:6381 plain:6381=0", "given to both --redis-port and --plain-port"),
        ("redis:6382 proxy:6382=0", "given to both --redis-port and --proxy-port"),
        ("cache:6390 memcached:6390=cluster", "given to both --cache-port and --memcached-port"),
        ("redis:7000", "port 7000 is already assigned to a node"),
        ("redis:11211", "port 11211 is already a memcached port"),
        ("redis:6382", "To keep the data, use `--redis-port 6381`"),
        ("redis:6383", "that proxy port serves the data of all shards"),
        ("redis:6380", "close it first with `--cache-port 6380=0`"),
        ("cache:6379", "port 6379 is already a Redis port"),
        ("cache:6381", "port 6381 is already a plain port"),
        ("cache:6382", "port 6382 is already a proxy port"),
        ("proxy:6379", "port 6379 is already a Redis port"),
        ("proxy:6380=6381", "port 6380 is already a cache port"),
        ("plain:6380", "port 6380 is already a cache port"),
        ("plain:6379=0", "that is a Redis port; close it with `--redis-port 6379=0`"),
        ("redis:6381=0", "that is a plain port; close it with `--plain-port 6381=0`"),
        ("cache:6379=0", "that is a Redis port"),
        ("proxy:6379=0", "that is a Redis port"),
        ("memcached:6379=0", "that is a Redis port"),
        ("redis:6379=0 proxy:6390=6379", "--redis-port 6379=0: proxy port 6390 still serves this data"),
        ("redis:6379=0 memcached:11212=6379/1", "--redis-port 6379=0: memcached port 11212 still serves"),
        ("memcached:11212=6380", "port 6380 is a cache port; serve all shards with"),
    ],
)
def test_invalid_change_is_rejected(change: Change, text: str, problem: str) -> None:
    with pytest.raises(InputError) as refused:
        change(text)
    assert problem in str(refused.value)


def test_closing_all_proxy_ports_keeps_redis_and_cache_ports(change: Change) -> None:
    assert [each.number for each in change("proxy:0").proxy_ports] == [6379, 6380]


def test_nodes_of_a_redis_port_hold_its_memcached_port(change: Change) -> None:
    assert change("memcached:11212=6379/1").node_listener_ports(6379) == (11212,)


def test_default_purpose_is_omitted_because_the_bus_tests_for_its_absence(config: ClusterConfig) -> None:
    stored = json.loads(json.dumps(to_plain(config)))
    for ports in (stored["proxy_ports"], proxy_config(config).to_plain()["ports"]):
        assert [each["port"] for each in ports if "purpose" in each] == [6379, 6380]
    assert from_plain(stored) == config


def test_single_database_gets_a_remedy(config: ClusterConfig) -> None:
    assert cache_database_warnings(Path("data"), config) == []
    [warning] = cache_database_warnings(Path("data"), config.with_settings({"cluster-databases": "1"}))
    assert "up --cluster-databases 16" in warning


@pytest.mark.parametrize("batch_ports", [(), (6380,)])
def test_joining_host_inherits_both_ports(batch_ports: tuple[int, ...]) -> None:
    cluster_map = planned_cluster_map()
    *sharded, last = cluster_map.shards
    reply = ClusterInfoReply(
        cluster_map=attrs.evolve(
            cluster_map, shards=(*sharded, attrs.evolve(last, slots=(), plain_port=6379))
        ),
        coordinator=HOST_ID,
        replicas=1,
        settings={},
        secret="of nodes",
        redis_ports={"6379": 2_000},
        cache_ports={"6380": 5_000},
        batch_ports=batch_ports,
    )
    identity = PeerIdentity(host_id="b" * 40, bus_host="127.0.0.1", bus_port=17001)
    joiner = JoiningHost(JoinTarget(host="127.0.0.1", port=17000, secret="secret"), identity, reply)
    for text in ("", "redis:6379 cache:6380"):
        joined = port_options(text).config_for_join(joiner, Supplies())
        cache_port = Port(6380, "cache", splits_transactions=not batch_ports)
        assert joined.proxy_ports == [Port(6379, "redis", timeout_ms=2_000), cache_port]
        assert joined.shared_ports == ()
    with pytest.raises(InputError, match="--redis-port 6390: the cluster has no such port"):
        port_options("redis:6390").config_for_join(joiner, Supplies())
