"""Replicas in a running cluster converge with their primaries, whichever nodes crash."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from support.cluster_state import complete_report, wait_in_sync
from support.command_line import CommandLine
from support.processes import suspended
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.testing.local_cluster import LocalCluster

KEYS = [f"key:{number}" for number in range(300)]


@contextmanager
def node(report: NodeReport) -> Iterator[Any]:
    """Open a READONLY connection to one node, so that replicas serve their own data."""
    with redis.Redis(report.host, report.port, decode_responses=True, socket_timeout=10) as client:
        client.execute_command("READONLY")
        yield client


def pairs(cluster: LocalCluster) -> list[tuple[NodeReport, NodeReport]]:
    """Return a (primary, replica) pair for each replica."""
    nodes = complete_report(cluster.directory).nodes
    by_name = {each.name: each for each in nodes}
    return [(by_name[each.primary], each) for each in nodes if each.primary]


def digest(report: NodeReport) -> str:
    with node(report) as client:
        return str(client.execute_command("DEBUG", "DIGEST"))


def wait_converged(cluster: LocalCluster) -> None:
    """Wait until every replica has the same data as its primary, or fail on timeout."""

    def are_equal() -> bool:
        try:
            return all(digest(primary) == digest(replica) for primary, replica in pairs(cluster)) and all(
                replica.link == "up" for _, replica in pairs(cluster)
            )
        except redis.RedisError:
            return False

    wait_until(are_equal, "replica convergence")


def write(cluster: LocalCluster, value: str, seed: tuple[str, int] | None = None) -> None:
    with redis.RedisCluster(*(seed or cluster.address)) as client:
        for key in KEYS:
            client.set(key, value)


def read(cluster: LocalCluster) -> set[str | None]:
    """Return the distinct values of `KEYS`, including None if a key is missing."""
    with redis.RedisCluster(*cluster.address, decode_responses=True) as client:
        return {client.get(key) for key in KEYS}


@pytest.fixture(scope="module")
def replicated() -> Iterator[LocalCluster]:
    """Three primaries with one replica each, with the DEBUG command enabled."""
    with LocalCluster(nodes=6, replicas=1, settings={"enable-debug-command": "yes"}) as running:
        wait_in_sync(running.directory)
        yield running


def test_writes_on_primaries_appear_on_replicas(replicated: LocalCluster) -> None:
    write(replicated, "first")
    wait_converged(replicated)
    found = 0
    for _, replica in pairs(replicated):
        with node(replica) as client:
            found += client.dbsize()
            with pytest.raises(redis.exceptions.MovedError):
                client.set(KEYS[0], "on a replica")
    assert found == len(KEYS)
    # A replication ping between the probes of two nodes shows as lag.
    wait_until(
        lambda: {(each.link, each.lag_bytes) for _, each in pairs(replicated)} == {("up", 0)}, "zero lag"
    )


def test_a_killed_replica_catches_up(replicated: LocalCluster) -> None:
    _, replica = pairs(replicated)[0]
    replicated.kill(replica.port)
    write(replicated, "while a replica was away")
    replicated.wait_serving()
    wait_converged(replicated)
    assert read(replicated) == {"while a replica was away"}


@pytest.mark.extended("test_primary_restarted_with_stale_snapshot_recovers_data_from_its_replica")
def test_primary_restarted_empty_recovers_data_from_its_replica(replicated: LocalCluster) -> None:
    write(replicated, "before the crash")
    wait_converged(replicated)
    for primary, _ in pairs(replicated):
        replicated.kill(primary.port)
    replicated.wait_serving()
    assert read(replicated) == {"before the crash"}
    wait_converged(replicated)


def test_primary_restarted_with_stale_snapshot_recovers_data_from_its_replica(
    replicated: LocalCluster,
) -> None:
    write(replicated, "saved")
    for primary, _ in pairs(replicated):
        with node(primary) as client:
            client.save()
    write(replicated, "after the save")
    wait_converged(replicated)
    for primary, _ in pairs(replicated):
        replicated.kill(primary.port)
    replicated.wait_serving()
    assert read(replicated) == {"after the save"}
    wait_converged(replicated)


def test_suspended_replica_does_not_block_its_primary(replicated: LocalCluster) -> None:
    primary, replica = pairs(replicated)[0]
    # The replica is killed if the writes take longer than the node timeout.
    with suspended(replica.pid):
        # After an earlier test's failover, the cluster's first node is the suspended replica.
        write(replicated, "while a replica slept", (primary.host, primary.port))
    wait_converged(replicated)


@pytest.mark.extended("test_aof_is_complete_when_up_returns")
def test_aof_preserves_all_data_when_all_nodes_are_killed(tmp_path: Path) -> None:
    settings = {"enable-debug-command": "yes", "appendonly": "yes", "appendfsync": "always"}
    with LocalCluster(nodes=4, replicas=1, directory=tmp_path / "data", settings=settings) as cluster:
        write(cluster, "on disk")
        wait_converged(cluster)
        for index in range(4):
            cluster.kill(index)
        cluster.wait_serving()
        assert read(cluster) == {"on disk"}
        wait_converged(cluster)
        assert (tmp_path / "data" / "nodes" / cluster.status().nodes[0].name / "appendonlydir").is_dir()


@pytest.mark.extended("test_failover_skips_a_disconnected_replica_and_loses_no_acked_write")
def test_acknowledged_write_survives_a_primary_crash(tmp_path: Path) -> None:
    settings = {"enable-debug-command": "yes", "consistency": "acknowledged", "ack-timeout": "60000"}
    with LocalCluster(nodes=2, replicas=1, directory=tmp_path / "data", settings=settings) as cluster:
        wait_in_sync(cluster.directory)
        write(cluster, "acknowledged")
        cluster.kill(0)
        cluster.wait_serving()
        assert read(cluster) == {"acknowledged"}


@pytest.mark.extended(
    "test_cluster_restarts_without_options_after_down and test_setting_passed_to_up_reaches_every_node"
)
def test_cluster_options_reach_nodes_and_persist_across_restarts(command_line: CommandLine) -> None:
    args = ("--consistency", "acknowledged", "--ack-replicas", "1", "--save", "900", "1", "--save", "300 10")
    command_line.succeed("up", "--detach", "--nodes", "2", "--port", str(find_free_port_range(2)), *args)
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    wait_in_sync(command_line.path)
    report = command_line.complete_status()
    assert (report["state"], "up" in {each["link"] for each in report["nodes"]}) == ("ok", True)
    config = command_line.directory.load_config()
    assert config is not None
    with redis.Redis(port=config.port, decode_responses=True) as client:
        assert client.config_get("save") == {"save": "900 1 300 10"}
        assert client.config_get("consistency") == {"consistency": "acknowledged"}


@pytest.mark.extended
def test_replica_without_data_redirects_reads_and_is_not_listed() -> None:
    with LocalCluster(nodes=2, replicas=1, settings={"save": ""}) as cluster:
        write(cluster, "kept")
        ((primary, replica),) = pairs(cluster)
        with node(primary) as at_primary:
            at_primary.config_set("repl-diskless-sync-delay", 3_600)
            assert replica.pid is not None
            os.kill(replica.pid, signal.SIGKILL)

            def listed_count() -> int:
                return len(at_primary.execute_command("CLUSTER", "SLOTS")[0][3:])

            def read_replica() -> str | None:
                try:
                    with node(replica) as client:
                        return client.get(KEYS[0])  # type: ignore[no-any-return]
                except redis.RedisError as exc:
                    return type(exc).__name__

            wait_until(lambda: read_replica() == "MovedError", "the restarted replica to redirect")
            wait_until(lambda: listed_count() == 0, "CLUSTER SLOTS to omit the replica")
            assert read_replica() == "MovedError"
            at_primary.config_set("repl-diskless-sync-delay", 0)
            wait_until(lambda: read_replica() == "kept" and listed_count() == 1, "the replica to sync")
