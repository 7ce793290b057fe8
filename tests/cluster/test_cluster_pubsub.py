"""Cluster pub/sub: messages reach subscribers on every node, and shard channels stay within their shard."""

import os
import signal
import time
from collections.abc import Iterator
from itertools import permutations
from typing import Any

import pytest
import redis
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

RECEIVE_TIMEOUT_S = WAIT_TIMEOUT_S

# redis-py's commands and `PubSub` objects are untyped.
type Node = Any
type PubSub = Any


@pytest.fixture
def nodes(cluster: LocalCluster) -> Iterator[list[Node]]:
    """A client for each node: three primaries, then their replicas."""
    clients: list[Node] = [redis.Redis(host, port) for host, port in cluster.addresses]
    yield clients
    for client in clients:
        client.close()


def subscribe(node: Node, *channels: str, patterns: tuple[str, ...] = ()) -> PubSub:
    """Subscribe, wait for the node's confirmations, and return the subscriber."""
    subscriber: PubSub = node.pubsub(ignore_subscribe_messages=False)
    if channels:
        subscriber.subscribe(*channels)
    if patterns:
        subscriber.psubscribe(*patterns)
    for _ in range(len(channels) + len(patterns)):
        assert subscriber.get_message(timeout=RECEIVE_TIMEOUT_S) is not None
    return subscriber


def receive_until(subscriber: PubSub, until: bytes) -> list[bytes]:
    """Return all messages received up to and including `until`."""
    messages: list[bytes] = []
    while not messages or messages[-1] != until:
        message = subscriber.get_message(timeout=RECEIVE_TIMEOUT_S)
        assert message is not None, f"received {messages}, but not {until!r}"
        messages.append(message["data"])
    return messages


@pytest.mark.extended
def test_message_published_right_after_subscribe_confirmation_is_delivered(nodes: list[Node]) -> None:
    for number, (node, other) in enumerate(list(permutations(nodes, 2)) * 10):
        channel = f"fresh.{number}"
        subscriber = subscribe(node, channel, patterns=(f"{channel}*",))
        other.publish(channel, "at once")
        for _ in ("by name", "by pattern"):
            assert receive_until(subscriber, b"at once") == [b"at once"]
        subscriber.close()


def test_messages_reach_subscribers_on_every_node_in_order(nodes: list[Node]) -> None:
    subscribers = [subscribe(node, "news") for node in nodes]
    numbers = [b"%d" % number for number in range(100)]
    with nodes[0].pipeline(transaction=False) as pipeline:
        for number in numbers:
            pipeline.publish("news", number)
        assert pipeline.execute() == [1] * len(numbers)
    for subscriber in subscribers:
        assert receive_until(subscriber, numbers[-1]) == numbers
        subscriber.close()


def test_pattern_subscribers_receive_messages_from_other_nodes(nodes: list[Node]) -> None:
    subscriber = subscribe(nodes[4], patterns=("weather.*", "*.rain"))
    nodes[1].publish("weather.rain", "twice")
    nodes[1].publish("weather.sun", "once")
    nodes[1].publish("news", "never")
    nodes[1].publish("traffic.rain", "last")
    assert receive_until(subscriber, b"last") == [b"twice", b"twice", b"once", b"last"]
    subscriber.close()


def test_unsubscribed_channel_is_no_longer_delivered(nodes: list[Node]) -> None:
    subscriber = subscribe(nodes[2], "news", "other")
    subscriber.unsubscribe("news")
    while (message := subscriber.get_message(timeout=RECEIVE_TIMEOUT_S)) and message["type"] != "unsubscribe":
        pass
    nodes[0].publish("news", "late")
    nodes[0].publish("other", "last")
    assert receive_until(subscriber, b"last") == [b"last"]
    subscriber.close()


def test_shard_channel_messages_reach_subscribers_on_the_replica(nodes: list[Node]) -> None:
    primary = next(index for index, node in enumerate(nodes[:3]) if _owns(node, "shard"))
    replica = next(
        node
        for node in nodes[3:]
        if node.execute_command("CLUSTER", "MYSHARDID")
        == nodes[primary].execute_command("CLUSTER", "MYSHARDID")
    )
    subscriber = replica.pubsub()
    subscriber.execute_command("SSUBSCRIBE", "shard")
    assert subscriber.parse_response() == [b"ssubscribe", b"shard", 1]
    nodes[primary].execute_command("SPUBLISH", "shard", "hello")
    assert subscriber.parse_response() == [b"smessage", b"shard", b"hello"]
    subscriber.close()


def test_delivery_resumes_after_a_node_is_killed(cluster: LocalCluster, nodes: list[Node]) -> None:
    subscriber = subscribe(nodes[1], "restart")
    cluster.kill(0)
    cluster.wait_serving()
    with redis.Redis(*cluster.addresses[0]) as restarted:
        deadline_s = time.monotonic() + RECEIVE_TIMEOUT_S
        while (message := subscriber.get_message(timeout=0.01)) is None or message["data"] != b"reborn":
            assert time.monotonic() < deadline_s
            restarted.publish("restart", "reborn")
    subscriber.close()


def test_messages_and_subscriptions_survive_a_bus_restart(cluster: LocalCluster, nodes: list[Node]) -> None:
    subscribers = [subscribe(node, "news") for node in nodes]
    for number in range(3):
        pid = cluster.status().bus.pid
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        publisher = nodes[number]
        publisher.publish("news", f"without {number}")
        # A subscription may be confirmed before the new bus has started, so retry the publish.
        late = subscribe(nodes[number + 1], f"late.{number}")
        deadline_s = time.monotonic() + RECEIVE_TIMEOUT_S
        while late.get_message(timeout=0.05) is None:
            assert time.monotonic() < deadline_s
            publisher.publish(f"late.{number}", "heard")
        late.close()
    for subscriber in subscribers:
        assert receive_until(subscriber, b"without 2") == [b"without 0", b"without 1", b"without 2"]
        subscriber.close()


def test_large_message_is_delivered_in_order(nodes: list[Node]) -> None:
    subscriber = subscribe(nodes[1], "news")
    long = b"x" * (9 << 20)
    for message in (b"before", long, b"behind"):
        nodes[0].publish("news", message)
    assert receive_until(subscriber, b"behind") == [b"before", long, b"behind"]
    subscriber.close()


def test_message_too_large_for_other_nodes_is_rejected(nodes: list[Node]) -> None:
    subscriber = subscribe(nodes[1], "huge")
    with pytest.raises(redis.ResponseError, match="cannot receive a message above 32 MiB"):
        nodes[0].publish("huge", b"x" * (32 << 20))
    assert nodes[0].publish("unsubscribed", b"x" * (32 << 20)) == 0
    subscriber.close()


@pytest.mark.extended("test_message_published_right_after_subscribe_confirmation_is_delivered")
def test_bulk_subscription_is_active_cluster_wide_once_confirmed(nodes: list[Node]) -> None:
    channels = [f"channel:{number}" for number in range(50_000)]
    subscriber = nodes[1].pubsub()
    subscriber.execute_command("SUBSCRIBE", *channels)
    for _ in channels:
        assert subscriber.parse_response()[0] == b"subscribe"
    nodes[0].publish(channels[-1], "known")
    assert subscriber.parse_response() == [b"message", channels[-1].encode(), b"known"]
    subscriber.close()
    # A new subscription takes effect immediately, even while other nodes are still removing the old ones.
    other = subscribe(nodes[2], channels[0])
    nodes[0].publish(channels[0], "at once")
    assert receive_until(other, b"at once") == [b"at once"]
    other.close()


def _owns(node: Node, channel: str) -> bool:
    try:
        node.exists(channel)
    except redis.ResponseError:
        return False
    return True


@pytest.fixture
def short_ack_timeout(nodes: list[Node]) -> Iterator[None]:
    usual = nodes[0].config_get("ack-timeout")["ack-timeout"]
    for node in nodes:
        node.config_set("ack-timeout", 1_000)
    yield
    for node in nodes:
        node.config_set("ack-timeout", usual)


@pytest.mark.usefixtures("short_ack_timeout")
def test_nodes_go_idle_after_subscriptions_and_acknowledged_writes(nodes: list[Node]) -> None:
    subscribers = [subscribe(node, "quiet") for node in nodes]
    replies: list[object] = []
    for node in nodes:
        with node.pipeline(transaction=False) as pipeline:
            pipeline.execute_command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED", "1")
            for number in range(20):
                pipeline.set(f"quiet:{number}", "", px=1)
            replies += pipeline.execute(raise_on_error=False)
    # Each key is accepted by exactly one primary, even if the acknowledgement times out. Other nodes reply
    # MOVED.
    accepted = [answer for answer in replies if not isinstance(answer, redis.exceptions.MovedError)]
    assert len(accepted) == 20 + len(nodes)
    last_activity_s = time.monotonic()

    def are_idle() -> bool:
        rates = [node.info("stats")["instantaneous_eventloop_cycles_per_sec"] for node in nodes]
        # After 1.2 s, all timers set by the commands above have expired.
        return time.monotonic() - last_activity_s > 1.2 and max(rates) < 200

    wait_until(are_idle, "the nodes' return to idle")
    for subscriber in subscribers:
        subscriber.close()
