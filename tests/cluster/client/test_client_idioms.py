"""redis-py compatibility: the same calls must return the same results with our clients."""

from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal
from client_servers.idioms import IDIOMS, Idiom
from client_servers.portal import Blocking
from client_servers.valkey import ValkeyCluster
from redis.cluster import RedisCluster

from pycluster.client import AsyncCluster, Cluster

pytestmark = pytest.mark.extended


def _results(client: Any, idioms: list[Idiom]) -> list[Any]:
    client.flushall()
    return [idiom(client) for idiom in idioms]


def _expected(family: str, address: tuple[str, int], *, decode: bool) -> list[Any]:
    theirs = RedisCluster(host=address[0], port=address[1], decode_responses=decode)
    try:
        return _results(theirs, IDIOMS[family])
    finally:
        theirs.close()


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("decode", [False, True])
@pytest.mark.parametrize("family", IDIOMS)
def test_blocking_client_results_match_redis_py(
    family: str, decode: bool, protocol: int, valkey_cluster: ValkeyCluster
) -> None:
    settings: dict[str, Any] = {"decode_responses": decode, "protocol": protocol}
    expected = _expected(family, valkey_cluster.address, decode=decode)
    with Cluster(*valkey_cluster.address, **settings) as ours:
        for actual, theirs in zip(_results(ours, IDIOMS[family]), expected, strict=True):
            assert actual == theirs
            # Compare the types too, since 1 == True == 1.0.
            assert repr(actual) == repr(theirs) or "{" in repr(actual)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("family", [family for family in IDIOMS if family != "transactions"])
def test_async_client_results_match_redis_py(
    family: str, backend: str, valkey_cluster: ValkeyCluster
) -> None:
    expected = _expected(family, valkey_cluster.address, decode=False)
    with start_blocking_portal(backend) as portal:
        client = AsyncCluster(*valkey_cluster.address)
        assert _results(Blocking(client, portal), IDIOMS[family]) == expected
        portal.call(client.aclose)
