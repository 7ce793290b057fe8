"""A proxy port on three hosts: every host serves all keys, also after the loss of a primary's host."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest
import redis
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from proxy.load import Workload, running_workloads
from proxy.messages import message_workloads
from support.processes import suspended
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

PROXY_PORT = 6379
CACHE_PORT = 6380
PARTITION_S = 7
"""By then, TCP's next retransmission is more than 5 s away."""
STALL_S = 3
"""Longer than a new primary waits for subscriptions with the default node timeout."""
KEYS = [f"key:{number}" for number in range(20)]


def test_every_host_serves_all_keys_and_hides_the_loss_of_a_host(lan: Lan, hosts: tuple[Host, ...]) -> None:
    lost, *others = hosts
    layout = ("--nodes", "2", "--replicas", "0", "--consistency", "acknowledged")
    lost.up(*layout, "--proxy-port", f"{PROXY_PORT},timeout=60", "--proxy-workers", "2")
    for host in others:
        host.join(lost)
        assert (host.cli.config.proxy_ports, host.cli.config.proxy_workers) == (
            lost.cli.config.proxy_ports,
            2,
        )
    wait_for_voters(lost, 3)
    wait_for_replicas(lost, 2)
    with ExitStack() as stack:
        clients = [stack.enter_context(host.client(PROXY_PORT, socket_timeout=90)) for host in hosts]
        for count, client in enumerate(clients, start=1):
            assert [client.incr(key) for key in KEYS] == [count] * len(KEYS)
        with lan.isolate(lost.machine):
            for count, client in enumerate(clients[1:], start=len(clients) + 1):
                assert [client.incr(key) for key in KEYS] == [count] * len(KEYS)


@pytest.mark.extended("test_every_host_serves_all_keys_and_hides_the_loss_of_a_host")
def test_links_recover_promptly_after_a_partition(lan: Lan, hosts: tuple[Host, ...]) -> None:
    remote, local, _ = hosts
    # The primary's host is the only voter, so the routes do not change and only TCP detects the partition.
    remote.up("--nodes", "1", "--replicas", "0", "--proxy-port", f"{PROXY_PORT},timeout=60")
    local.join(remote)
    with ExitStack() as stack:
        writer, popper, counter, listener = (
            stack.enter_context(host.client(PROXY_PORT, socket_timeout=90))
            for host in (remote, local, local, local)
        )
        subscriber = stack.enter_context(listener.pubsub())
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=90)["type"] == "subscribe"
        assert (counter.incr("n"), popper.ping()) == (1, True)
        pool = stack.enter_context(ThreadPoolExecutor(2))
        popped = pool.submit(popper.blpop, ["jobs"])
        admin = stack.enter_context(remote.client(PROXY_PORT, is_admin=True))
        wait_until(lambda: admin.info("clients")["blocked_clients"] == 1, "the command to block")
        with lan.partition([remote.machine], [local.machine]):
            counted = pool.submit(counter.incr, "n")
            writer.rpush("jobs", "job")
            writer.publish("news", "during")
            time.sleep(PARTITION_S)
        healed_s = time.monotonic()
        assert (counted.result(), popped.result()) == (2, (b"jobs", b"job"))
        with pytest.raises(redis.ConnectionError):
            subscriber.get_message(timeout=90)
        assert subscriber.get_message(timeout=90)["type"] == "subscribe"
        writer.publish("news", "after")
        assert subscriber.get_message(timeout=90)["data"] == b"after"
        assert time.monotonic() - healed_s < 2
        assert local.client(PROXY_PORT, is_admin=True).info("proxy")["proxy_subscription_gaps"] == 1


@pytest.mark.extended
def test_planned_steps_lose_no_message_between_hosts(hosts: tuple[Host, ...]) -> None:
    """The links use TLS, so a restarting proxy cannot pass them on. The local clients use plaintext."""
    first, second, third = hosts

    def client(host: Host, port: int) -> Any:
        # A proxy's restart would close a client's TLS connection.
        return host.client(port, is_local=True, socket_timeout=90)

    first.up(
        *("--nodes", "2", "--replicas", "0", "--notify-keyspace-events", "E$x"),
        *("--redis-port", f"{PROXY_PORT},timeout=60", "--cache-port", f"{CACHE_PORT},timeout=60"),
        # A stalled bus must not turn the switchovers into failovers, which drop an interrupted PUBLISH.
        *("--cluster-node-timeout", "60000"),
    )
    for host in (second, third):
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    workloads: dict[str, Workload] = {}
    for port in (PROXY_PORT, CACHE_PORT):
        workloads |= message_workloads(str(port), partial(client, second, port), partial(client, third, port))
    with running_workloads(workloads) as wait_for_progress:
        third.cli.succeed("restart", "proxy")
        wait_for_progress()
        first.cli.succeed("down")


@pytest.mark.extended
def test_subscriber_survives_a_switchover_while_its_bus_is_stalled(hosts: tuple[Host, ...]) -> None:
    remote, local, _ = hosts
    options = ("--cluster-node-timeout", "60000", "--placement", "manual")
    remote.up("--nodes", "2", "--replicas", "1", "--cache-port", f"{CACHE_PORT},timeout=60", *options)
    local.join(remote, "--nodes", "1")
    wait_for_replicas(remote, 1)
    remote.cli.wait_until_healthy()
    bus = local.cli.bus
    with (
        local.client(CACHE_PORT).pubsub() as subscriber,
        remote.client(PORT + 1, is_admin=True, socket_timeout=90) as replica,
        # The supervisor would kill the bus, and a bus's crash disconnects subscribers.
        suspended(local.cli.supervisor.pid),
    ):
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=90)["type"] == "subscribe"
        bus.send_signal(signal.SIGSTOP)
        replica.execute_command("CLUSTER FAILOVER")
        wait_until(lambda: replica.role()[0] == b"master", "the promotion")
        resumption = threading.Timer(STALL_S, bus.send_signal, [signal.SIGCONT])
        resumption.start()
        receivers = replica.publish("news", "during")
        resumption.join()
        assert (receivers, subscriber.get_message(timeout=90)["data"]) == (1, b"during")
