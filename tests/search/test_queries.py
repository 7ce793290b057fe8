"""redis-py's search API parses the replies of FT.SEARCH, FT.AGGREGATE and FT.HYBRID in both protocols."""

import json
import struct
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest, Desc
from redis.commands.search.hybrid_query import (
    CombinationMethods,
    CombineResultsMethod,
    HybridFilter,
    HybridPostProcessingConfig,
    HybridQuery,
    HybridSearchQuery,
    HybridVsimQuery,
    VectorSearchMethods,
)
from redis.commands.search.query import GeoFilter, NumericFilter, Query
from replication.servers import Peer
from search.standalone import fill, run, running_node, wait_until_indexed

# redis-py marks its hybrid API as experimental.
pytestmark = pytest.mark.filterwarnings("ignore:.*experimental:UserWarning")

VECTOR_FIELD = "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
PRODUCTS: list[dict[Any, Any]] = [
    {"title": "red shoes", "color": "red", "price": 10, "place": "13.4,52.5"},
    {"title": "blue shoes for running", "color": "blue", "price": 2.5, "place": "2.3,48.8"},
    {"title": "red dress", "color": "red", "price": 30},
    {"title": "hat", "color": "red"},
]
CHECKPOINT = {"thread": "t1", "step": 3, "state": {"messages": ["hi"]}, "v": [1, 0]}


def vector(x: float) -> bytes:
    return struct.pack("<2f", x, 0)


def ids(result: Any) -> list[str]:
    return [document.id for document in result.docs]


def rows(result: Any) -> list[dict[str, Any]]:
    return [dict(zip(row[::2], row[1::2], strict=True)) for row in result.rows]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peer]:
    with running_node(tmp_path_factory.mktemp("node")) as peer:
        schema = f"title TEXT color TAG price NUMERIC SORTABLE place GEO v {VECTOR_FIELD}"
        run(peer, f"FT.CREATE shop PREFIX 1 p: SCHEMA {schema}")
        schema = f"$.thread AS thread TAG $.step AS step NUMERIC $.v AS v {VECTOR_FIELD}"
        run(peer, f"FT.CREATE checkpoints ON JSON PREFIX 1 c: SCHEMA {schema}")
        run(peer, "FT.CREATE numbers PREFIX 1 doc: SCHEMA n NUMERIC tag TAG")
        for number, product in enumerate(PRODUCTS):
            peer.client.hset(f"p:{number}", mapping={**product, "v": vector(number)})
        run(peer, "JSON.SET c:1 $", json.dumps(CHECKPOINT))
        fill(peer, 250)
        wait_until_indexed(peer)
        yield peer


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def client(node: Peer, request: pytest.FixtureRequest) -> Iterator[redis.Redis]:
    with redis.Redis(
        port=node.port, protocol=request.param, legacy_responses=False, decode_responses=True
    ) as client:
        yield client


def test_search_sorts_pages_and_returns_the_requested_fields(client: Any) -> None:
    query = Query("@color:{red}").sort_by("price", asc=False).paging(1, 5)
    result = client.ft("shop").search(query.return_field("price", as_field="cost").return_field("title"))
    assert (result.total, ids(result)) == (3, ["p:0", "p:3"])
    assert (result.docs[0].cost, result.docs[0].title) == ("10", "red shoes")
    assert not hasattr(result.docs[1], "cost")


def test_search_ranks_by_score(client: Any) -> None:
    result = client.ft("shop").search(Query("shoes").with_scores().no_content())
    assert ids(result) == ["p:0", "p:1"]
    assert result.docs[0].score > result.docs[1].score > 0


@pytest.mark.parametrize(
    ("query", "total", "expected"),
    [
        (Query("*").paging(0, 0), 4, []),
        (Query("*").paging(1_000_000, 1_000_000), 4, []),
        (Query("run"), 1, ["p:1"]),
        (Query("run").verbatim(), 0, []),
        (Query("shoes red").slop(0).in_order(), 0, []),
        (Query("red").limit_ids("p:2", "p:3").limit_fields("title"), 1, ["p:2"]),
        (Query("*").add_filter(NumericFilter("price", 10, NumericFilter.INF, minExclusive=True)), 1, ["p:2"]),
        (Query("*").add_filter(GeoFilter("place", 13, 52, 100)), 1, ["p:0"]),
    ],
)
def test_search_options_restrict_the_matches(
    client: Any, query: Query, total: int, expected: list[str]
) -> None:
    result = client.ft("shop").search(query.no_content())
    assert (result.total, ids(result)) == (total, expected)


def test_knn_returns_distances_and_binary_fields(client: Any) -> None:
    query = Query("(@color:{red})=>[KNN 2 @v $q AS distance]").sort_by("distance")
    query.return_field("distance").return_field("v", decode_field=False)
    result = client.ft("shop").search(query, {"q": vector(2)})
    found = [(document.id, document.distance, document.v) for document in result.docs]
    assert (result.total, found) == (2, [("p:2", "0", vector(2)), ("p:3", "1", vector(3))])


def test_json_search_returns_the_document_or_its_paths(client: Any) -> None:
    index = client.ft("checkpoints")
    assert json.loads(index.search("@thread:{t1}").docs[0].json) == CHECKPOINT
    (document,) = index.search(Query("*").return_fields("thread", "step", "$.state")).docs
    assert (document.thread, document.step) == ("t1", "3")
    assert json.loads(getattr(document, "$.state")) == CHECKPOINT["state"]
    assert index.search(Query("*").return_fields("thread").dialect(3)).docs[0].thread == '["t1"]'


def test_aggregate_groups_filters_and_sorts(client: Any) -> None:
    request = AggregateRequest("*").group_by(
        "@color",
        reducers.count().alias("n"),
        reducers.avg("@price").alias("mean"),
        reducers.tolist("@price").alias("prices"),
        reducers.first_value("@title", Desc("@price")).alias("dearest"),
    )
    request.apply(label="format('%s:%s', upper(@color), @n)").filter("@mean > 1").sort_by("@n", "DESC", max=1)
    assert rows(client.ft("shop").aggregate(request)) == [
        {
            "color": "red",
            "n": "3",
            "mean": "20",
            "prices": ["10", "30"],
            "dearest": "red dress",
            "label": "RED:3",
        }
    ]


def test_aggregate_combines_text_scores_with_vector_distances(client: Any) -> None:
    request = AggregateRequest("(~@title:(dress))=>[KNN 3 @v $q AS distance]").scorer("BM25STD").add_scores()
    request.load("__key").apply(rank="10 * @__score - @distance").sort_by("@rank", "DESC", max=10)
    found = rows(client.ft("shop").aggregate(request, {"q": vector(0)}))
    assert [(row["__key"], row["distance"]) for row in found] == [("p:2", "4"), ("p:0", "0"), ("p:1", "1")]


def test_cursor_returns_each_row_once(client: Any) -> None:
    index = client.ft("numbers")
    batches = [index.aggregate(AggregateRequest("*").load("@__key").cursor(count=100, max_idle=60.0))]
    while batches[-1].cursor.cid:
        batches.append(index.aggregate(batches[-1].cursor))
    assert [len(batch.rows) for batch in batches] == [100, 100, 50]
    assert [row["__key"] for batch in batches for row in rows(batch)] == [f"doc:{n}" for n in range(250)]


def test_deleted_cursor_cannot_be_read(client: Any) -> None:
    cursor = client.ft("numbers").aggregate(AggregateRequest("*").cursor(count=1)).cursor
    client.execute_command("FT.CURSOR", "DEL", "numbers", cursor.cid)
    with pytest.raises(redis.ResponseError, match="Cursor not found"):
        client.ft("numbers").aggregate(cursor)


def test_hybrid_fuses_ranks_by_default(client: Any) -> None:
    similar = HybridVsimQuery("@v", "$q", VectorSearchMethods.KNN, {"K": 2})
    query = HybridQuery(HybridSearchQuery("dress"), similar)
    result = client.ft("shop").hybrid_search(query, params_substitution={"q": vector(3)})
    assert (result.total_results, result.warnings) == (2, [])
    assert [row["__key"] for row in result.results] == [b"p:2", b"p:3"]
    assert [float(row["__score"]) for row in result.results] == pytest.approx([1 / 61 + 1 / 62, 1 / 61])


def test_hybrid_combines_scores_linearly_and_runs_its_steps(client: Any) -> None:
    similar = HybridVsimQuery(
        "@v", "$q", VectorSearchMethods.RANGE, {"RADIUS": 4}, HybridFilter("@price:[0 +inf]")
    )
    result = client.ft("shop").hybrid_search(
        HybridQuery(HybridSearchQuery("shoes", scorer="DOCSCORE"), similar),
        CombineResultsMethod(CombinationMethods.LINEAR, ALPHA=1, BETA=10, YIELD_SCORE_AS="score"),
        HybridPostProcessingConfig().load("@color", decode_field=True).limit(0, 2),
        params_substitution={"q": vector(3)},
    )
    assert [(row["color"], float(row["score"])) for row in result.results] == [("red", 5), ("blue", 3)]


def test_replies_have_the_shapes_of_redis_on_the_wire(node: Peer) -> None:
    search = "FT.SEARCH shop dress RETURN 1 color WITHSCORES SCORER DOCSCORE"
    aggregate = "FT.AGGREGATE shop dress LOAD 1 @color WITHCURSOR"
    assert run(node, search) == [1, b"p:2", b"1", [b"color", b"red"]]
    assert run(node, aggregate) == [[1, [b"color", b"red"]], 0]
    row = {"extra_attributes": {"color": "red"}, "values": []}
    envelope = {"attributes": [], "format": "STRING", "total_results": 1, "warning": []}
    with redis.Redis(port=node.port, protocol=3, decode_responses=True) as client:
        assert client.execute_command(*search.split()) == {
            **envelope,
            "results": [{"id": "p:2", "score": 1.0, **row}],
        }
        assert client.execute_command(*aggregate.split()) == [{**envelope, "results": [row]}, 0]


def test_unsupported_option_is_an_error(client: Any) -> None:
    with pytest.raises(redis.ResponseError, match="WITHPAYLOADS is not supported"):
        client.ft("shop").search(Query("shoes").with_payloads())


def test_profile_returns_the_result_and_the_timings(client: Any) -> None:
    result, profile = client.ft("shop").profile(Query("red -dress").verbatim().no_content())
    assert (ids(result), sorted(profile.info)) == (["p:0"], ["Coordinator", "Shards"])
    result, _ = client.ft("shop").profile(AggregateRequest("dress").load("@color"))
    assert rows(result) == [{"color": "red"}]


def test_endless_aggregation_stops_at_its_timeout(node: Peer) -> None:
    lists = [f"APPLY split('{'a,' * 1000}') AS {name}" for name in "abcd"]
    with pytest.raises(redis.ResponseError, match="Timeout limit was reached"):
        run(node, f"FT.AGGREGATE shop * {' '.join(lists)} GROUPBY 4 @a @b @c @d TIMEOUT 10")
