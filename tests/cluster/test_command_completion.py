"""Commands return only when their effect is complete."""

from collections.abc import Iterator

import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command

from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    # The delay makes the first sync end after the nodes have started to serve.
    settings = {"repl-diskless-sync-delay": "1", "cluster-node-timeout": "60000"}
    with LocalCluster(nodes=4, replicas=1, settings=settings) as started:
        yield started


def test_start_waits_until_each_replica_is_in_sync(cluster: LocalCluster) -> None:
    shards = load_cluster_map(ClusterDirectory(cluster.directory)).shards
    assert [len(shard.in_sync_set) for shard in shards] == [1, 1]


def test_move_slots_waits_until_every_node_has_the_new_owner(cluster: LocalCluster) -> None:
    target = next(node for node in cluster.status().nodes if node.role == "primary" and node.slots[0][0] > 0)
    args = ["move-slots", "0", "--to", target.name, "--dir", str(cluster.directory)]
    done = run_command(args, timeout_s=COMMAND_TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    for host, port in cluster.addresses:
        with redis.Redis(host, port) as client:
            owners = {
                start: owner[1] for start, _end, owner, *_ in client.execute_command("CLUSTER", "SLOTS")
            }
        assert owners[0] == target.port
