"""Fixtures that start clusters on free ports, through the CLI or with `LocalCluster`."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.forked_clusters import fork_with_lifeline
from support.tiers import RUN_ALL
from unit.cluster.conftest import no_fsync  # noqa: F401

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing import local_cluster
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module", autouse=True)
def forked_supervisors() -> Iterator[None]:
    """Make `LocalCluster` fork its supervisor. test_local_cluster.py and `--all` use a new interpreter."""
    with pytest.MonkeyPatch.context() as patch:
        if not RUN_ALL:
            patch.setattr(local_cluster, "start_with_lifeline", fork_with_lifeline)
        yield


@pytest.fixture
def command_line(tmp_path: Path) -> Iterator[CommandLine]:
    """A CLI runner for a cluster directory that does not exist yet. Stops the cluster on teardown."""
    with CommandLine(tmp_path / "data") as cli:
        yield cli


@pytest.fixture
def up(command_line: CommandLine) -> Callable[..., int]:
    """A function that starts a background cluster, waits for its replicas, and returns its first port."""

    def bring_up(*options: str, nodes: int = 2, replicas: int = 0) -> int:
        # Leave free ports after the last node for nodes that a test adds.
        port = find_free_port_range(2 * nodes + 2)
        command_line.succeed(
            *("up", "--detach", "--nodes", str(nodes), "--replicas", str(replicas), "--port", str(port)),
            *options,
        )
        wait_in_sync(command_line.path)
        return port

    return bring_up


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """Three primaries with one replica each, shared within a module. Tests must restore what they change."""
    with LocalCluster(nodes=6, replicas=1) as running:
        wait_in_sync(running.directory)
        yield running


@pytest.fixture(scope="module")
def pycluster_proxy_cluster() -> Iterator[LocalCluster]:
    """Like the pytest plugin's fixture, but stopped after the module, because few tests use it."""
    with LocalCluster(nodes=3, replicas=0, proxy_port=0) as running:
        yield running


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def connect(request: pytest.FixtureRequest, cluster: LocalCluster) -> Iterator[Callable[[int], Any]]:
    """A factory for redis-py cluster clients, seeded with the node at a given index. Flushes on teardown."""
    clients: list[Any] = []

    def connect_at(node_index: int) -> Any:
        address = cluster.addresses[node_index]
        clients.append(redis.RedisCluster(*address, protocol=request.param, decode_responses=True))
        return clients[-1]

    yield connect_at
    clients[0].flushall()
    for client in clients:
        client.close()
