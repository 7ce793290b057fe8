"""Fixtures for the tests of the proxy's behaviour."""

import shutil
from collections.abc import Iterator

import pytest
from differential.memcached_pair import memcached_port
from differential.server import Server, start_oracle
from support.forked_clusters import fork_with_lifeline

from pycluster.supervisor.testing import local_cluster


@pytest.fixture(scope="module", autouse=True)
def forked_supervisors() -> Iterator[None]:
    """Make `LocalCluster` fork its supervisor, which saves the import time."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_cluster, "start_with_lifeline", fork_with_lifeline)
        yield


@pytest.fixture(scope="module")
def valkey(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A standalone Valkey, the reference for the Redis protocol."""
    with start_oracle(tmp_path_factory.mktemp("oracle")) as server:
        yield server


@pytest.fixture(scope="module")
def memcached() -> Iterator[int]:
    """The port of a real memcached, the reference for the memcached protocols."""
    program = shutil.which("memcached")
    if program is None:
        pytest.skip("memcached is not installed (Debian: apt install memcached)")
    with memcached_port(program) as port:
        yield port
