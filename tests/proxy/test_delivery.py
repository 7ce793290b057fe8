"""Disconnected workers consume no job, and planned steps lose no message."""

import os
import socket
from collections.abc import Iterator
from functools import partial

import pytest
from differential.wire import Wire, encode
from proxy.clusters import ProxiedCluster, connect, proxied_cluster, suspended
from proxy.load import Workload, running_workloads
from proxy.messages import message_workloads
from support.waiting import wait_until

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


def test_rolling_restart_loses_no_message(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    with running_workloads(workloads_at(redis=ports["redis"], cache=ports["cache"])):
        cluster.cli.succeed("restart", "--rolling")


def test_migrations_lose_no_message(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    home, other = cluster.primary_of("b"), cluster.other_primary("b")
    with running_workloads(workloads_at(cache=ports["cache"])) as wait_for_progress:
        # The shard channel moves, then the home shard gives up its last slots, and then it gets its first.
        for slots, target in (("3000-8191", other), ("0-2999", other), ("0-8191", home)):
            cluster.move_slots(slots, target)
            wait_for_progress()


def test_hung_proxy_delays_writes_for_a_limited_time(cluster: ProxiedCluster) -> None:
    primary = cluster.primary_of("b")
    replica = cluster.wait_for_replica(primary)
    with Wire(cluster.port) as subscriber, connect(replica.port) as client:
        subscriber.call(b"SUBSCRIBE", b"news")
        with suspended(cluster.proxy_process().pid):
            cluster.switch_over(primary)
            assert client.set("b", 1)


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
