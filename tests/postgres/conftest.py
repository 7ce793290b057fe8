from collections.abc import Iterator

import pytest
from client_servers.timeouts import long_default_timeouts  # noqa: F401

from pycluster.chaos.postgres import PostgresError, PostgresServer, find_programs
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="package")
def postgres() -> Iterator[PostgresServer]:
    """A server shared by all tests. Each test must use its own database or tables."""
    try:
        find_programs()
    except PostgresError as exc:
        pytest.skip(str(exc))
    with PostgresServer() as server:
        yield server


@pytest.fixture(scope="package")
def cache_cluster() -> Iterator[LocalCluster]:
    """A cluster shared by all tests. Each test must use its own database name and key prefix."""
    with LocalCluster(nodes=3, replicas=0) as cluster:
        yield cluster
