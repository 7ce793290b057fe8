"""Back-to-back switchovers, started while replicas are still reconnecting to their new primary."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import redis
from support.waiting import in_time

from pycluster.client import Cluster
from pycluster.client.errors import TooManyRedirectsError
from pycluster.supervisor.testing.local_cluster import LocalCluster

SWITCHOVERS = 30
NOT_YET = ("no replica of this shard has all data", "You should send CLUSTER FAILOVER to a replica")
"""Rejections that are returned immediately and do not pause writes."""


def count_up(client: Cluster[bytes], is_over: threading.Event) -> int:
    confirmed = 0
    while not is_over.is_set():
        # The primary may change faster than the client can follow redirects. The command has then not run.
        with contextlib.suppress(TooManyRedirectsError):
            client.incr("count")
            confirmed += 1
    return confirmed


def take_over(node: redis.Redis) -> None:
    refusal = ""
    for _ in in_time("the switchover"):
        try:
            node.execute_command("CLUSTER", "FAILOVER")
        except redis.ResponseError as exc:
            refusal = str(exc)
        else:
            return
        assert refusal.startswith(NOT_YET)


def test_back_to_back_switchovers_do_not_time_out_or_lose_writes():
    with LocalCluster(nodes=3, replicas=2) as cluster, contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(redis.Redis(*address, socket_timeout=30)) for address in cluster.addresses
        ]
        client = stack.enter_context(Cluster(*cluster.addresses[0], timeout_s=30))
        is_over = threading.Event()
        writer = stack.enter_context(ThreadPoolExecutor(1)).submit(count_up, client, is_over)
        try:
            for node in itertools.islice(itertools.cycle(nodes), 1, SWITCHOVERS + 1):
                take_over(node)
        finally:
            is_over.set()
        confirmed = writer.result()
        assert client.incr("count") == confirmed + 1
