"""`SemanticCache` on a sharded cluster. The prompts are angles, so their distances are known."""

import math
from collections.abc import Callable, Iterator
from typing import Any

import anyio
import pytest
from support.ports import free_port

from pycluster.client import AsyncCluster, Cluster, ClusterError, UsageError
from pycluster.client.patterns import AsyncSemanticCache, SemanticCache, SemanticHit
from pycluster.client.patterns.semantic import entries
from pycluster.supervisor.testing.local_cluster import LocalCluster


def embed(degrees: str) -> tuple[float, float]:
    """The default threshold of 0.1 corresponds to 25.8 degrees."""
    return math.cos(math.radians(float(degrees))), math.sin(math.radians(float(degrees)))


@pytest.fixture
def client(pycluster_cluster: LocalCluster) -> Iterator[Cluster[str]]:
    with Cluster(*pycluster_cluster.address, decode_responses=True) as client:
        client.flushall()
        yield client


@pytest.fixture
def cache(client: Cluster[str]) -> SemanticCache:
    return SemanticCache(client, "angles", embed, ttl=600)


def value_of(hit: SemanticHit | None) -> Any:
    return hit and hit.value


@pytest.mark.parametrize("algorithm", ["FLAT", "HNSW"])
def test_lookup_returns_the_nearest_entry_within_the_threshold(client: Cluster[str], algorithm: Any) -> None:
    cache = SemanticCache(client, "angles", embed, ttl=600, algorithm=algorithm)
    for degrees in range(0, 100, 10):
        cache.set(str(degrees), {"degrees": degrees})
    hit = cache.get("33")
    assert hit is not None
    assert (hit.prompt, hit.value) == ("30", {"degrees": 30})
    assert hit.distance == pytest.approx(1 - math.cos(math.radians(3)), abs=1e-6)
    assert value_of(cache.get("115")) == {"degrees": 90}
    assert cache.get("116") is None
    assert value_of(cache.get("116", distance_threshold=0.2)) == {"degrees": 90}
    assert (cache.counts.hits, cache.counts.misses) == (3, 1)


def test_miss_embeds_once_and_identical_prompt_does_not_embed(client: Cluster[str]) -> None:
    embedded = []

    def recording_embed(prompt: str) -> tuple[float, float]:
        embedded.append(prompt)
        return embed(prompt)

    cache = SemanticCache(client, "angles", recording_embed, ttl=600)
    assert cache.get_or_compute("0", lambda: None) is None
    assert [cache.get_or_compute(prompt, lambda: "computed") for prompt in ("0", "5")] == [None, None]
    assert embedded == ["0", "5"]


def test_namespaces_and_names_are_isolated(client: Cluster[str], cache: SemanticCache) -> None:
    nested = SemanticCache(client, "angles:nested", embed, ttl=600)
    nested.set("0", "nested")
    namespaces = ["a", "A", "a,b", "} | @labels:{*"]
    for namespace in namespaces:
        cache.set("0", namespace, namespace=namespace)
    assert [value_of(cache.get("1", namespace=namespace)) for namespace in namespaces] == namespaces
    assert cache.get("0") is None
    assert (cache.clear("a"), cache.clear()) == (1, 3)
    assert value_of(nested.get("1")) == "nested"


def test_invalidate_deletes_tagged_entries_in_batches(
    cache: SemanticCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(entries, "DELETE_BATCH_KEYS", 4)
    cache.get("0")
    for number in range(15):
        cache.set(str(number), number, tags=[f"group {number % 3}", "all"])
    assert (cache.invalidate(), cache.invalidate("group 0", "group 1")) == (0, 10)
    assert value_of(cache.get("0")) == 2
    assert (cache.delete("2"), cache.delete("2"), cache.invalidate("all")) == (True, False, 4)


@pytest.mark.parametrize("change", ["invalidate", "clear", "clear all", "delete", "set"])
def test_value_that_is_invalidated_while_it_is_computed_is_not_stored(
    cache: SemanticCache, change: str
) -> None:
    changes: dict[str, Callable[[], object]] = {
        "invalidate": lambda: cache.invalidate("terms"),
        "clear": lambda: cache.clear(""),
        "clear all": cache.clear,
        "delete": lambda: cache.delete("0"),
        "set": lambda: cache.set("0", "new"),
    }

    def compute() -> str:
        assert (cache.get("0"), cache.get("1")) == (None, None)
        changes[change]()
        return "old"

    assert cache.get_or_compute("0", compute, tags=["terms"]) == "old"
    assert [value_of(cache.get(prompt)) for prompt in "01"] == ["new" if change == "set" else None] * 2


def test_claim_neither_hides_a_similar_entry_nor_outlives_a_failure(
    client: Cluster[str], cache: SemanticCache
) -> None:
    def compute() -> float:
        cache.set("10", "similar")
        assert value_of(cache.get("0")) == "similar"
        return 1 / 0

    with pytest.raises(ZeroDivisionError):
        cache.get_or_compute("0", compute)
    assert client.dbsize() == 1


def test_first_of_two_concurrent_results_is_stored(cache: SemanticCache) -> None:
    assert cache.get_or_compute("0", lambda: cache.get_or_compute("0", lambda: 1) + 1) == 2
    assert value_of(cache.get("1")) == 1


def test_entries_have_a_ttl(client: Cluster[str], cache: SemanticCache) -> None:
    cache.set("0", b"\xff")
    cache.get_or_compute("90", lambda: 1, ttl=6_000)
    assert sorted(round(client.ttl(key), -2) for key in client.scan_iter()) == [600, 6_000]
    assert value_of(cache.get("1")) == b"\xff"


def test_missing_index_is_created_again(client: Cluster[str]) -> None:
    cache = SemanticCache(client, "angles", lambda text: embed(text) if text.isdigit() else (1, 0), ttl=600)
    assert cache.get_or_compute("0", lambda: "old") == "old"
    client.flushall()
    assert cache.get_or_compute("1", lambda: "new", tags=["t"]) == "new"
    client.ft("semantic:angles").dropindex()
    assert value_of(cache.get("2")) == "new"
    client.ft("semantic:angles").dropindex()
    assert cache.invalidate("t") == 1


def test_invalid_arguments_and_embeddings_are_rejected(client: Cluster[str], cache: SemanticCache) -> None:
    vectors: list[Any] = [[], [0, 0], [math.nan, 1], [1e99, 1], [[1, 0]], None]
    for vector in vectors:
        with pytest.raises(UsageError):
            SemanticCache(client, "angles", {"0": vector}.__getitem__, ttl=600).set("0", 1)
    with pytest.raises(UsageError, match="distance_threshold"):
        cache.get("0", distance_threshold=math.nan)
    with pytest.raises(UsageError, match="list of strings"):
        cache.set("0", 1, tags="one")
    number: Any = 7
    for call in (
        lambda: cache.get(number),
        lambda: cache.get("0", namespace=number),
        lambda: cache.set("0", 1, namespace=number),
        lambda: cache.set("0", 1, tags=[number]),
        lambda: cache.set("0", 1, tags=number),
        lambda: cache.invalidate(number),
        lambda: cache.clear(number),
    ):
        with pytest.raises(UsageError, match="got int"):
            call()


@pytest.mark.parametrize("protocol", [2, 3])
def test_dimension_mismatch_names_the_cache_and_the_remedy(
    client: Cluster[str], cache: SemanticCache, protocol: Any
) -> None:
    cache.get("0")
    with Cluster(*client.primaries[0], protocol=protocol) as other:
        new = SemanticCache(other, "angles", lambda text: [1, 2, 3], ttl=600)
        for call in (lambda: new.set("0", 1), lambda: new.get("0"), lambda: new.get_or_compute("0", int)):
            with pytest.raises(
                UsageError, match=r"'angles' .* 2 dimensions.* returned 3: use a new cache name"
            ):
                call()
    assert client.dbsize() == 0


def test_entries_of_another_dimension_can_be_deleted(client: Cluster[str], cache: SemanticCache) -> None:
    new = SemanticCache(client, "angles", lambda text: [1, 2, 3], ttl=600)
    new.set("before", "stale", tags=["terms"])
    client.ft("semantic:angles").dropindex()
    assert cache.get("0") is None  # creates the index with 2 dimensions
    new.set("after", "stale", tags=["terms"])
    new.set("untagged", "stale")
    assert (new.invalidate("terms"), new.clear(), client.dbsize()) == (2, 1, 0)


@pytest.mark.parametrize("size", [1e-40, 3e38])
def test_embeddings_of_extreme_length_are_indexed(client: Cluster[str], size: float) -> None:
    cache = SemanticCache(client, "angles", lambda text: [size, size], ttl=600)
    cache.set("one", 1)
    assert (value_of(cache.get("two")), cache.clear()) == (1, 1)


def test_value_is_computed_during_an_outage() -> None:
    with Cluster("127.0.0.1", free_port(), timeout_s=0.1) as client:
        cache = SemanticCache(client, "angles", embed, ttl=600)
        assert cache.get_or_compute("0", lambda: "computed") == "computed"
        with pytest.raises(ClusterError):
            cache.set("0", 1)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_async_cache_accepts_blocking_and_async_embedders(client: Cluster[str], backend: str) -> None:
    async def async_embed(prompt: str) -> tuple[float, float]:
        return embed(prompt)

    async def compute() -> str:
        return "computed"

    async def scenario() -> None:
        async with AsyncCluster(*client.primaries[0]) as cluster:
            cache = AsyncSemanticCache(cluster, "angles", async_embed, ttl=600)
            assert await cache.get_or_compute("0", compute) == "computed"
            assert (
                value_of(await AsyncSemanticCache(cluster, "angles", embed, ttl=600).get("5")) == "computed"
            )
            blocking_compute: Any = lambda: "blocking"  # noqa: E731
            assert await cache.get_or_compute("90", blocking_compute) == "blocking"
            assert await cache.clear() == 2

    anyio.run(scenario, backend=backend)
