from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from client_servers.timeouts import long_default_timeouts  # noqa: F401
from support.followed_database import FollowedDatabase
from support.followed_shop import Shop

from pycluster.chaos.postgres import PostgresError, PostgresServer, find_programs
from pycluster.client.patterns.database import installation
from pycluster.client.patterns.freshness.tracker import Feature
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="package")
def postgres_programs() -> None:
    """Skip the test if PostgreSQL is not installed."""
    try:
        find_programs()
    except PostgresError as exc:
        pytest.skip(str(exc))


@pytest.fixture(scope="package")
def postgres(postgres_programs: None) -> Iterator[PostgresServer]:
    """A server shared by all tests. Each test must use its own database or tables."""
    installation.install(Feature.THREADS)  # a later installation could cost some test an additional load
    with PostgresServer() as server:
        yield server


@pytest.fixture(scope="package")
def cache_cluster() -> Iterator[LocalCluster]:
    """A cluster shared by all tests. Each test must use its own database name and key prefix."""
    with LocalCluster(nodes=3, replicas=0) as cluster:
        yield cluster


@pytest.fixture
def database(
    postgres: PostgresServer, cache_cluster: LocalCluster, tmp_path: Path
) -> Iterator[FollowedDatabase]:
    """A new database. Create tables with `execute`, and then start a follower with `follow`."""
    with closing(FollowedDatabase(postgres, cache_cluster.url, tmp_path)) as created:
        yield created


@pytest.fixture(scope="module")
def module_shop(
    postgres: PostgresServer, cache_cluster: LocalCluster, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Shop]:
    directory = tmp_path_factory.mktemp("follower")
    with closing(FollowedDatabase(postgres, cache_cluster.url, directory)) as database:
        yield (shop := Shop(database))
        shop.connection.close()
        shop.engine.dispose()


@pytest.fixture
def shop(module_shop: Shop) -> Shop:
    """The module's followed schema, with all earlier commits reflected and no warning suppressed."""
    module_shop.db.sync()
    module_shop.db._tracker._warned_ns.clear()
    return module_shop
