"""A subscriber at a node port receives every message from the other nodes, or is disconnected."""

from collections.abc import Iterator

import pytest
from differential.wire import CLOSED, Wire
from proxy.clusters import MEBIBYTE, ProxiedCluster, connect, proxied_cluster
from proxy.redis_port import call
from support.processes import kill_process, suspended
from support.waiting import wait_until

from pycluster.supervisor.monitoring.report.report import NodeReport


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=2, replicas=1, has_plain_port=True) as running:
        yield running


@pytest.fixture
def primary(cluster: ProxiedCluster) -> NodeReport:
    return cluster.primaries()[0]


@pytest.fixture
def replica(cluster: ProxiedCluster, primary: NodeReport) -> NodeReport:
    return cluster.wait_for_replica(primary)


@pytest.fixture
def subscriber(primary: NodeReport, replica: NodeReport) -> Iterator[Wire]:
    """A subscriber at the primary, which has received a message from the replica."""
    with Wire(primary.port) as wire:
        call(wire, "SUBSCRIBE news")
        assert_delivery(replica, wire)
        yield wire


def assert_delivery(publisher: NodeReport, subscriber: Wire) -> None:
    with connect(publisher.port) as client:
        client.publish("news", "hello")
    assert subscriber.frames(1)[0].items[-1].text == b"hello"


def restarted(cluster: ProxiedCluster, primary: NodeReport, replica: NodeReport) -> NodeReport:
    """Wait for the replica's next incarnation, and return it."""
    wait_until(lambda: cluster.wait_for_replica(primary).pid != replica.pid, "the replica's restart")
    return cluster.wait_for_replica(primary)


def test_only_the_crash_of_a_node_that_has_published_disconnects_subscribers(
    cluster: ProxiedCluster, primary: NodeReport, replica: NodeReport, subscriber: Wire
) -> None:
    cluster.local.restart(replica.node_id)
    replica = restarted(cluster, primary, replica)
    kill_process(replica.pid)
    replica = restarted(cluster, primary, replica)
    assert_delivery(replica, subscriber)
    kill_process(replica.pid)
    assert subscriber.frames(1) == [CLOSED]
    restarted(cluster, primary, replica)


def test_overflowing_link_disconnects_subscribers(
    primary: NodeReport, replica: NodeReport, subscriber: Wire
) -> None:
    with connect(replica.port) as publisher:
        publisher.config_set("cluster-link-sendbuf-limit", MEBIBYTE)
        with suspended(primary.pid):
            for _ in range(4):
                publisher.publish("news", bytes(MEBIBYTE))
        publisher.config_set("cluster-link-sendbuf-limit", 0)
    assert subscriber.read_to_end() == b""


@pytest.mark.extended
def test_subscriber_that_a_hung_node_did_not_know_is_disconnected(
    primary: NodeReport, replica: NodeReport, subscriber: Wire
) -> None:
    with Wire(primary.port) as late:
        with suspended(replica.pid):
            assert b"subscribe" in call(late, "SUBSCRIBE late")
        assert late.frames(1) == [CLOSED]
    assert_delivery(replica, subscriber)


@pytest.mark.extended
def test_bus_crash_on_one_host_keeps_subscribers(
    cluster: ProxiedCluster, primary: NodeReport, replica: NodeReport, subscriber: Wire
) -> None:
    kill_process(cluster.local.status().bus.pid)
    assert_delivery(replica, subscriber)
    with Wire(primary.port) as late:
        call(late, "SUBSCRIBE late")
    assert_delivery(replica, subscriber)


@pytest.mark.extended
def test_failover_disconnects_the_subscribers_at_a_plain_shards_replica(cluster: ProxiedCluster) -> None:
    primary = cluster.plain_primary()
    with Wire(cluster.wait_for_replica(primary).port) as subscriber:
        call(subscriber, "SUBSCRIBE news")
        cluster.kill(primary)
        assert subscriber.frames(1) == [CLOSED]
