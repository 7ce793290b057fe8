"""The client waits out a short blackout, and replaces the connections that a partition has silenced."""

import contextlib
import queue
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from threading import Event
from typing import Any

import pytest
from client_servers import shells
from hosts.machines import PORT, Host
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.client import Cluster
from pycluster.client.events import Retried

BLACKOUT_S = 5.0
"""Longer than a connection survives with the default `connect_timeout_s`."""


@pytest.mark.extended
def test_pops_writes_and_subscriptions_resume_after_a_partition(hosts: tuple[Host, ...], lan: Lan) -> None:
    host, machine = hosts[0], lan.machines[-1]
    host.up("--nodes", "1", "--replicas", "0")
    admin, is_partitioned = host.node(), Event()
    subscribers, writers = queue.SimpleQueue[Any](), queue.SimpleQueue[str]()
    retried: set[tuple[Any, str]] = set()

    async def pop(shell: str, client: Any) -> None:
        assert await client.blpop(f"jobs:{shell}", 2 * WAIT_TIMEOUT_S) == (f"jobs:{shell}".encode(), b"job")

    async def write(shell: str, client: Any) -> None:
        assert await client.incr(f"count:{shell}") == 1
        writers.put(shell)
        assert is_partitioned.wait(WAIT_TIMEOUT_S)
        assert await client.incr(f"count:{shell}") == 2

    async def listen(shell: str, client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe("news")
            subscribers.put(subscriber)
            assert (await subscriber.get_message(timeout=2 * WAIT_TIMEOUT_S))["type"] == "missed"

    def run(scenario: Any, shell: str) -> None:
        def on_event(event: object) -> None:
            if isinstance(event, Retried):
                retried.add((scenario, shell))

        # Only the client's detection of the partition, not a timeout, can end a wait within the test.
        settings = {"timeout_s": 3 * WAIT_TIMEOUT_S, "connect_timeout_s": 5, "retries_max": 1}
        with machine.in_namespace():
            address = host.machine.address, PORT
            shells.run(
                shell,
                partial(scenario, shell),
                address,
                on_event=on_event,
                **settings,
                **host.cluster_options,
            )

    with ThreadPoolExecutor(9) as threads, contextlib.ExitStack() as partition:
        results = [threads.submit(run, one, shell) for one in (pop, write, listen) for shell in shells.SHELLS]
        listening = [subscribers.get(timeout=WAIT_TIMEOUT_S) for _ in shells.SHELLS]
        wait_until(lambda: admin.info()["blocked_clients"] == writers.qsize() == 3, "the clients to start")
        partition.enter_context(lan.isolate(machine))
        is_partitioned.set()
        for shell in shells.SHELLS:
            admin.rpush(f"jobs:{shell}", "job")  # popped at once, but the reply cannot be delivered
        wait_until(lambda: len(retried) == 6, "all commands to be retried")
        wait_until(lambda: not any(one._links for one in listening), "the subscribers to disconnect")
        partition.close()
    for result in results:
        result.result()


def test_connections_survive_a_blackout_within_the_connect_timeout(hosts: tuple[Host, ...], lan: Lan) -> None:
    host, machine = hosts[0], lan.machines[-1]
    host.up("--nodes", "1", "--replicas", "0")
    admin, events = host.node(), list[object]()
    settings: dict[str, Any] = {
        "timeout_s": 3 * WAIT_TIMEOUT_S,
        "connect_timeout_s": 3 * BLACKOUT_S,
        "on_event": events.append,
    }
    with contextlib.ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(2))
        with machine.in_namespace():
            client = stack.enter_context(
                Cluster(host.machine.address, PORT, **settings, **host.cluster_options)
            )
            subscriber = stack.enter_context(client.pubsub(ignore_subscribe_messages=True))
            subscriber.subscribe("news")
            assert client.publish("other", "before") == 0
        # The subscriber sends keepalive probes, and the publisher retransmits its command.
        received = threads.submit(subscriber.get_message, timeout=2 * WAIT_TIMEOUT_S)
        with lan.isolate(machine):
            published = threads.submit(client.publish, "other", "during")
            assert admin.publish("news", "during") == 1
            time.sleep(BLACKOUT_S)
        message = received.result()
        assert (published.result(), message and message["data"], events) == (0, b"during", [])
