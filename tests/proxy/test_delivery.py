"""Disconnected workers consume no job, and planned steps lose no message unnoticed."""

import os
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest
from differential.wire import CLOSED, Wire, encode
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.load import Workload, running_workloads
from proxy.messages import message_workloads
from proxy.redis_port import call, send
from support.processes import suspended
from support.waiting import wait_until

from pycluster.cluster.controller.switchover import SWITCHOVER_TIMEOUT_MS

SETTINGS = {"notify-keyspace-events": "E$x"}
READ_GROUP = "XREADGROUP GROUP g c BLOCK 0 STREAMS {q} >"
CONSUMERS = [
    ("BRPOP {q} 0", "LPUSH {q} job"),
    ("BLPOP {q} 0", "EVAL redis.call('LPUSH',KEYS[1],1) 1 {q}"),
    ("BLMPOP 0 1 {q} LEFT", "MULTI;RPUSH {q} job;EXEC"),
    ("BLMOVE {q} {q}2 LEFT LEFT 0", "LPUSH {q}3 job;RENAME {q}3 {q}"),
    ("BRPOPLPUSH {q} {q}2 0", "LPUSH {q} job"),
    ("BZPOPMIN {q} 0", "ZADD {q} 1 job"),
    ("BZPOPMAX {q} 0", "ZINCRBY {q} 1 job"),
    ("BZMPOP 0 1 {q} MIN", "ZADD {q} 1 job"),
    (READ_GROUP, "XADD {q} * job 1"),
]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, has_plain_port=True, workers=2, settings=SETTINGS) as running:
        yield running


@pytest.fixture(scope="module")
def ports(cluster: ProxiedCluster) -> dict[str, int]:
    return {
        "plain": cluster.plain_primary().plain_port,
        "proxy": cluster.port,
        "redis": cluster.open_port("--redis-port"),
        "cache": cluster.open_port("--cache-port"),
    }


def workloads_at(**ports: int) -> dict[str, Workload]:
    workloads: dict[str, Workload] = {}
    for name, port in ports.items():
        workloads |= message_workloads(name, partial(connect, port), partial(connect, port))
    return workloads


@pytest.mark.parametrize("kind", ["redis", "proxy", "plain"])
@pytest.mark.parametrize(("pop", "push"), CONSUMERS, ids=[pop.split()[0] for pop, _ in CONSUMERS])
def test_disconnected_worker_consumes_nothing(ports: dict[str, int], kind: str, pop: str, push: str) -> None:
    commands = [tuple(command.split()) for command in push.encode().split(b";")]
    with connect(ports[kind]) as client, Wire(ports[kind]) as first, Wire(ports[kind]) as second:
        # The producers belong to different proxy threads.
        for producer in (first, second) * 5:
            client.delete("{q}")
            if pop == READ_GROUP:
                client.xgroup_create("{q}", "g", mkstream=True)
            with Wire(ports[kind]) as worker:
                worker.send_raw(encode(pop.encode().split()))
                wait_until(lambda: client.info("clients")["blocked_clients"] == 1, "the worker to block")
                producer.call(b"EXISTS", b"{q}")
            assert not any(reply.is_error for reply in producer.exchange(commands))
            assert client.exists("{q}")
            assert pop != READ_GROUP or client.xpending("{q}", "g")["pending"] == 0


def test_disconnect_cancels_a_paused_blocking_command(ports: dict[str, int]) -> None:
    with connect(ports["plain"]) as client, Wire(ports["plain"]) as worker:
        client.client_pause(600_000, all=False)
        try:
            worker.send_raw(encode([b"BRPOP", b"paused", b"0"]))
            with socket.socket(fileno=os.dup(worker.fileno())) as duplicate:
                duplicate.shutdown(socket.SHUT_WR)
            assert worker.read_to_end() == b""
        finally:
            client.client_unpause()


def test_switchovers_lose_no_message(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    with running_workloads(workloads_at(cache=ports["cache"])) as wait_for_progress:
        for primary in cluster.primaries():
            cluster.switch_over(primary)
            wait_for_progress()


def test_switchover_with_a_slow_commit_loses_no_message(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    home = cluster.primary_of("b")
    replica = cluster.wait_for_replica(home)
    state_file = cluster.cli.path / "bus.state"
    with running_workloads(workloads_at(cache=ports["cache"])), Wire(replica.port) as wire:
        # The bus retries the write of the promotion for as long as the file is missing.
        hidden = state_file.rename(state_file.with_suffix(".hidden"))
        try:
            send(wire, "CLUSTER FAILOVER")
            time.sleep(SWITCHOVER_TIMEOUT_MS / 1_000 + 1)
        finally:
            hidden.rename(state_file)
        cluster.wait_for_replica(replica)


@pytest.mark.parametrize("crashes", [True, pytest.param(False, marks=pytest.mark.extended)])
def test_abandoned_switchover_keeps_subscribers_but_does_not_hide_a_crash(crashes: bool) -> None:
    with proxied_cluster(nodes=2, replicas=1, settings={"replica-read-only": "no"}) as cluster:
        primary = cluster.primary_of("b")
        replica = cluster.wait_for_replica(primary)
        with Wire(cluster.port) as subscriber, connect(cluster.port) as client, Wire(replica.port) as admin:
            call(subscriber, "SUBSCRIBE news")
            client.set("b", 1)
            # A replica that lacks a key refuses its promotion after the primary has paused.
            wait_until(lambda: call(admin, "DBSIZE") == b":1\r\n", "the key on the replica")
            call(admin, "FLUSHDB")
            assert b"differs from the primary's" in call(admin, "CLUSTER FAILOVER")
            assert client.publish("news", "resumed") == 1
            assert subscriber.frames(1)[0].items[-1].text == b"resumed"
            wait_until(lambda: call(admin, "DBSIZE") == b":1\r\n", "the full sync")
            (cluster.kill if crashes else cluster.switch_over)(primary)
            client.publish("news", "later")
            frame = subscriber.frames(1)[0]
            assert frame == CLOSED if crashes else frame.items[-1].text == b"later"


@pytest.mark.extended
def test_rolling_restart_loses_no_message(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    with running_workloads(workloads_at(redis=ports["redis"], cache=ports["cache"])):
        cluster.cli.succeed("restart", "--rolling")


@pytest.mark.extended
def test_migrations_lose_no_message(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    home, other = cluster.primary_of("b"), cluster.other_primary("b")
    with running_workloads(workloads_at(cache=ports["cache"])) as wait_for_progress:
        # The shard channel moves, then the home shard gives up its last slots, and then it gets its first.
        for slots, target in (("3000-8191", other), ("0-2999", other), ("0-8191", home)):
            cluster.move_slots(slots, target)
            wait_for_progress()


@pytest.mark.parametrize(
    "switchovers", [pytest.param(1, marks=pytest.mark.extended("the same test with two switchovers")), 2]
)
def test_hung_proxy_delays_writes_for_a_limited_time_and_disconnects_its_subscribers(
    cluster: ProxiedCluster, ports: dict[str, int], switchovers: int
) -> None:
    """After two switchovers, the original node is the primary again."""
    lines = ("SUBSCRIBE news", "SSUBSCRIBE b", "SUBSCRIBE __keyevent@0__:del")
    with ExitStack() as stack:
        subscribers = [stack.enter_context(Wire(ports["cache"])) for _ in lines]
        for subscriber, line in zip(subscribers, lines, strict=True):
            call(subscriber, line)
        with suspended(cluster.proxy_process().pid):
            for _ in range(switchovers):
                cluster.switch_over(cluster.primary_of("b"))
                with connect(cluster.primary_of("b").port) as client:
                    assert client.set("b", 1)
        assert [subscriber.frames(1) for subscriber in subscribers] == [[CLOSED]] * len(lines)


def test_hung_proxy_disconnects_only_the_subscribers_of_a_redis_port(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    nodes = cluster.local.status().nodes
    primary = next(node for node in nodes if (node.role, node.plain_port) == ("primary", ports["redis"]))
    replica = cluster.wait_for_replica(primary)
    with Wire(ports["redis"]) as subscriber, Wire(ports["redis"]) as other:
        call(subscriber, "SUBSCRIBE news")
        call(other, "PING")
        with suspended(cluster.proxy_process().pid):
            cluster.restart(primary)
            with connect(replica.port) as client:
                assert client.publish("news", "missed") == 0
        assert subscriber.frames(1) == [CLOSED]
        assert call(other, "PING") == b"+PONG\r\n"


def test_subscribers_that_miss_the_cutover_of_slot_zero_are_disconnected(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    home, other = sorted(cluster.primaries(), key=lambda node: node.slots)
    with Wire(ports["cache"]) as pattern, Wire(ports["cache"]) as late, connect(other.port) as new_home:
        # This pattern is subscribed on both shards, but the proxy passes on only the home shard's messages.
        call(pattern, "PSUBSCRIBE *news")
        call(late, "PING")
        with suspended(cluster.proxy_process().pid), connect(home.port) as old_home:
            old_home.config_resetstat()
            send(late, "SUBSCRIBE late")
            cluster.move_slots("0", other)
            new_home.publish("news", "missed")
        assert CLOSED in pattern.frames(2)
        late.frames(1)
        # The proxy usually reads the request before the new routes.
        with connect(home.port) as old_home:
            is_misplaced = "cmdstat_subscribe" in old_home.info("commandstats")
        if is_misplaced:
            assert late.frames(1) == [CLOSED]
        else:
            assert new_home.publish("late", "received") == 1
    cluster.move_slots("0", home)


@pytest.mark.extended
def test_restart_of_the_only_node_with_slot_zero_disconnects_channel_subscribers() -> None:
    with proxied_cluster(nodes=2) as cluster:
        port, home = cluster.open_port("--cache-port"), cluster.primary_of("b")
        with Wire(port) as channel, Wire(port) as pattern, Wire(port) as sharded, connect(port) as client:
            call(channel, "SUBSCRIBE news")
            call(pattern, "PSUBSCRIBE n*")
            call(sharded, "SSUBSCRIBE b")
            cluster.local.restart(home.node_id)
            assert channel.frames(1) == pattern.frames(1) == [CLOSED]
            assert client.spublish("b", "kept") == 1
            assert sharded.frames(1)[0].items[-1].text == b"kept"


@pytest.mark.extended
def test_restart_without_a_replica_loses_no_message_and_disconnects_event_subscribers() -> None:
    with proxied_cluster(nodes=1, settings=SETTINGS) as cluster:
        port, workloads = cluster.open_port("--redis-port"), workloads_at(proxy=cluster.port)
        channels = {
            kind: workloads[f"proxy {kind}"] for kind in ("channel", "shard", "script", "transaction")
        }
        with Wire(port) as at_redis_port, Wire(cluster.port) as at_proxy_port, running_workloads(channels):
            at_redis_port.call(b"SUBSCRIBE", b"__keyevent@0__:expired")
            at_proxy_port.call(b"PSUBSCRIBE", b"__key*:expired")
            cluster.cli.succeed("restart", str(port))
            cluster.local.restart(cluster.primaries()[0].node_id)
            assert at_redis_port.read_to_end() == at_proxy_port.read_to_end() == b""
