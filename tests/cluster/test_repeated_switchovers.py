"""Back-to-back switchovers, started while replicas are still reconnecting to their new primary."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from support.waiting import attempts_until_timeout

from pycluster.client import Cluster
from pycluster.supervisor.testing.local_cluster import LocalCluster

SWITCHOVERS = 30
RETRYABLE_ERRORS = ("no replica of this shard has all data", "You should send CLUSTER FAILOVER to a replica")
"""Rejections that are returned immediately and do not pause writes."""


def increment_until(client: Cluster[bytes], stop: threading.Event) -> int:
    acknowledged = 0
    while not stop.is_set():
        client.incr("count")
        acknowledged += 1
    return acknowledged


def promote(node: redis.Redis) -> None:
    error = ""
    for _ in attempts_until_timeout("the switchover"):
        try:
            node.execute_command("CLUSTER", "FAILOVER")
        except redis.ResponseError as exc:
            error = str(exc)
        else:
            return
        assert error.startswith(RETRYABLE_ERRORS)


@pytest.mark.extended
def test_back_to_back_switchovers_do_not_time_out_or_lose_writes():
    with LocalCluster(nodes=3, replicas=2) as cluster, contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(redis.Redis(*address, socket_timeout=30)) for address in cluster.addresses
        ]
        client = stack.enter_context(Cluster(*cluster.addresses[0], timeout_s=60, retries_max=1_000))
        stop = threading.Event()
        writer = stack.enter_context(ThreadPoolExecutor(1)).submit(increment_until, client, stop)
        try:
            for node in itertools.islice(itertools.cycle(nodes), 1, SWITCHOVERS + 1):
                promote(node)
        finally:
            stop.set()
        acknowledged = writer.result()
        assert client.incr("count") == acknowledged + 1
