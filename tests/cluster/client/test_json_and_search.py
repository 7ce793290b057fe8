"""The typed JSON and search commands, on a sharded cluster."""

from collections.abc import Iterator
from typing import Any

import pytest
from client_servers.shells import run
from redis.commands.search.field import NumericField as RedisPyNumericField

from pycluster.client import Cluster, ResponseError, UsageError
from pycluster.client.search import GeoField, NumericField, TagField, TextField, VectorField, pack_vector
from pycluster.supervisor.testing.local_cluster import LocalCluster

PRODUCTS = 30


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def client(request: pytest.FixtureRequest, pycluster_cluster: LocalCluster) -> Iterator[Cluster[str]]:
    with Cluster(*pycluster_cluster.address, decode_responses=True, protocol=request.param) as client:
        client.flushall()
        yield client


@pytest.fixture
def products(client: Cluster[str]) -> Any:
    index = client.ft("products")
    vector = VectorField("v", "HNSW", {"TYPE": "FLOAT32", "DIM": 2, "DISTANCE_METRIC": "L2"})
    fields = [TextField("title", weight=2), TagField("kind"), NumericField("price", sortable=True), vector]
    assert index.create_index([*fields, GeoField("place")], prefix="product:")
    for number in range(PRODUCTS):
        title = "green tea" if number == 7 else "coffee"
        values: Any = {
            "title": title,
            "kind": f"k{number % 3}",
            "price": number,
            "v": pack_vector([number, 0]),
        }
        client.hset(f"product:{number}", mapping=values)
    return index


@pytest.mark.parametrize("root", ["$", ""], ids=["jsonpath", "legacy"])
def test_json_methods_return_a_list_only_for_a_jsonpath(client: Cluster[str], root: str) -> None:
    def result(value: Any) -> Any:
        return [value] if root else value

    json = client.json()
    assert json.set("doc", "$", {"n": 1, "s": "é", "b": True, "a": [1, None], "o": {"null": 0}}) is True
    assert json.get("doc", f"{root}.s") == result("é")
    assert json.type("doc", f"{root}.a") == result("array")
    assert json.numincrby("doc", f"{root}.n", 2) == result(3)
    assert json.nummultby("doc", f"{root}.n", 0.5) == result(1.5)
    assert repr(json.toggle("doc", f"{root}.b")) == repr(result(False))
    assert json.strappend("doc", "x", f"{root}.s") == json.strlen("doc", f"{root}.s")
    assert json.arrappend("doc", f"{root}.a", "x", {"y": 1}) == result(4)
    assert json.arrinsert("doc", f"{root}.a", 0, 0) == result(5)
    assert json.arrindex("doc", f"{root}.a", "x") == result(3)
    assert json.arrindex("doc", f"{root}.a", "x", stop=3) == result(-1)
    assert json.arrpop("doc", f"{root}.a") == result({"y": 1})
    assert json.arrtrim("doc", f"{root}.a", 1, 2) == json.arrlen("doc", f"{root}.a") == result(2)
    assert json.objkeys("doc", f"{root}.o") == result(["null"])
    assert json.objlen("doc", f"{root}.o") == result(1)
    assert json.clear("doc", f"{root}.o") == 1
    assert json.merge("doc", "$", {"s": None}) is True
    assert json.forget("doc", f"{root}.b") == 1
    assert json.get("doc") == {"n": 1.5, "a": [1, None], "o": {}}
    assert json.set("doc", "$", 1, nx=True) is False
    assert json.delete("doc") == 1
    assert (json.get("doc"), json.type("doc", f"{root}.a")) == (None, None)


def test_json_rejects_values_that_json_cannot_represent(client: Cluster[str]) -> None:
    for value in (float("nan"), object()):
        with pytest.raises(UsageError):
            client.json().set("doc", "$", value)


def test_json_mset_and_mget_span_slots(shell: str, pycluster_cluster: LocalCluster) -> None:
    async def scenario(client: Any) -> None:
        keys = [f"{shell}:{number}" for number in range(20)] + [
            f"{{{shell}}}:{number}" for number in range(3)
        ]
        assert await client.json().mset([(key, "$", {"key": key}) for key in keys]) is True
        assert await client.json().mget([*keys, "missing"], ".key") == [*keys, None]

    run(shell, scenario, pycluster_cluster.address)


@pytest.mark.parametrize("transaction", [False, True])
def test_json_commands_can_be_queued(client: Cluster[str], transaction: Any) -> None:
    pipeline = client.pipeline(transaction=transaction)
    pipeline.json().set("doc", "$", {"n": 1}).json().numincrby("doc", "$.n", 1)
    pipeline.json().mget(["doc"], "$.n")
    assert pipeline.execute() == [True, [2], [[2]]]


def test_search_merges_all_shards(products: Any) -> None:
    page = products.search("@price:[$low +inf]", {"low": 10}, sort_by="price", asc=False, offset=1, limit=2)
    assert (page.total, [match.price for match in page]) == (20, ["28", "27"])
    [match] = products.search("tea", with_scores=True, return_fields=["title"])
    assert (match.id, match.fields) == ("product:7", {"title": "green tea"})
    [bare] = products.search("tea", with_scores=True, return_fields=[])
    assert (bare.fields, bare.score) == ({}, match.score)
    nearest = products.search("*=>[KNN 2 @v $v AS d]", {"v": pack_vector([4.25, 0])}, sort_by="d")
    assert [(match.id, float(match["d"])) for match in nearest] == [
        ("product:4", 0.0625),
        ("product:5", 0.5625),
    ]
    rows = products.hybrid_search("tea", "v", pack_vector([7.25, 0]), limit=2, load=["price"])
    assert [(row["__key"], row["price"]) for row in rows] == [("product:7", "7"), ("product:8", "8")]
    steps = ("GROUPBY", 1, "@kind", "REDUCE", "COUNT", 0, "AS", "n"), ("SORTBY", 1, "@kind")
    assert products.aggregate("*", *steps).rows == [{"kind": f"k{number}", "n": "10"} for number in range(3)]


def test_search_uses_filters_synonyms_and_markup(client: Cluster[str], products: Any) -> None:
    cheap = client.ft("cheap")
    assert cheap.create_index(TextField("title"), prefix="product:", filter="@price < 8")
    assert cheap.search("*").total == 8
    assert products.synupdate("drinks", False, "tea", "Chai")
    assert products.syndump() == {"chai": ["drinks"], "tea": ["drinks"]}
    with pytest.raises(UsageError, match="skipinitial"):
        products.synupdate("drinks", "mate", "tea")
    cases: list[tuple[dict[str, Any], str]] = [
        ({"highlight": True}, "green <b>tea</b>"),
        ({"highlight": "title", "highlight_tags": ("[", "]"), "summarize": True}, "[tea]... "),
    ]
    for options, title in cases:
        assert products.search("chai", return_fields=["title"], **options).docs[0].title == title
    assert len(products.profile("tea", limited=True)["Shards"]) == len(client.primaries)


def test_cursor_commands_reach_the_node_that_opened_the_cursor(client: Cluster[str], products: Any) -> None:
    page = products.aggregate("*", ("LOAD", 1, "@price"), cursor_count=2)
    rows = page.rows
    while page.cursor:
        page = products.cursor_read(page.cursor)
        rows += page.rows
    assert sorted(int(row["price"]) for row in rows) == list(range(PRODUCTS))
    for _ in range(10):
        _rows, cursor = client.execute("ft.aggregate", "products", "*", "withcursor", "count", 1)
        assert client.execute("ft.cursor", "del", "products", cursor) == "OK"
    cursor = products.aggregate("*", cursor_count=1).cursor
    assert products.cursor_delete(cursor) is True
    with pytest.raises(ResponseError, match="not found"):
        products.cursor_read(cursor)


def test_index_can_be_inspected_altered_and_dropped(client: Cluster[str], products: Any) -> None:
    assert (products.list_indexes(), int(products.info()["num_docs"])) == (["products"], PRODUCTS)
    assert sorted(products.tagvals("kind")) == ["k0", "k1", "k2"]
    assert "tea" in products.explain("tea")
    assert products.alter_schema_add(RedisPyNumericField("stock"))
    client.hset("product:3", "stock", 5)
    assert products.aliasadd("shop")
    assert products.aliasupdate("shop")
    assert [match.id for match in client.ft("shop").search("@stock:[5 5]")] == ["product:3"]
    assert products.aliasdel("shop")
    with pytest.raises(ResponseError, match="already exists"):
        products.create_index([TagField("kind")])
    assert products.dropindex(delete_documents=True)
    assert (products.list_indexes(), client.dbsize()) == ([], 0)


def test_json_index_returns_documents_as_text(shell: str, pycluster_cluster: LocalCluster) -> None:
    async def scenario(client: Any) -> None:
        index = client.ft(f"people-{shell}")
        await index.create_index([TagField("$.name", as_name="name")], on="JSON", prefix=f"person-{shell}:")
        await client.json().set(f"person-{shell}:1", "$", {"name": "Ada"})
        [match] = await index.search("@name:{ada}")
        assert (match["$"], match.json) == (b'{"name":"Ada"}', '{"name":"Ada"}')
        assert await client.json().type(f"person-{shell}:1") == "object"
        assert await client.json().type(f"person-{shell}:1", "$.name") == ["string"]

    run(shell, scenario, pycluster_cluster.address)


def test_pipelined_search_sees_only_earlier_commands(shell: str, pycluster_cluster: LocalCluster) -> None:
    async def scenario(client: Any) -> None:
        name, pipeline = f"ordered-{shell}", client.pipeline()
        pipeline.ft(name).create_index([TagField("kind")], prefix=f"{name}:")
        typed, raw = [], []
        for number in range(20):
            pipeline.hset(f"{name}:{number}", "kind", "new")
            typed.append(pipeline.ft(name).search("*"))
            raw.append(pipeline.queue("ft.search", name, "*", "LIMIT", 0, 0))
        pipeline.ft(name).dropindex(delete_documents=True)
        pipeline.exists(f"{name}:0")
        assert (await pipeline.execute())[-2:] == [True, 0]
        assert [one.result().total for one in typed] == list(range(1, 21))
        assert [one.result()[b"total_results"] for one in raw] == list(range(1, 21))

    run(shell, scenario, pycluster_cluster.address)


def test_pipelined_broadcasts_see_only_earlier_commands(client: Cluster[str]) -> None:
    pipeline = client.pipeline()
    pipeline.set("a", 1).dbsize().set("b", 1).keys("b").flushall().set("c", 1).dbsize()
    pipeline.queue("WAIT", 0, 100)
    assert pipeline.execute()[:-1] == [True, 1, True, ["b"], True, True, 1]


def test_field_named_score_is_an_attribute(products: Any) -> None:
    query = "*=>[KNN 1 @v $v AS score]", {"v": pack_vector([4.25, 0])}
    assert products.search(*query).docs[0].score == "0.0625"
    [match] = products.search(*query, with_scores=True)
    assert (type(match.score), match["score"]) == (float, "0.0625")


def test_hybrid_search_accepts_parameters_and_field_references(products: Any) -> None:
    [row] = products.hybrid_search(
        "$vector", "@v", pack_vector([8, 0]), query_params={"vector": "tea"}, limit=1, load=["@price"]
    )
    assert row["price"] == "7"
    [row] = products.hybrid_search("$text", "v", pack_vector([7, 0]), query_params={"text": "(tea"}, limit=1)
    assert row["__key"] == "product:7"


def test_errors_name_the_mistake(client: Cluster[str], products: Any) -> None:
    with pytest.raises(UsageError, match='on="JSON"'):
        client.ft("users").create_index([TextField("$.name", as_name="name")])
    assert client.ft("users").create_index([TextField("$.name", as_name="name")], on="HASH")
    with pytest.raises(UsageError, match="pack_vector"):
        products.search("*=>[KNN 1 @v $v]", {"v": [1.0, 0.0]})
    with pytest.raises(ResponseError, match="REDUCE") as raised:
        products.aggregate("*", ("GROUPBY", 1, "@kind", "REDUCE", "COUNT"), cursor_count=1)
    assert not any(option in str(raised.value) for option in ("DIALECT", "WITHCURSOR"))
