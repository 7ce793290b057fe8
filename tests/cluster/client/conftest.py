from collections.abc import Iterator

import pytest
import redis
from client_servers.shells import SHELLS
from client_servers.valkey import ValkeyCluster, ask

from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="session")
def valkey_cluster() -> Iterator[ValkeyCluster]:
    """A cluster that all tests share; each uses keys of its own and leaves the slots where they belong."""
    cluster = ValkeyCluster()
    yield cluster
    cluster.stop()


@pytest.fixture(scope="module", autouse=True)
def empty_clusters(valkey_cluster: ValkeyCluster, pycluster_cluster: LocalCluster) -> None:
    """Delete the keys of earlier files: which files share a worker differs from run to run."""
    for cluster in (valkey_cluster, pycluster_cluster):
        with redis.RedisCluster(*cluster.address) as client:
            client.flushall()


@pytest.fixture(params=["valkey", "pycluster"])
def address(request: pytest.FixtureRequest) -> tuple[str, int]:
    """A node of a cluster, once of Valkey's and once of our own."""
    if request.param == "valkey":
        valkey: ValkeyCluster = request.getfixturevalue("valkey_cluster")
        return valkey.address
    own: LocalCluster = request.getfixturevalue("pycluster_cluster")
    return own.address


@pytest.fixture
def scripted(address: tuple[str, int]) -> tuple[str, int]:
    """The same, where scripts run."""
    if str(ask(address, "EVAL", "return 1", 0)).startswith("ERR unknown command"):
        pytest.skip("this server has no EVAL")
    return address


@pytest.fixture(params=SHELLS)
def shell(request: pytest.FixtureRequest) -> str:
    """The client to play a scenario with."""
    name: str = request.param
    return name
