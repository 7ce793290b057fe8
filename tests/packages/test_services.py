"""Three services start before their cache, and keep working as it starts, fails over and stops."""

import json
import threading
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from django.test import Client
from django.test.utils import override_settings
from starlette.testclient import TestClient
from support.waiting import wait_until

from pycluster.client import Cluster, ClusterError
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

NODES = 4
SLOW_S = 3.0
"""An upper bound on how long a request blocks on an unavailable cache, even on a loaded machine."""


class Visitors:
    """Threads that call the services in a loop and record the responses."""

    def __init__(self):
        self.responses: Counter[tuple[str, object]] = Counter()
        self.slow: Counter[str] = Counter()
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(max_workers=4)
        self.loops: list[Future[None]] = []

    def send(self, name, visit):
        def repeat():
            while not self.stopping.is_set():
                start_s = time.monotonic()
                self.responses[name, visit()] += 1
                self.slow[name] += time.monotonic() - start_s > SLOW_S

        self.loops.append(self.pool.submit(repeat))

    def wait_for_more(self):
        """Wait until each service has returned several more responses."""
        before = Counter(self.responses)
        wait_until(
            lambda: (
                any(loop.done() for loop in self.loops)
                or all(self.responses[key] > before[key] + 5 for key in before)
            ),
            "more responses from all services",
        )

    def stop(self):
        """Stop the threads, and raise the exception of any request that failed."""
        self.stopping.set()
        self.pool.shutdown()
        for loop in self.loops:
            loop.result()


def test_services_keep_working_through_cache_startup_failover_and_shutdown(monkeypatch):
    port = find_free_port_range(NODES)
    monkeypatch.setenv("CLUSTER", f"redis://127.0.0.1:{port}")
    from packages.services import blog, shop, worker

    with ExitStack() as stack:
        stack.enter_context(override_settings(CACHES=blog.CACHES, ROOT_URLCONF=blog, ALLOWED_HOSTS=["*"]))
        browser = stack.enter_context(TestClient(shop.app))
        visitors = Visitors()
        stack.callback(visitors.stop)
        visitors.send("shop", lambda: browser.get("/products/1").json()["price"])
        visitors.send("shop", lambda: browser.get("/products/7").status_code)
        visitors.send("blog", lambda: Client().get("/articles/1").json()["title"])
        visitors.send("blog", lambda: Client().get("/readers").status_code)
        wait_until(lambda: len(visitors.responses) == 4, "responses before the cache has started")

        jobs = threading.Thread(target=worker.work, args=(20,))
        jobs.start()
        with LocalCluster(nodes=NODES, replicas=1, port=port) as cluster, Cluster(*cluster.address) as client:
            wait_until(lambda: client.exists("shop:tag:product:1") == 1, "a value in the cache")
            visitors.wait_for_more()
            cluster.kill(client.primary_of("jobs").port)
            number = 0
            while jobs.is_alive():
                number += 1
                try:
                    client.rpush(
                        "jobs", json.dumps({"customer": f"{number % 3}", "amounts": [number % 3, 1]})
                    )
                except ClusterError:
                    continue
            visitors.wait_for_more()
        visitors.wait_for_more()  # the cache is down again
    assert set(visitors.responses) == {("shop", 5.0), ("shop", 404), ("blog", "On caches"), ("blog", 200)}
    assert worker.invoices == {"0": 1, "1": 2, "2": 3}
    assert sum(visitors.slow.values()) <= 4  # at most one slow request per visitor
