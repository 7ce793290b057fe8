"""The typed commands for filters, sketches and vector sets, on a sharded cluster."""

import math
from collections.abc import Iterator
from typing import Any

import pytest
from client_servers.shells import run
from client_servers.valkey import send_command
from redis.commands.vectorset.commands import QuantizationOptions

from pycluster.client import Cluster, ResponseError, UsageError
from pycluster.client.protocol.command_table import BUILT_IN_SPECS, Access
from pycluster.client.search import pack_vector
from pycluster.supervisor.testing.local_cluster import LocalCluster

PREFIXES = ("BF.", "CF.", "CMS.", "TOPK.", "TDIGEST.", "V")


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def client(request: pytest.FixtureRequest, pycluster_cluster: LocalCluster) -> Iterator[Cluster[str]]:
    with Cluster(*pycluster_cluster.address, decode_responses=True, protocol=request.param) as client:
        client.flushall()
        yield client


def test_command_table_matches_the_server(pycluster_cluster: LocalCluster) -> None:
    entries = {
        entry[0].decode().upper(): entry for entry in send_command(pycluster_cluster.address, "COMMAND")
    }
    names = {name for name in entries if name.startswith(PREFIXES)}
    assert names == {name for name in BUILT_IN_SPECS if name.startswith(PREFIXES)}
    for name in names & BUILT_IN_SPECS.keys():
        spec, (_, _, flags, first_key, *_) = BUILT_IN_SPECS[name], entries[name]
        is_read_only = bool({"readonly", b"readonly"} & set(flags))
        assert (spec.access is Access.READ, spec.key_index) == (is_read_only, first_key), name


def test_bloom_filter_methods(client: Cluster[str]) -> None:
    bloom = client.bf()
    assert bloom.create("f", errorRate=0.001, capacity=100, expansion=4) is True
    assert (bloom.add("f", "a"), bloom.add("f", "a")) == (True, False)
    assert bloom.madd("f", "a", 7) == [False, True]
    assert bloom.insert("f", ["b"], noCreate=True) == [True]
    assert bloom.exists("f", "7") is True
    assert bloom.mexists("f", "b", "c") == [True, False]
    assert (bloom.card("f"), bloom.info("f")["Expansion rate"]) == (3, 4)
    assert bloom.insert("new", "a", capacity=50, error=0.01, expansion=3) == [True]
    assert bloom.info("new")["Capacity"] == 50


def test_item_that_a_full_filter_rejects_raises_and_spares_other_commands(client: Cluster[str]) -> None:
    client.bf().reserve("full", 0.0001, 2, noScale=True)
    with pytest.raises(ResponseError, match="full"):
        client.bf().madd("full", *"abcd")
    pipeline: Any = client.pipeline(raise_on_error=False)
    pipeline.bf().madd("full", "a", "e").bf().card("full")
    error, count = pipeline.execute()
    assert (isinstance(error, ResponseError), count) == (True, 2)


def test_cuckoo_filter_methods(client: Cluster[str]) -> None:
    cuckoo = client.cf()
    assert cuckoo.create("f", 100, expansion=2, bucket_size=4, max_iterations=10) is True
    assert (cuckoo.add("f", "a"), cuckoo.addnx("f", "a")) == (True, False)
    assert cuckoo.insert("f", ["a", "b"], nocreate=True) == [1, 1]
    assert cuckoo.insertnx("f", ["b", "c"], capacity=100) == [0, 1]
    assert cuckoo.count("f", "a") == 2
    assert (cuckoo.delete("f", "b"), cuckoo.exists("f", "b")) == (True, False)
    assert cuckoo.mexists("f", "a", "b") == [True, False]
    assert cuckoo.info("f")["Bucket size"] == 4


@pytest.mark.parametrize("family", ["bf", "cf"])
def test_filter_chunks_stay_binary_with_decode_responses(client: Cluster[str], family: str) -> None:
    filters = getattr(client, family)()
    filters.insert("original", range(50))
    cursor, chunk = filters.scandump("original", 0)
    while cursor:
        assert filters.loadchunk("copy", cursor, chunk) is True
        cursor, chunk = filters.scandump("original", iter=cursor)
    assert all(filters.mexists("copy", *range(50)))


def test_count_min_sketch_methods(client: Cluster[str]) -> None:
    sketch = client.cms()
    assert sketch.initbydim("{s}a", 100, 4) is sketch.initbydim("{s}sum", 100, 4) is True
    assert sketch.initbyprob("other", 0.01, 0.01) is True
    assert sketch.incrby("{s}a", ["x", "y"], [2, 3]) == [2, 3]
    assert sketch.merge("{s}sum", 1, ["{s}a"], weights=[10]) is True
    assert sketch.query("{s}sum", "y", "z") == [30, 0]
    assert sketch.info("{s}sum") == {"width": 100, "depth": 4, "count": 50}
    with pytest.raises(UsageError):
        sketch.incrby("{s}a", ["x", "y"], [1])


def test_top_k_methods(client: Cluster[str]) -> None:
    top = client.topk()
    assert top.reserve("top", 2, 50, 4, 0.9) is True
    assert top.add("top", "1", "b", "b") == [None, None, None]
    assert top.incrby("top", ["c"], [5]) == ["1"]
    assert top.query("top", "1", "c") == [False, True]
    assert top.count("top", "c") == [5]
    assert (top.list("top"), top.list("top", withcount=True)) == (["c", "b"], ["c", 5, "b", 2])
    assert top.info("top") == {"k": 2, "width": 50, "depth": 4, "decay": 0.9}


def test_t_digest_methods(client: Cluster[str]) -> None:
    digest, key = client.tdigest(), "{d}all"
    assert digest.create("{d}one") is digest.add("{d}one", [1, 2, 3, 4, 5.5]) is True
    assert digest.merge(key, 1, "{d}one", compression=200, override=True) is True
    assert (digest.min(key), digest.max(key), digest.info(key)["Compression"]) == (1.0, 5.5, 200)
    assert (digest.quantile(key, 0, 1), digest.cdf(key, 0, 9)) == ([1.0, 5.5], [0.0, 1.0])
    assert digest.trimmed_mean(key, 0, 1) == pytest.approx(3.1)
    assert (digest.rank(key, 0, 9), digest.revrank(key, 0, 9)) == ([-1, 5], [5, -1])
    assert (digest.byrank(key, 0, 9), digest.byrevrank(key, 0, 9)) == ([1.0, math.inf], [5.5, -math.inf])
    assert digest.reset(key) is True
    assert math.isnan(digest.min(key))


def test_vector_set_methods(client: Cluster[str]) -> None:
    vectors = client.vset()
    assert vectors.vadd("v", [2, 0], "east", quantization="NOQUANT", attributes={"n": 1}, numlinks=16) is True
    assert vectors.vadd("v", pack_vector([0, 1]), "north", quantization=QuantizationOptions.NOQUANT, ef=50)
    assert (vectors.vcard("v"), vectors.vdim("v"), vectors.vismember("v", "east")) == (2, 2, True)
    assert vectors.vsim("v", (1, 0.1), count=1, ef=10, no_thread=True) == ["east"]
    assert vectors.vsim("v", "north", filter=".n == 1", filter_ef=10) == ["east"]
    assert vectors.vsim("v", "east", with_scores=True, truth=True) == {"east": 1.0, "north": 0.5}
    assert vectors.vsim("v", "east", with_attribs=True) == {"east": {"n": 1}, "north": None}
    both = vectors.vsim("v", "east", with_scores=True, with_attribs=True, epsilon=0.1)
    assert both == {"east": {"score": 1.0, "attributes": {"n": 1}}}
    assert vectors.vemb("v", "east") == [2.0, 0.0]
    assert vectors.vemb("v", "east", raw=True) == {"quantization": "f32", "raw": pack_vector([1, 0]), "l2": 2}
    assert vectors.vlinks("v", "east")[-1] == ["north"]
    assert vectors.vlinks("v", "east", with_scores=True)[-1] == {"north": 0.5}
    assert vectors.vrange("v", "-", "+", 5) == sorted(vectors.vrandmember("v", 2)) == ["east", "north"]
    assert vectors.vsetattr("v", "north", '{"n": 2}') is vectors.vsetattr("v", "east") is True
    assert (vectors.vgetattr("v", "north"), vectors.vgetattr("v", "east")) == ({"n": 2}, None)
    assert (vectors.vinfo("v") or {})["quant-type"] == "f32"
    assert (vectors.vrem("v", "east"), vectors.vrem("v", "east")) == (True, False)


def test_attributes_that_are_not_a_json_object_are_rejected(client: Cluster[str]) -> None:
    vectors = client.vset()
    vectors.vadd("v", [1, 0], "east", attributes="{}")
    for text in ("nojson", "[1]", '{"n": NaN}', "[" * 100_000):
        with pytest.raises(UsageError, match="JSON object"):
            vectors.vadd("v", [0, 1], "north", attributes=text)
        with pytest.raises(UsageError, match="JSON object"):
            vectors.vsetattr("v", "east", text)
    assert vectors.vsim("v", "east", with_attribs=True) == {"east": {}}
    assert vectors.vsetattr("v", "east", "")
    assert vectors.vgetattr("v", "east") is None


def test_vector_set_methods_on_a_missing_key(client: Cluster[str]) -> None:
    vectors = client.vset()
    assert vectors.vsim("none", [1], with_scores=True) == {}
    assert vectors.vsim("none", [1], with_scores=True, with_attribs=True) == {}
    assert vectors.vinfo("none") is vectors.vemb("none", "a") is vectors.vemb("none", "a", raw=True) is None
    assert vectors.vlinks("none", "a", with_scores=True) is vectors.vrandmember("none") is None


def test_commands_reach_every_shard_from_each_client(shell: str, pycluster_cluster: LocalCluster) -> None:
    async def scenario(client: Any) -> None:
        keys = [f"{shell}:{number}" for number in range(10)]
        pipeline = client.pipeline()
        for key in keys:
            pipeline.bf().add(key, key).vset().vadd(f"v:{key}", [1, 2], key)
        assert await pipeline.execute() == [True] * 20
        for key in keys:
            assert await client.bf().exists(key, key) is True
            assert await client.vset().vsim(f"v:{key}", [1, 2]) == [key.encode()]

    run(shell, scenario, pycluster_cluster.address)


def test_commands_can_be_queued_in_a_transaction(client: Cluster[str]) -> None:
    pipeline: Any = client.pipeline(transaction=True)
    pipeline.bf().reserve("{t}f", 0.01, 10).cms().initbydim("{t}s", 10, 2).cms().incrby("{t}s", ["a"], [2])
    assert pipeline.execute() == [True, True, [2]]


def test_vsim_accepts_an_integer_element(client: Cluster[str]) -> None:
    client.vset().vadd("numbered", [1, 0], 7)
    assert client.vset().vsim("numbered", 7) == ["7"]
