"""A closed client, and the patterns built on it, can be opened again."""

from contextlib import asynccontextmanager

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import ClosedError
from pycluster.client.patterns import AsyncCache, AsyncLock, AsyncNearCache, Cache, NearCache, RingClient


@pytest.mark.parametrize("style", ["block", "calls"])
def test_fastapi_application_starts_repeatedly(pycluster_address, style):
    cluster = AsyncCluster(*pycluster_address)
    near = AsyncNearCache(cluster, hot_reads=0)
    cache = AsyncCache(cluster, prefix=f"restart:{style}:", near=near)
    lock = AsyncLock(cluster, f"restart:{style}:lock", ttl=60)

    @asynccontextmanager
    async def block(app):
        async with cluster, near, cache:
            yield

    @asynccontextmanager
    async def calls(app):
        await cluster.connect()
        yield
        await cluster.aclose()

    @cache.cached(ttl=60, key="product")
    async def product() -> int:
        return 7

    app = FastAPI(lifespan=block if style == "block" else calls)

    @app.get("/")
    async def show() -> list[int]:
        async with lock:
            return [await product(), await cluster.incr(f"restart:{style}:starts")]

    for start, backend in enumerate(("asyncio", "asyncio", "trio", "trio"), start=1):
        with TestClient(app, backend=backend) as browser:  # type: ignore[arg-type]
            assert browser.get("/").json() == [7, start]


def test_sync_client_reopens_only_explicitly(pycluster_address):
    cluster = Cluster(*pycluster_address)
    near = NearCache(cluster, hot_reads=0)
    cache = Cache(cluster, prefix="reopen:", near=near)
    for start in (1, 2):
        with cluster, near, cache:
            assert cluster.incr("reopen:starts") == start
            assert cache.get_or_load("value", lambda: 7, ttl=60) == 7
        for use in (lambda: list(cluster.scan_iter()), lambda: cluster.execute_all("PING"), cluster.ping):
            with pytest.raises(ClosedError):
                use()
        with pytest.raises(ClosedError):
            cluster.get("reopen:starts")


def test_ring_client_context_manager_is_reusable(pycluster_address):
    ring = RingClient([pycluster_address], strict=False)
    for _ in range(2):
        with ring:
            assert ring.get("reopen:missing") is None
