"""Client behaviour specific to pycluster, such as the automatic restart of crashed nodes."""

from collections.abc import Iterator
from typing import Any

import pytest
from client_servers import shells

from pycluster.client import Cluster, ConnectionLostError, key_slot
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def killable_cluster() -> Iterator[LocalCluster]:
    """A cluster whose nodes a test may kill."""
    with LocalCluster(nodes=3, replicas=0) as cluster:
        yield cluster


@pytest.mark.extended
def test_client_retries_until_a_killed_node_restarts(shell: str, killable_cluster: LocalCluster) -> None:
    async def scenario(client: Any) -> None:
        values = {f"killed:{number}": str(number) for number in range(60)}
        await client.mset(values)
        killable_cluster.kill(1)
        await client.mset(values)
        assert await client.mget(list(values)) == [value.encode() for value in values.values()]

    killable_cluster.wait_serving()
    shells.run(shell, scenario, killable_cluster.address, retries_max=1_000)


def test_any_seed_discovers_all_nodes(killable_cluster: LocalCluster) -> None:
    killable_cluster.wait_serving()
    for host, port in killable_cluster.addresses:
        with Cluster(host, port) as client:
            assert sorted(client.primaries) == sorted(killable_cluster.addresses)


def test_conditional_set_and_delete_compare_digests_and_values(killable_cluster: LocalCluster) -> None:
    killable_cluster.wait_serving()
    with Cluster(*killable_cluster.address, decode_responses=True) as client:
        client.set("digested", "old")
        digest = client.digest("digested")
        assert digest is not None
        assert client.set("digested", "new", ifdne=digest) is False
        assert client.set("digested", "new", ifdeq=digest) is True
        assert (client.delex("digested", ifeq="old"), client.delex("digested", ifne="old")) == (0, 1)
        assert client.digest("digested") is None


@pytest.fixture(scope="module")
def replicated_cluster() -> Iterator[LocalCluster]:
    """A cluster with one replica per primary, for failover tests."""
    with LocalCluster(nodes=6, replicas=1) as cluster:
        yield cluster


@pytest.mark.gate_cases("blocking", "asyncio")
def test_failover_causes_no_failed_reads_or_duplicate_writes(
    shell: str, replicated_cluster: LocalCluster
) -> None:
    async def scenario(client: Any) -> None:
        await client.delete(tag)
        (primary_port,) = {
            row[2][1] for row in await client.execute("CLUSTER", "SLOTS") if row[0] <= slot <= row[1]
        }
        confirmed = indeterminate = 0
        for number in range(600):
            if number == 200:
                replicated_cluster.kill(str(primary_port))
            assert await client.set(f"{{{tag}}}:value", number) is True
            assert await client.get(f"{{{tag}}}:value") is not None
            try:
                await client.incr(tag)
                confirmed += 1
            except ConnectionLostError:
                indeterminate += 1
        assert confirmed <= int(await client.get(tag)) <= confirmed + indeterminate
        assert indeterminate <= 1

    # Each kind of client uses its own shard, because failover is delayed if a primary dies soon after it
    # starts serving.
    tag = {"blocking": "b", "trio": "c", "asyncio": "a"}[shell]
    slot = key_slot(tag.encode())
    replicated_cluster.wait_serving()
    shells.run(shell, scenario, replicated_cluster.address, retries_max=1_000)
