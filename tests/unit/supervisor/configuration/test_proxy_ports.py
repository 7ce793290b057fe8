"""Proxy ports: option parsing, their effect on the cluster config, and the proxy's own configuration."""

import json
from typing import Any

import attrs
import pytest

from pycluster.node.proxy.spec import ProxyConfig
from pycluster.runtime.frames import HEADER_BYTES, decode_body, encode_frame
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_records import proxy_records
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.metrics.stats.proxy_rows import proxy_rows
from pycluster.supervisor.monitoring.sample import Sample
from pycluster.supervisor.processes.proxy import proxy_config


def options(proxy: str = "", memcached: str = "", plain: str = "", **more: Any) -> UpOptions:
    """Return the `up` options for the space-separated values of three port options."""
    ports, _ = parse_ports({"proxy": proxy.split(), "memcached": memcached.split(), "plain": plain.split()})
    return UpOptions(ports=ports, **more)


@pytest.fixture
def config() -> ClusterConfig:
    """A cluster with a plain port, two proxy ports for Redis clients and two kinds of memcached port."""
    given = options("6380,transactions=per-shard 6381=6379", "11211=cluster 11212=6379", plain="6379")
    return attrs.evolve(given, nodes=2, replicas=1).new_config()


def test_port_syntax() -> None:
    assert options("6379 6380=6390,timeout=0.5 6381,transactions=per-shard 6382=0").ports == (
        Port(6379, "proxy"),
        Port(6380, "proxy", 6390, timeout_ms=500),
        Port(6381, "proxy", splits_transactions=True),
        Port(6382, "proxy", is_closed=True),
    )
    assert options("6379=cluster,timeout=500ms").ports == (Port(6379, "proxy", timeout_ms=500),)
    memcached = options(memcached="11211=cluster/2,timeout=10")
    assert memcached.ports == (Port(11211, "memcached", 0, database=2, timeout_ms=10_000),)


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"proxy": "abc"}, "'abc': expected PORT or PORT=PLAINPORT"),
        ({"proxy": "70000"}, "expected PORT"),
        ({"proxy": "6390="}, "expected PORT"),
        ({"proxy": "6390=0,timeout=1"}, "expected PORT"),
        ({"proxy": "0 6390"}, "cannot be combined with other values"),
        ({"proxy": "6390 6390=0"}, "6390 was given more than once"),
        ({"proxy": "6390,maxmemory=1gb"}, "unknown option maxmemory; the options are transactions and"),
        ({"proxy": "6390,transactions=yes"}, "transactions must be atomic or per-shard"),
        ({"proxy": "6390=6379,transactions=per-shard"}, "a plain port has one shard"),
        ({"proxy": "6390,timeout=0"}, "timeout must be between"),
        ({"proxy": "6390,timeout=nan"}, "timeout must be between"),
        ({"proxy": "6390,timeout=soon"}, "timeout must be between"),
        ({"proxy": "7000"}, "port 7000 is already assigned to a node; choose another --proxy-port"),
        ({"proxy": "6379"}, "port 6379 is already a plain port; choose another --proxy-port"),
        ({"proxy": "11211"}, "port 11211 is already a memcached port"),
        ({"proxy": "6379=0"}, "6379=0: that is a plain port"),
        ({"proxy": "11211=0"}, "11211=0: that is a memcached port"),
        ({"proxy": "6390=6380"}, "the cluster has no Redis or plain port 6380 (available: 6379)"),
        ({"proxy": "6390", "memcached": "6390=cluster"}, "port 6390 is already a proxy port"),
        ({"proxy": " ".join(map(str, range(6390, 6401)))}, "at most 15 client ports"),
        ({"plain": "6380"}, "port 6380 is already a proxy port; choose another --plain-port"),
        ({"memcached": "11212=0", "plain": "6379=0"}, "close it with `--proxy-port 6381=0`"),
        ({"memcached": "11213=6380"}, "port 6380 is a proxy port; serve all shards with"),
        ({"memcached": "11213=cluster/99"}, "11213=cluster/99: cluster-databases is"),
        ({"memcached": "11213=cluster,maxmemory=1gb"}, "unknown option maxmemory"),
        ({"memcached": "11211=6379"}, "close it first with `--memcached-port 11211=0`"),
        ({"memcached": "11212=cluster"}, "close it first with `--memcached-port 11212=0`"),
        ({"memcached": "6380=0"}, "that is a proxy port"),
    ],
)
def test_invalid_change_is_rejected(config: ClusterConfig, arguments: dict[str, Any], problem: str) -> None:
    with pytest.raises(InputError) as refused:
        options(**arguments).with_ports(config, Supplies())
    assert problem in str(refused.value)


def test_proxy_port_cannot_be_the_metrics_port() -> None:
    with pytest.raises(InputError, match="port 6380 is already assigned in this cluster"):
        options("6380", metrics_port=6380).new_config()


@pytest.mark.parametrize(
    ("given", "count"),
    [
        (options("6380"), "16"),
        (options(memcached="11211=cluster/15"), "16"),
        (options("6380", settings={"cluster-databases": "2"}), "2"),
        (options("6380=6379", plain="6379"), None),
        (options(), None),
    ],
)
def test_new_cluster_behind_the_proxy_has_sixteen_databases(given: UpOptions, count: str | None) -> None:
    assert given.new_config().settings.get("cluster-databases") == count


def test_adding_a_proxy_port_changes_no_node_setting() -> None:
    created = options().new_config()
    assert options("6380").with_ports(created, Supplies()).settings == created.settings


def test_new_nodes_skip_proxy_ports() -> None:
    created = options("7002", nodes=2, replicas=1, plain="6379").new_config()
    assert 7002 not in {plan.port for plan in created.nodes}


@pytest.mark.parametrize(
    ("proxy", "memcached", "remaining"),
    [
        ("6380=0 6399=0", "", (6381, 11211)),
        ("0", "", (11211,)),
        ("", "11211=0", (6380, 6381)),
        ("", "0", (6380, 6381)),
    ],
)
def test_each_option_closes_only_its_own_ports(
    config: ClusterConfig, proxy: str, memcached: str, remaining: tuple[int, ...]
) -> None:
    assert (
        tuple(each.number for each in options(proxy, memcached).with_ports(config, Supplies()).proxy_ports)
        == remaining
    )


def test_repeating_a_port_replaces_its_options(config: ClusterConfig) -> None:
    assert options("6380,transactions=per-shard", "11211=cluster").with_ports(config, Supplies()) == config
    changed = options("6380,timeout=1").with_ports(config, Supplies())
    assert changed.proxy_ports == [Port(6380, "proxy", timeout_ms=1_000), *config.proxy_ports[1:]]


def test_config_file_names_the_proxy_only_while_it_is_used(config: ClusterConfig) -> None:
    assert from_plain(json.loads(json.dumps(to_plain(config)))) == config
    assert "proxy" not in json.dumps(to_plain(options("0", "0").with_ports(config, Supplies())))


def test_proxy_gets_the_settings_of_each_target_and_the_current_secret(config: ClusterConfig) -> None:
    config = attrs.evolve(config.with_port_settings({6379: {"item-size-max": "2mb"}}), secret="new\nold")
    frame = encode_frame(proxy_config(config).to_plain())
    received = ProxyConfig.from_plain(decode_body(frame[HEADER_BYTES:]))
    assert (received.ports, received.secret) == (proxy_records(config.proxy_ports), "new")
    assert [received.settings[port].get("item-size-max") for port in (0, 6379)] == [None, "2mb"]


def test_request_rate_survives_a_counter_reset(config: ClusterConfig) -> None:
    before = {6380: {"requests": 100}, 6381: {"requests": 100}}
    sample: Sample[None] = Sample(
        config=config, nodes=(), proxy_stats={6380: {"requests": 160}, 6381: {"requests": 10}}
    )
    rows = proxy_rows(before, sample, seconds=2)
    assert [(row.requests_per_s, row.is_serving) for row in rows] == [(30, True), (5, True), (None, False)]
