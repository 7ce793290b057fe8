"""Pytest fixtures that provide a server or a cluster. Pytest loads them wherever pycluster is installed.

Each fixture starts once per session, on first use. The ini options `pycluster_nodes` and `pycluster_replicas`
size the cluster, and `pycluster_settings` configures the server.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

# Every pytest run in the environment imports this module, so expensive imports are deferred to the fixtures.
if TYPE_CHECKING:
    from pycluster.supervisor.testing.local_cluster import LocalCluster
    from pycluster.supervisor.testing.local_server import LocalServer

NODES_DEFAULT = 3
REPLICAS_DEFAULT = 0
FLUSH_TIMEOUT_S = 30.0


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the ini options."""
    parser.addini(
        "pycluster_nodes",
        "total number of nodes in the pycluster_cluster fixture",
        default=str(NODES_DEFAULT),
    )
    parser.addini(
        "pycluster_replicas",
        "replicas per primary in the pycluster_cluster fixture",
        default=str(REPLICAS_DEFAULT),
    )
    parser.addini("pycluster_settings", "redis.conf lines for the pycluster_server fixture", type="linelist")


@pytest.fixture(scope="session")
def pycluster_session_server(pytestconfig: pytest.Config) -> Iterator[LocalServer]:
    """A standalone node shared by the whole session. It keeps the data of earlier tests."""
    from pycluster.supervisor.testing.local_server import LocalServer

    lines = [line.partition(" ") for line in pytestconfig.getini("pycluster_settings")]
    with LocalServer(settings={name: value.strip(" \"'") for name, _, value in lines}) as server:
        yield server


@pytest.fixture
def pycluster_server(pycluster_session_server: LocalServer) -> LocalServer:
    """The session's standalone node, flushed before the test."""
    pycluster_session_server.empty()
    return pycluster_session_server


@pytest.fixture
def pycluster_server_url(pycluster_server: LocalServer) -> str:
    """The URL of the session's standalone node, as `redis://HOST:PORT`."""
    return pycluster_server.url


@pytest.fixture(scope="session")
def pycluster_cluster(pytestconfig: pytest.Config) -> Iterator[LocalCluster]:
    """A running cluster shared by the whole session."""
    with _sized_cluster(pytestconfig) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def pycluster_ports_cluster(pytestconfig: pytest.Config) -> Iterator[LocalCluster]:
    """A running cluster with a Redis port and a cache port, shared by the whole session. It keeps earlier
    tests' data.
    """
    with _sized_cluster(pytestconfig, redis_port=0, cache_port=0) as cluster:
        yield cluster


@pytest.fixture
def pycluster_redis_url(pycluster_ports_cluster: LocalCluster) -> str:
    """The URL of the Redis port of `pycluster_ports_cluster`, which is flushed before the test."""
    _flush(pycluster_ports_cluster.redis_address)
    return pycluster_ports_cluster.redis_url


@pytest.fixture
def pycluster_cache_url(pycluster_ports_cluster: LocalCluster) -> str:
    """The URL of the cache port of `pycluster_ports_cluster`, which is flushed before the test."""
    _flush(pycluster_ports_cluster.cache_address)
    return pycluster_ports_cluster.cache_url


@pytest.fixture(scope="session")
def pycluster_proxy_cluster(pytestconfig: pytest.Config) -> Iterator[LocalCluster]:
    """A running cluster with a proxy port, shared by the whole session. It keeps earlier tests' data."""
    with _sized_cluster(pytestconfig, proxy_port=0) as cluster:
        yield cluster


@pytest.fixture
def pycluster_proxy_url(pycluster_proxy_cluster: LocalCluster) -> str:
    """The URL that serves `pycluster_proxy_cluster` as one server, which is flushed before the test."""
    _flush(pycluster_proxy_cluster.proxy_address)
    return pycluster_proxy_cluster.proxy_url


def _flush(address: tuple[str, int]) -> None:
    from pycluster.supervisor.monitoring.connections.probe import Target, execute

    [reply] = execute(Target(*address), [("FLUSHALL",)], timeout_s=FLUSH_TIMEOUT_S)
    if reply != "OK":
        pytest.fail(f"cannot flush the cluster: {reply}")


def _sized_cluster(config: pytest.Config, **ports: Any) -> LocalCluster:
    from pycluster.supervisor.testing.local_cluster import LocalCluster

    nodes, replicas = int(config.getini("pycluster_nodes")), int(config.getini("pycluster_replicas"))
    return LocalCluster(nodes=nodes, replicas=replicas, **ports)


@pytest.fixture
def pycluster_address(pycluster_cluster: LocalCluster) -> tuple[str, int]:
    """The host and port of one node of the session's cluster."""
    return pycluster_cluster.address


@pytest.fixture
def pycluster_url(pycluster_cluster: LocalCluster) -> str:
    """The URL of one node of the session's cluster, as `redis://HOST:PORT`."""
    return pycluster_cluster.url
