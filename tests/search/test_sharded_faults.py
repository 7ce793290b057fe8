"""Search results stay complete, and index changes run once, during failovers and slot migrations."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
import redis
from differential.wire import Wire
from proxy.clusters import ProxiedCluster, connect
from proxy.load import Workload, running_workloads
from search.sharded import (
    DOCUMENT_COUNT,
    assert_finds_all,
    index_changes,
    load_documents,
    raw_client,
    run,
    search_cluster,
    searches,
    vector,
)
from support.processes import kill_process, suspended
from support.waiting import wait_until

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.backfills import query_backfills, wait_for_backfills
from pycluster.supervisor.monitoring.report.report import NodeReport

pytestmark = pytest.mark.extended

FIRST_SLOT_KEY = "3560"
"""A key in slot 0, whose primary coordinates the proxy's searches and applies all index changes."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with search_cluster(nodes=4, replicas=1, consistency="acknowledged") as running:
        for primary in running.primaries():
            running.wait_for_replica(primary)
        with raw_client(running.port) as client:
            load_documents(client)
        yield running


def workloads(cluster: ProxiedCluster, node: NodeReport) -> dict[str, Workload]:
    """Return workloads for the proxy and for a node that keeps running."""
    return {
        "searches at the proxy": searches(cluster.port),
        "changes at the proxy": index_changes(cluster.port, "first"),
        "searches at a node": searches(node.port),
        "changes at a node": index_changes(node.port, "second"),
    }


@pytest.mark.parametrize("fault", [ProxiedCluster.kill, ProxiedCluster.switch_over])
@pytest.mark.parametrize("has_first_slot", [True, False])
def test_clients_without_retries_do_not_notice_a_failover(
    cluster: ProxiedCluster, fault: Callable[[ProxiedCluster, NodeReport], None], has_first_slot: bool
) -> None:
    first, other = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    failing, surviving = (first, other) if has_first_slot else (other, first)
    with running_workloads(workloads(cluster, surviving)):
        fault(cluster, failing)


def test_clients_do_not_notice_slot_migrations(cluster: ProxiedCluster) -> None:
    first, other = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    with running_workloads(workloads(cluster, other)) as wait_for_progress:
        for target in (other, first):
            cluster.move_slots("0-3000", target)
            wait_for_progress()


def test_migration_ends_only_when_all_vectors_of_a_large_document_are_indexed(
    cluster: ProxiedCluster,
) -> None:
    source, target = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    key = f"large:{{{FIRST_SLOT_KEY}}}"
    schema = "$[*] AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
    with raw_client(cluster.port) as client:
        run(client, f"FT.CREATE large ON JSON PREFIX 1 large: SCHEMA {schema}")
        run(client, f"JSON.SET {key} $", str([[n, n % 7] for n in range(800)]))
        cluster.move_slots("0", target)
        nearest = ("*=>[KNN 1 @v $q]", "NOCONTENT", "PARAMS", 2, "q", vector(799, 1), "DIALECT", 2)
        assert run(client, "FT.SEARCH large", *nearest) == [1, key.encode()]
        run(client, "FT.DROPINDEX large DD")
    cluster.move_slots("0", source)


@pytest.mark.parametrize(
    "takes_all_slots",
    [True, pytest.param(False, marks=pytest.mark.extended("test_clients_do_not_notice_slot_migrations"))],
)
def test_new_shard_gets_the_definitions_with_its_slots(takes_all_slots: bool) -> None:
    with search_cluster(nodes=1) as cluster, raw_client(cluster.port) as client:
        load_documents(client)
        cluster.cli.succeed("add-node")
        (new,) = (node for node in cluster.local.status().nodes if node.role == "primary" and not node.slots)
        # The new node has no catalog yet, but can coordinate.
        node = raw_client(new.port)
        _, cursor = run(node, "FT.AGGREGATE idx * LOAD 1 @n WITHCURSOR COUNT 150")
        (_, *rows), _ = run(node, "FT.CURSOR READ idx", cursor)
        assert len(rows) == DOCUMENT_COUNT - 150
        assert run(node, "FT._CATALOG") != run(raw_client(cluster.primaries()[0].port), "FT._CATALOG")
        with running_workloads({"proxy": searches(cluster.port), "new node": searches(new.port)}):
            cluster.move_slots("0-16383" if takes_all_slots else "0-8000", new)
        assert node.dbsize() > 0


@contextmanager
def index_stalled_on(cluster: ProxiedCluster, node: NodeReport) -> Iterator[None]:
    """Create the index `late`, whose backfill cannot advance on one primary until the block ends."""
    with raw_client(cluster.port) as client, connect(node.port) as full:
        before = full.config_get("maxmemory", "maxmemory-policy")
        run(full, "CONFIG SET maxmemory 1 maxmemory-policy noeviction")
        try:
            run(client, "FT.CREATE late PREFIX 1 doc: SCHEMA n NUMERIC")
            yield
        finally:
            run(full, "CONFIG SET", *(each for pair in before.items() for each in pair))
        wait_until(lambda: cluster.node_total("search_indexes_backfilling") == 0, "the backfill")
        assert_finds_all(client, "late")
        run(client, "FT.DROPINDEX late")


def test_search_on_an_incomplete_index_gets_loading_and_other_commands_are_served(
    cluster: ProxiedCluster,
) -> None:
    first, other = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    with index_stalled_on(cluster, other):
        for port in (first.port, other.port, cluster.port):
            with Wire(port) as wire, raw_client(port) as client:
                error, count = wire.exchange(
                    [(b"FT.SEARCH", index, b"*", b"LIMIT", b"0", b"0") for index in (b"late", b"idx")]
                )
                assert re.fullmatch(rb"-LOADING .*: \d+ %% done on \S+:%d\r\n" % other.port, error.raw)
                assert count.raw == b"*1\r\n:%d\r\n" % DOCUMENT_COUNT
                info = run(client, "FT.INFO late")
                assert info[info.index(b"Index Errors") + 1][-1] == b"OOM failure"


def test_stalled_backfill_is_reported_and_ends_the_wait_of_a_planned_step(cluster: ProxiedCluster) -> None:
    primary = cluster.other_primary(FIRST_SLOT_KEY)
    stall = f"{primary.name} has stopped building its search indexes at 0 %"
    with index_stalled_on(cluster, primary):
        wait_until(
            lambda: bool(
                query_backfills(
                    cluster.cli.directory, lambda each: each.is_fault and each.node_id == primary.node_id
                )
            ),
            "the stall",
        )
        with pytest.raises(SupervisorError, match=stall):
            wait_for_backfills(cluster.cli.directory, lambda each: each.node_id == primary.node_id, print)
        wait_until(
            lambda: stall.replace(" ", ": ", 1) in cluster.cli.run("status").stdout, "the stall in `status`"
        )


def test_search_waits_while_a_slot_is_migrated_key_by_key(cluster: ProxiedCluster) -> None:
    source, target = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    node = connect(source.port)
    node.execute_command("CLUSTER SETSLOT", 0, "MIGRATING", target.node_id)
    waiting = raw_client(target.port).connection_pool.make_connection()
    try:
        wait_until(lambda: b"[0->-" in run(raw_client(source.port), "CLUSTER NODES"), "the slot to open")
        calls = node.info("commandstats").get("cmdstat_ft._shardread", {"calls": 0})["calls"]
        waiting.send_command("FT.SEARCH", "idx", "*", "LIMIT", 0, 0)
        wait_until(lambda: node.info("commandstats")["cmdstat_ft._shardread"]["calls"] > calls + 2, "retries")
    finally:
        node.execute_command("CLUSTER SETSLOT", 0, "STABLE")
    assert waiting.read_response() == [DOCUMENT_COUNT]
    waiting.disconnect()


def test_search_at_a_proxy_is_retried_by_the_proxy_while_a_slot_is_open(cluster: ProxiedCluster) -> None:
    """The proxy's timeout error quotes the latest reply, so the coordinator must reply with the cause."""
    source, target = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    node = connect(source.port)
    node.execute_command("CLUSTER SETSLOT", 0, "MIGRATING", target.node_id)
    waiting = raw_client(cluster.port).connection_pool.make_connection()
    try:
        wait_until(lambda: b"[0->-" in run(raw_client(source.port), "CLUSTER NODES"), "the slot to open")
        retries = cluster.stat("retries")
        waiting.send_command("FT.SEARCH", "idx", "*", "LIMIT", 0, 0)
        wait_until(lambda: cluster.stat("retries") > retries + 2, "the proxy's retries")
    finally:
        node.execute_command("CLUSTER SETSLOT", 0, "STABLE")
    assert waiting.read_response() == [DOCUMENT_COUNT]
    waiting.disconnect()


def test_search_fails_instead_of_omitting_a_hung_shard() -> None:
    with search_cluster(nodes=2) as cluster:
        first, other = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
        load_documents(raw_client(cluster.port))
        with suspended(other.pid), pytest.raises(redis.RedisError, match=f"{other.port} is unavailable"):
            run(raw_client(first.port), "FT.SEARCH idx * TIMEOUT 1")
        assert_finds_all(raw_client(first.port))


def test_search_continues_when_a_hung_primary_is_replaced(cluster: ProxiedCluster) -> None:
    first, other = cluster.primary_of(FIRST_SLOT_KEY), cluster.other_primary(FIRST_SLOT_KEY)
    replica = cluster.wait_for_replica(other)
    with running_workloads(workloads(cluster, first)), suspended(other.pid):
        wait_until(lambda: connect(first.port).info()["blocked_clients"] == 4, "blocked commands")
        kill_process(other.pid)
        cluster.wait_for_replica(replica)
