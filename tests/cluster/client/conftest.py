import uuid
from collections.abc import Iterator

import pytest
import redis
from client_servers.shells import SHELLS
from client_servers.timeouts import long_default_timeouts, long_holder_timeout, restore_outage_budget  # noqa: F401
from client_servers.valkey import ValkeyCluster, send_command

from pycluster.client.patterns.cache.loading import holders
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="package")
def valkey_cluster() -> Iterator[ValkeyCluster]:
    """A Valkey cluster shared by all tests. Each test must use its own keys and restore any slots it
    moves.
    """
    cluster = ValkeyCluster()
    yield cluster
    cluster.stop()


@pytest.fixture(scope="package")
def pycluster_cluster() -> Iterator[LocalCluster]:
    """Like the pytest plugin's fixture, but stopped after the tests of this folder."""
    with LocalCluster(nodes=3, replicas=0) as cluster:
        yield cluster


@pytest.fixture(scope="module", autouse=True)
def empty_clusters(valkey_cluster: ValkeyCluster, pycluster_cluster: LocalCluster) -> None:
    """Delete keys left by earlier test files, because the files that share a worker vary between runs."""
    for cluster in (valkey_cluster, pycluster_cluster):
        with redis.RedisCluster(*cluster.address) as client:
            client.flushall()


@pytest.fixture(autouse=True)
def no_database_drivers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ignore the drivers that other test files have imported, which would shorten waits for a load."""
    monkeypatch.setattr(holders, "DRIVERS", ())


@pytest.fixture(params=["valkey", "pycluster"])
def address(request: pytest.FixtureRequest) -> tuple[str, int]:
    """The address of a seed node, parametrized over a Valkey cluster and a pycluster cluster."""
    if request.param == "valkey":
        valkey: ValkeyCluster = request.getfixturevalue("valkey_cluster")
        return valkey.address
    own: LocalCluster = request.getfixturevalue("pycluster_cluster")
    return own.address


@pytest.fixture
def channel() -> bytes:
    """An unused channel name. Valkey's cluster bus can deliver an earlier test's messages to a node late."""
    return uuid.uuid4().hex.encode()


@pytest.fixture
def scripted(address: tuple[str, int]) -> tuple[str, int]:
    """Like `address`, but skips the test if the server does not support scripts."""
    if str(send_command(address, "EVAL", "return 1", 0)).startswith("ERR unknown command"):
        pytest.skip("this server does not support EVAL")
    return address


@pytest.fixture(params=SHELLS)
def shell(request: pytest.FixtureRequest) -> str:
    """The kind of client that runs the scenario: blocking, trio or asyncio."""
    name: str = request.param
    return name
