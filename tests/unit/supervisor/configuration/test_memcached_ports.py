"""Memcached ports: option parsing, their effect on the cluster config, and closing them."""

import json

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.supervisor.changes.live_settings import changed_settings
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory import node_settings
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.errors import InputError

DEDICATED_PORT = Port(11211, "memcached")
MAPPED_PORT = Port(11212, "memcached", 6379, database=1)


def options(*specs: str, **more: object) -> UpOptions:
    """Return the `up` options for these `--memcached-port` values."""
    return port_options(" ".join(f"memcached:{each}" for each in specs), **more)


def make_config(*specs: str, **more: object) -> ClusterConfig:
    """Return a new cluster with one primary, one replica and a plain port."""
    given = options(*specs, nodes=2, replicas=1, **more)
    return attrs.evolve(given, ports=(*given.ports, Port(6379, "plain"))).new_config()


def test_port_has_dedicated_cache_or_maps_to_plain_port_database() -> None:
    given = options("11211,maxmemory=1.5gb", "11212=6379/1", "11213=6379")
    assert given.ports == (DEDICATED_PORT, MAPPED_PORT, Port(11213, "memcached", 6379))
    assert given.port_settings == {11211: {"maxmemory": "1536mb"}}
    assert [str(each) for each in given.ports] == ["11211", "11212=6379/1", "11213=6379/0"]
    assert options().ports == ()
    assert options("0").ports == (Port(0, "memcached", is_closed=True),)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (
            "abc",
            "'abc': expected PORT, PORT,maxmemory=2gb, PORT=REDISPORT/DATABASE or PORT=cluster",
        ),
        ("70000", "expected PORT"),
        ("11211=", "expected PORT"),
        ("11211=6379/", "expected PORT"),
        ("11211=6379/x", "expected PORT"),
        ("11211=0/1", "expected PORT"),
        ("11211,maxmemory=lots", "11211: maxmemory 'lots': argument must be a memory value"),
        ("11211=0,maxmemory=1gb", "expected PORT"),
        (
            "11211,maxmemory=64",
            "maxmemory 64 is too small, as a node needs at least 16mb; add a unit, such as 64mb",
        ),
        ("11211,maxmemory=1mb", "11211: maxmemory 1mb is too small, as a node needs at least 16mb"),
        ("11211,hz=20", "11211: hz cannot be set per port"),
        ("11211=6379,maxmemory=1gb", "such as --redis-port 6379,maxmemory=..."),
        ("0 11211", "cannot be combined with other values"),
        ("11211=6379 11211=6380", "more than once with different targets"),
    ],
)
def test_invalid_port_spec_is_rejected_in_one_line(text: str, problem: str) -> None:
    with pytest.raises(InputError) as refused:
        options(*text.split())
    assert problem in str(refused.value)
    assert "\n" not in str(refused.value)


def test_dedicated_cache_is_bounded_and_evicts_regardless_of_global_settings() -> None:
    def limits(config: ClusterConfig) -> tuple[str | None, str | None]:
        own = node_settings.effective_settings(config, config.nodes[-1])
        return own.get("maxmemory"), own.get("maxmemory-policy")

    assert limits(make_config("11211")) == ("64mb", "allkeys-s3fifo")
    assert limits(make_config("11211", settings={"maxmemory": "1gb"})) == ("64mb", "allkeys-s3fifo")
    assert limits(make_config("11211", settings={"maxmemory-policy": "volatile-lru"})) == (
        "64mb",
        "allkeys-s3fifo",
    )
    protecting = make_config("11211", settings={"eviction-protect": "*"})
    assert "eviction-protect" not in node_settings.effective_settings(protecting, protecting.nodes[-1])
    assert limits(make_config("11211", settings={"maxmemory-policy": "noeviction"})) == (
        "64mb",
        "allkeys-s3fifo",
    )
    assert limits(make_config("11211,maxmemory=2gb,maxmemory-policy=allkeys-lru")) == ("2gb", "allkeys-lru")
    assert limits(make_config("11211,maxmemory-policy=noeviction")) == ("64mb", "noeviction")
    assert limits(make_config("11211", cache="600mb")) == ("100mb", "allkeys-s3fifo")
    assert limits(make_config("11212=6379/1")) == (None, None)


def test_each_shard_gets_the_ports_mapped_to_it() -> None:
    config = make_config("11211", "11212=6379/1")
    assert config.plain_ports == (6379, 11211)
    assert config.shared_ports == (6379, 11211, 11212)
    assert [config.client_ports(port) for port in (0, 6379, 11211)] == [(), (6379, 11212), (11211,)]
    assert [config.memcached_databases(port) for port in (0, 6379, 11211)] == [{}, {11212: 1}, {11211: 0}]
    assert len(config.nodes) == 6


def test_config_file_omits_memcached_ports_when_unused() -> None:
    assert "memcached_ports" not in to_plain(make_config())
    config = make_config("11211", "11212=6379/1")
    assert from_plain(json.loads(json.dumps(to_plain(config)))) == config


@pytest.mark.parametrize(
    ("specs", "problem"),
    [
        ("6379", "port 6379 is already a plain port; choose another --memcached-port"),
        ("7000", "port 7000 is already assigned to a node; choose another --memcached-port"),
        ("11211=6380/1", "11211=6380/1: the cluster has no Redis or plain port 6380 (available: 6379)"),
        (
            "11211 11212=11211",
            "11212=11211/0: the cluster has no Redis or plain port 11211 (available: 6379)",
        ),
        ("11211=6379/16", "11211=6379/16: the database must be between 0 and 15"),
    ],
)
def test_port_in_use_or_with_invalid_target_is_rejected(specs: str, problem: str) -> None:
    with pytest.raises(InputError) as refused:
        make_config(*specs.split())
    assert str(refused.value).endswith(problem)


def test_memcached_port_can_change_its_target_but_not_its_kind() -> None:
    config = make_config("11211", "11212=6379/1")
    moved = options("11212=6379/2").with_ports(config, Supplies())
    assert moved.ports == config.ports | {11212: attrs.evolve(MAPPED_PORT, database=2)}
    assert options("11211").with_ports(config, Supplies()) == config
    for specs, closes in (
        ("11211=6379/1", "11211=0`, "),
        ("11212", "11212=0`$"),
    ):
        with pytest.raises(InputError, match=f"`--memcached-port {closes}"):
            options(specs).with_ports(config, Supplies())
    with pytest.raises(
        InputError, match="port 11211 is already a memcached port; choose another --plain-port"
    ):
        UpOptions(ports=(Port(11211, "plain"),)).with_ports(config, Supplies())
    with pytest.raises(InputError, match="between 0 and 0"):
        options().with_ports(config.with_settings({"databases": "1"}), Supplies())


def test_dedicated_nodes_are_removed_with_their_port() -> None:
    config = make_config("11211,maxmemory=1gb", "11212=6379/1")
    closing = options("0").with_ports(config, Supplies())
    assert [plan.is_leaving for plan in closing.nodes] == [False] * 4 + [True] * 2
    assert closing.port_numbers("memcached") == (11211,)
    leaving = [plan.node_id for plan in closing.nodes if plan.is_leaving]
    closed = closing.without_nodes(leaving).without_shards({11211})
    assert (closed.shared_ports, closed.relayed_ports, closed.port_settings) == ((6379,), (), {})
    assert closed.nodes == config.nodes[:4]


def test_closing_one_port_keeps_the_others() -> None:
    config = make_config("11211,maxmemory=1gb", "11212=6379/1", "11213,maxmemory=2gb")
    closing = options("11211=0").with_ports(config, Supplies())
    assert [plan.plain_port for plan in closing.nodes if plan.is_leaving] == [11211, 11211]
    assert [each.number for each in closing.open_ports] == [6379, 11212, 11213]
    assert closing.port_settings == {11213: {"maxmemory": "2gb"}}
    closing = options("11212=0", "11214=0").with_ports(config, Supplies())
    assert [each.number for each in closing.open_ports] == [6379, 11211, 11213]
    assert closing.nodes == config.nodes
    with pytest.raises(InputError, match="6379=0: that is a plain port"):
        options("6379=0").with_ports(config, Supplies())


def test_plain_port_closes_only_if_no_memcached_port_maps_to_it() -> None:
    config = make_config("11211", "11212=6379/1")
    closes = port_options("plain:6379=0 plain:6380=0")
    with pytest.raises(InputError, match="`--memcached-port 11212=0`"):
        closes.with_ports(config, Supplies())
    closing = closes.with_ports(options("11212=0").with_ports(config, Supplies()), Supplies())
    assert [plan.plain_port for plan in closing.nodes if plan.is_leaving] == [6379, 6379]
    assert closing.open_ports == [DEDICATED_PORT]


def test_dedicated_cache_accepts_writes_after_failed_save() -> None:
    config = make_config("11211", settings={"save": "60 1"})
    assert [
        node_settings.effective_settings(config, plan).get("stop-writes-on-bgsave-error")
        for plan in config.nodes
    ] == [None] * 4 + ["no"] * 2


def test_adding_mapped_port_changes_no_node_settings() -> None:
    config = make_config()
    after = options("11212=6379/1").with_ports(config, Supplies())
    assert all(changed_settings(config, after, plan) == {} for plan in config.nodes)
