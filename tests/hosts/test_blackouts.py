"""A blackout that is shorter than the node timeout only delays the clients."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.shared_state.lease_page import read_expiries
from pycluster.supervisor.directory.bus_state import lease_error

REDIS_PORT, CACHE_PORT, PLAIN_PORT = 6379, 6380, 6381
BLACKOUT_S = 6.5
"""Longer than a link survives with the default node timeout."""


def test_blackout_causes_no_error_lost_message_or_aborted_watch(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up(
        *("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "20000"),
        *("--redis-port", str(REDIS_PORT), "--cache-port", str(CACHE_PORT)),
        *("--plain-port", str(PLAIN_PORT), "--placement", "manual"),
    )
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 1)
    with ExitStack() as stack:

        def client(host: Host, port: int) -> Any:
            return stack.enter_context(host.client(port))

        ports = (REDIS_PORT, CACHE_PORT, PLAIN_PORT)
        writers = [client(first, PORT), *(client(host, port) for host in (first, second) for port in ports)]
        assert all(each.set(f"key:{index}", 1) for index, each in enumerate(writers))
        subscriber = stack.enter_context(client(second, REDIS_PORT).pubsub())
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=WAIT_TIMEOUT_S)["type"] == "subscribe"
        transaction = stack.enter_context(client(second, REDIS_PORT).pipeline())
        transaction.watch("untouched")
        publisher, pool = client(first, REDIS_PORT), stack.enter_context(ThreadPoolExecutor(len(writers) + 1))
        resyncs = first.node().info("stats")["sync_partial_ok"]

        with lan.partition([first.machine], [second.machine, third.machine]):
            wait_until(lambda: lease_error(first.cli.directory) is not None, "the lease to expire")
            writes = [pool.submit(each.incr, f"key:{index}") for index, each in enumerate(writers)]
            published = pool.submit(publisher.publish, "news", "during")
            time.sleep(BLACKOUT_S)
            assert not any(each.done() for each in writes)

        assert [each.result() for each in writes] == [2] * len(writers)
        assert (published.result(), subscriber.get_message(timeout=WAIT_TIMEOUT_S)["data"]) == (1, b"during")
        transaction.multi()
        assert transaction.get("untouched").execute() == [None]
        assert first.node().info("stats")["sync_partial_ok"] == resyncs
        assert second.client(REDIS_PORT, is_admin=True).info("proxy")["proxy_subscription_gaps"] == 0
    assert read_expiries(first.cli.path)[0] > 0
