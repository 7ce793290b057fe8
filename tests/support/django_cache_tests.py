"""The runner for Django's cache backend tests. Used by `scripts/tools/django-cache`."""

import os
import subprocess
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from packages.memcached_server import MemcachedCluster, memcached
from proxy.clusters import ProxiedCluster, proxied_cluster
from support.django_cache_settings import (
    BACKENDS,
    CLUSTER_URL_VARIABLE,
    LOCATION_VARIABLE,
    REDIS_URL_VARIABLE,
)

from pycluster.supervisor.testing.local_cluster import LocalCluster

KILL_INTERVAL_S = 2.0
TESTS = Path(__file__).parents[1]
# The first label installs the app with the models.
BACKEND_LABELS = ("cache.tests.DummyCacheTests.test_simple", "support.django_backend_suite")


@contextmanager
def _server(name: str) -> Iterator[dict[str, str]]:
    """Run the named server, and yield the environment variables that hold its addresses."""
    if name == "memcached":
        with memcached() as port:
            yield {LOCATION_VARIABLE: f"127.0.0.1:{port}"}
    elif name == "backend":
        with LocalCluster(nodes=3, replicas=0) as local:
            yield {CLUSTER_URL_VARIABLE: local.url}
    elif name == "proxy":
        settings = {"consistency": "acknowledged"}
        with proxied_cluster(nodes=6, replicas=1, settings=settings) as proxied, _killing_primaries(proxied):
            yield {
                LOCATION_VARIABLE: f"127.0.0.1:{proxied.memcached_port}",
                REDIS_URL_VARIABLE: f"redis://127.0.0.1:{proxied.per_shard_port}",
            }
    else:
        with MemcachedCluster() as cluster:
            yield {LOCATION_VARIABLE: f"127.0.0.1:{cluster.port}"}


@contextmanager
def _killing_primaries(cluster: ProxiedCluster) -> Iterator[None]:
    """Kill the primary of each shard in turn for the duration of the block."""
    stopping = threading.Event()

    def kill_repeatedly() -> int:
        kills = 0
        while not stopping.wait(KILL_INTERVAL_S):
            primaries = sorted(cluster.primaries(), key=lambda node: node.slots)
            cluster.kill(primaries[kills % len(primaries)])
            kills += 1
        return kills

    with ThreadPoolExecutor(1) as pool:
        killer = pool.submit(kill_repeatedly)
        try:
            yield
        finally:
            stopping.set()
    print(f"killed {killer.result()} primaries during the tests")


def _run_suite(suite: Path, labels: Iterable[str], variables: Mapping[str, str]) -> int:
    """Run tests with the Django of the source distribution, instead of the installed version."""
    command = [sys.executable, f"{suite}/tests/runtests.py", "--settings", "support.django_cache_settings"]
    env = {**os.environ, **variables, "PYTHONPATH": f"{suite.absolute()}{os.pathsep}{TESTS}"}
    return subprocess.run([*command, "--parallel", "1", *labels], env=env, check=False).returncode


def main(suite: str, name: str = "pycluster") -> int:
    """Run the tests of a Django source distribution and return the exit status."""
    backends = [*BACKENDS, "RedisCache"] if name == "proxy" else BACKENDS
    labels = BACKEND_LABELS if name == "backend" else [f"cache.tests.{backend}Tests" for backend in backends]
    with _server(name) as addresses:
        return _run_suite(Path(suite), labels, addresses)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
