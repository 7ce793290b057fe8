"""Every node and the proxy answer search commands for the entire cluster, as a standalone node would."""

import uuid
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from typing import Any

import pytest
import redis
from differential.wire import Wire, encode
from proxy.clusters import HOST, ProxiedCluster
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import NumericField
from redis.commands.search.query import Query
from search.sharded import (
    ALL_KEYS,
    DOCUMENT_COUNT,
    assert_finds_all,
    load_documents,
    raw_client,
    run,
    search_cluster,
    vector,
)
from support.processes import suspended
from support.threads import run_concurrently
from support.waiting import wait_until

NEAR = ("PARAMS", 2, "q", vector(77.3, 1), "DIALECT", 2)
QUERIES: list[tuple[object, ...]] = [
    ("FT.SEARCH idx * SORTBY n DESC LIMIT 37 20",),
    ("FT.SEARCH idx @tag:{t3} LIMIT 0 0",),
    ("FT.SEARCH idx @tag:{missing}",),
    ("FT.SEARCH idx", "dog @n:[50 150]", "SORTBY", "n", "RETURN", 1, "tag"),
    ("FT.SEARCH idx", "@tag:{t1|t2}=>[KNN 7 @v $q AS d]", "SORTBY", "d", "RETURN", 1, "d", *NEAR),
    ("FT.SEARCH idx", "@v:[VECTOR_RANGE 30 $q]", "SORTBY", "n", "NOCONTENT", *NEAR),
    ("FT.AGGREGATE idx * GROUPBY 1 @tag REDUCE AVG 1 @n AS mean REDUCE COUNT 0 AS size SORTBY 2 @tag ASC",),
    ("FT.AGGREGATE idx * LOAD 1 @n APPLY @n*2 AS twice FILTER @twice>100 SORTBY 2 @n ASC LIMIT 5 5",),
    ("FT.SEARCH idx * SORTBY n DESC LIMIT 150 5",),
    ("FT.SEARCH idx", "*=>[KNN 60 @v $q AS d]", "LIMIT", 50, 3, *NEAR),
    ("FT.AGGREGATE idx * LOAD * SORTBY 1 @n LIMIT 150 5",),
    ("FT.SEARCH idx foxes SORTBY n LIMIT 40 2 RETURN 1 text HIGHLIGHT SUMMARIZE",),
    ("FT.EXPLAIN idx @tag:{t3}",),
    ("FT._LIST",),
    ("FT.SEARCH missing *",),
    ("FT.SEARCH idx ((",),
    ("FT.INFO missing",),
    ("FT.TAGVALS idx n",),
]


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[ProxiedCluster]:
    with search_cluster(nodes=6, replicas=1, has_plain_port=True) as running:
        yield running


@pytest.fixture(scope="module")
def primaries(shared_cluster: ProxiedCluster) -> list[int]:
    """The ports of the primaries, ordered by their first slot."""
    return [node.port for node in sorted(shared_cluster.primaries(), key=lambda node: node.slots)]


@pytest.fixture
def cluster(shared_cluster: ProxiedCluster) -> ProxiedCluster:
    shared_cluster.flush()
    return shared_cluster


@pytest.fixture
def client(cluster: ProxiedCluster) -> Iterator[Any]:
    """A client of the proxy. The cluster has the index `idx` and its documents."""
    with raw_client(cluster.port) as connected:
        load_documents(connected)
        yield connected


def outcome(client: Any, command: object, *more: object) -> Any:
    """Return the reply to a command, or the text of its error."""
    try:
        return run(client, str(command), *more)
    except redis.ResponseError as error:
        return str(error)


def catalogs(ports: list[int]) -> set[bytes]:
    """Return the distinct catalogs of these nodes, without making them synchronise."""
    return {run(raw_client(port), "FT._CATALOG") for port in ports}


@pytest.mark.parametrize("protocol", [2, 3])
def test_results_equal_those_of_a_single_shard(
    cluster: ProxiedCluster, client: Any, primaries: list[int], protocol: int
) -> None:
    reference = raw_client(cluster.single_shard_port, protocol)
    load_documents(reference)
    expected = [outcome(reference, *query) for query in QUERIES]
    assert [isinstance(reply, str) for reply in expected] == [False] * (len(QUERIES) - 4) + [True] * 4
    replica = cluster.wait_for_replica(cluster.primaries()[0])
    for port in (cluster.port, primaries[-1], replica.port):
        with raw_client(port, protocol) as node:
            assert [outcome(node, *query) for query in QUERIES] == expected
            assert sorted(run(node, "FT.TAGVALS idx tag")) == [b"t%d" % number for number in range(7)]
    info, expected_info = (
        run(raw_client(port, 3), "FT.INFO idx") for port in (cluster.port, cluster.single_shard_port)
    )
    for field in (
        b"index_name",
        b"index_definition",
        b"attributes",
        b"num_docs",
        b"indexing",
        b"percent_indexed",
    ):
        assert info[field] == expected_info[field]


def test_synonyms_and_filters_apply_on_all_shards(
    cluster: ProxiedCluster, client: Any, primaries: list[int]
) -> None:
    single = raw_client(cluster.single_shard_port)
    load_documents(single)
    for writer, reader in ((client, raw_client(primaries[-1])), (single, single)):
        run(writer, "FT.CREATE low PREFIX 1 doc: FILTER @n<30 SCHEMA text TEXT")
        run(writer, "FT.SYNUPDATE low canines dog hound")
        assert run(reader, "FT.SYNDUMP low") == [b"dog", [b"canines"], b"hound", [b"canines"]]
        assert run(reader, "FT.SEARCH low hound LIMIT 0 0") == [10]
        run(writer, "FT.DROPINDEX low DD")
        assert writer.dbsize() == DOCUMENT_COUNT - 30


def test_profile_lists_each_shard(client: Any, primaries: list[int]) -> None:
    query = "dog SORTBY n LIMIT 0 3"
    reply = run(raw_client(primaries[-1], 3), f"FT.PROFILE idx SEARCH QUERY {query}")
    counts = [
        shard[b"Iterators profile"][b"Estimated number of matches"] for shard in reply[b"Profile"][b"Shards"]
    ]
    assert (len(counts), sum(counts)) == (len(primaries), reply[b"Results"][b"total_results"])
    assert run(client, f"FT.PROFILE idx SEARCH QUERY {query}")[0] == run(client, f"FT.SEARCH idx {query}")


def test_change_reaches_all_primaries_before_its_reply(client: Any, primaries: list[int]) -> None:
    seen = catalogs(primaries)
    changes = ["ALTER idx SCHEMA ADD extra TAG", "ALIASADD current idx", "ALIASDEL current", "DROPINDEX idx"]
    for number, change in enumerate(changes):
        assert run(raw_client(primaries[number % len(primaries)]), f"FT.{change}") == b"OK"
        (catalog,) = catalogs(primaries)
        assert catalog not in seen
        seen.add(catalog)
    assert client.dbsize() == DOCUMENT_COUNT


@pytest.mark.usefixtures("cluster")
def test_only_one_of_several_concurrent_creations_succeeds(primaries: list[int]) -> None:
    clients = [raw_client(port) for port in primaries * 3]
    replies: list[object] = []

    def create(number: int) -> None:
        replies.append(outcome(clients[number], f"FT.CREATE contested SCHEMA field{number} TAG"))

    run_concurrently(*(partial(create, number) for number in range(len(clients))))
    assert sorted(replies, key=str) == ["Index already exists"] * (len(clients) - 1) + [b"OK"]
    assert len(catalogs(primaries)) == 1


@pytest.mark.usefixtures("client")
@pytest.mark.parametrize("change", ["FT.CREATE new SCHEMA n NUMERIC", "FT.DROPINDEX idx DD"])
def test_change_that_is_retried_at_another_node_runs_once(primaries: list[int], change: str) -> None:
    seconds, _ = raw_client(primaries[0]).execute_command("TIME")
    session = (int(seconds) * 1_000 << 80 | 7 << 76 | uuid.uuid4().int >> 64).to_bytes(16)
    for port in reversed(primaries):
        assert raw_client(port).execute_command("ONCE", session, 0, 0, *change.split()) == b"OK"
    assert isinstance(outcome(raw_client(primaries[0]), change), str)


def test_dropindex_dd_deletes_the_documents_of_all_shards(client: Any) -> None:
    client.set("other", "kept")
    assert run(client, "FT.DROPINDEX idx DD") == b"OK"
    assert (client.keys(), run(client, "FT._LIST")) == ([b"other"], [])


def test_flushall_on_one_shard_drops_the_indexes_everywhere(client: Any, primaries: list[int]) -> None:
    raw_client(primaries[-1]).flushall()
    assert len(catalogs(primaries)) == 2
    assert outcome(client, "FT.SEARCH idx *") == "idx: no such index"
    assert len(catalogs(primaries)) == 1


def test_cursor_returns_every_row_once_through_the_proxy(client: Any) -> None:
    (_, *rows), cursor = run(client, "FT.AGGREGATE idx * LOAD 1 @__key WITHCURSOR COUNT 30")
    while cursor:
        (_, *more), cursor = run(client, "FT.CURSOR READ idx", cursor)
        rows += more
    assert sorted(key for _, key in rows) == sorted(ALL_KEYS)


def test_pipelined_searches_see_exactly_the_earlier_writes(client: Any) -> None:
    pipeline = client.pipeline(transaction=False)
    for key in ALL_KEYS[:30]:
        pipeline.delete(key).execute_command("FT.SEARCH", "idx", "*", "LIMIT", 0, 0)
    assert pipeline.execute()[1::2] == [[DOCUMENT_COUNT - deleted] for deleted in range(1, 31)]


def test_waiting_search_delays_no_other_client_of_the_proxy(
    cluster: ProxiedCluster, client: Any, primaries: list[int]
) -> None:
    pid = raw_client(primaries[-1]).execute_command("INFO").split(b"process_id:")[1].split()[0]
    coordinator = redis.Redis(HOST, primaries[0])
    with Wire(cluster.port) as waiting, closing(coordinator):
        with suspended(int(pid)):
            with Wire(primaries[0]) as abandoned:
                for wire in (waiting, abandoned):
                    wire.send_raw(encode((b"FT._LIST",)))
                wait_until(lambda: coordinator.info()["blocked_clients"] == 2, "the commands to block")
            # The key is in slot 0, so it uses the coordinating node.
            assert client.get("3560") is None
        assert [frame.raw for frame in waiting.frames(1)] == [b"*1\r\n$3\r\nidx\r\n"]
    assert_finds_all(client)


def test_transactions_and_scripts_are_rejected(
    cluster: ProxiedCluster, client: Any, primaries: list[int]
) -> None:
    for each in (client, raw_client(primaries[0])):
        with pytest.raises(redis.ResponseError, match=r"all shards.*not allowed in"):
            each.pipeline().execute_command("FT._LIST").execute()
        with pytest.raises(redis.ResponseError, match=r"all shards.*not allowed in"):
            each.eval("return redis.call('FT._LIST')", 0)
    assert raw_client(cluster.single_shard_port).pipeline().execute_command("FT._LIST").execute() == [[]]


def test_internal_commands_are_rejected_for_clients(client: Any, primaries: list[int]) -> None:
    node = raw_client(primaries[0])
    for command in (
        ("FT._SHARDREAD", 2, "", "FT._LIST"),
        ("FT._SHARDDELETE", 2, "", "FT.DROPINDEX", "idx", "DD"),
        ("FT._SHARDCHANGE", "", 2, "", "FT.DROPINDEX", "idx"),
    ):
        assert "cluster's own nodes" in outcome(node, *command)
        assert isinstance(outcome(client, *command), str)
    assert_finds_all(client)


def test_shards_apply_the_permissions_of_the_client(client: Any, primaries: list[int]) -> None:
    run(client, "FT.CREATE private PREFIX 1 private: SCHEMA n NUMERIC")
    # The user exists only on the coordinating node, and has its key permissions in a selector.
    run(raw_client(primaries[-1]), "ACL SETUSER ada reset on >secret +@connection", "(%R~doc:* +@search)")
    ada = raw_client(primaries[-1], username="ada", password="secret")
    assert_finds_all(ada)
    for command in (
        *(
            "SEARCH private *",
            "AGGREGATE private *",
            "INFO private",
            "TAGVALS private n",
            "EXPLAIN private *",
            "PROFILE private SEARCH QUERY *",
            "SYNDUMP private",
            "SYNUPDATE private group word",
        ),
        *("CREATE all SCHEMA n NUMERIC", "ALIASADD mine private", "DROPINDEX private", "DROPINDEX idx DD"),
    ):
        with pytest.raises(redis.exceptions.NoPermissionError):
            run(ada, f"FT.{command}")
    assert run(ada, "FT.CREATE mine PREFIX 1 doc: SCHEMA n NUMERIC") == b"OK"
    assert_finds_all(ada, "mine")


@pytest.mark.usefixtures("cluster")
def test_cluster_client_of_redis_py_can_search(primaries: list[int]) -> None:
    with redis.RedisCluster(HOST, primaries[0], protocol=2) as connected:
        index: Any = connected.ft("numbers")
        index.create_index([NumericField("n")])
        for n in range(20):
            connected.hset(f"key{n}", "n", str(n))
        assert index.search(Query("@n:[5 14]")).total == 10
        first = index.aggregate(AggregateRequest("*").load("@n").cursor(count=15))
        assert (len(first.rows), len(index.aggregate(first.cursor).rows)) == (15, 5)
        assert int(index.info()["num_docs"]) == 20
        index.dropindex(delete_documents=True)


def test_index_change_replicates_no_other_definitions(client: Any, primaries: list[int]) -> None:
    def offsets() -> list[int]:
        found = []
        for port in primaries:
            with redis.Redis(HOST, port) as primary:
                found.append(primary.info("replication")["master_repl_offset"])
        return found

    run(client, "FT.CREATE large PREFIX 1", "p" * 50_000, "SCHEMA", "f", "TAG")
    before = offsets()
    run(client, "FT.CREATE small PREFIX 1 small: SCHEMA f TAG")
    assert all(0 < after - earlier < 5_000 for earlier, after in zip(before, offsets(), strict=True))
