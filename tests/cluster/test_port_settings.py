"""CONFIG SET on a plain port also applies to the port's replicas."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import oracle_binary
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command
from support.real_server import server
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=1, plain_port=0, settings={"appendonly": "yes"}) as running:
        yield running


@pytest.fixture
def plain(cluster: LocalCluster) -> Iterator[Any]:
    with redis.Redis.from_url(cluster.plain_url, decode_responses=True) as client:
        yield client


def node_ports(plain: Any) -> tuple[int, int]:
    """Return the ports of the primary and its replica, once the replica is in sync."""
    wait_until(
        lambda: [each["flags"] for each in plain.sentinel_slaves("mymaster")] == ["slave"],
        "an in-sync replica",
    )
    wait_until(lambda: plain.info("replication").get("slave0", {}).get("state") == "online", "a replica")
    return plain.info("server")["tcp_port"], plain.info("replication")["slave0"]["port"]


def setting(port: int, name: str) -> str | None:
    """Return the value of a setting on one node, or None while the node is down."""
    with suppress(redis.ConnectionError), redis.Redis(port=port, decode_responses=True) as node:
        return str(node.config_get(name)[name])
    return None


def test_cluster_wide_config_set_replaces_a_per_port_value(cluster: LocalCluster, plain: Any) -> None:
    primary, replica = node_ports(plain)
    plain.config_set("maxmemory-samples", 9)
    wait_until(lambda: setting(replica, "maxmemory-samples") == "9", "the replicated setting")
    command = ["config", "set", "maxmemory-samples", "7", "--dir", str(cluster.directory)]
    assert run_command(command, timeout_s=COMMAND_TIMEOUT_S).returncode == 0
    wait_until(lambda: setting(primary, "maxmemory-samples") == "7", "the cluster-wide setting")
    plain.config_set("hz", 11)
    wait_until(lambda: setting(replica, "hz") == "11", "a later change")
    wait_until(
        lambda: setting(replica, "maxmemory-samples") == "7", "the cluster-wide setting on the replica"
    )


def test_only_shard_settings_changed_via_the_plain_port_are_replicated(plain: Any) -> None:
    primary, replica = node_ports(plain)
    with redis.Redis(port=primary) as node:
        node.config_set("lfu-log-factor", 3)
    plain.config_set("availability-zone", "a", "replica-priority", 5, "primaryauth", "secret", "hz", 12)
    wait_until(lambda: setting(replica, "hz") == "12", "the replicated setting")
    names = ("lfu-log-factor", "availability-zone", "replica-priority", "primaryauth")
    assert [setting(replica, name) for name in names] == ["10", "", "100", ""]


def test_setting_survives_failovers_and_restarts(cluster: LocalCluster, plain: Any) -> None:
    name = "notify-keyspace-events"
    primary, replica = node_ports(plain)
    plain.config_set(name, "Egx")
    wait_until(lambda: setting(replica, name) == "gxE", "the replicated setting")
    cluster.restart(primary)
    wait_until(lambda: setting(primary, name) == "gxE", "the setting on the restarted node")
    assert node_ports(plain) == (replica, primary)
    assert plain.config_get(name) == {name: "gxE"}


def test_valkey_replica_is_unaffected(plain: Any, tmp_path: Path) -> None:
    primary, _replica = node_ports(plain)
    with server(str(oracle_binary()), tmp_path, "--replicaof", "127.0.0.1", str(primary)) as valkey:
        wait_until(lambda: valkey.info("replication")["master_link_status"] == "up", "the link")
        plain.config_set("hz", 13)
        plain.set("after", 1)
        wait_until(lambda: valkey.get("after") == b"1", "the write after CONFIG SET")
        assert valkey.config_get("hz") == {"hz": "10"}
        assert valkey.info("stats")["unexpected_error_replies"] == 0
