"""`verify_hits` without a database. `postgres/test_verified_dependencies.py` covers dependencies."""

import itertools
import logging
import random
from collections.abc import Iterator

import anyio
import pytest

from pycluster.client import AsyncCluster, Cluster, UsageError
from pycluster.client.events import StaleHit
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import AsyncCache, Cache, NearCache, WriteBehind
from pycluster.client.patterns.cache.loading import verification


class Site:
    """A cache that verifies every hit, and its events."""

    def __init__(self, address, prefix):
        self.events: list[object] = []
        self.cluster = Cluster(*address, on_event=self.events.append)
        self.cache = Cache(self.cluster, prefix=prefix, verify_hits=1.0)

    @property
    def counts(self):
        return self.cache.counts.verified, self.cache.counts.stale, self.cache.counts.unverified


@pytest.fixture
def site(pycluster_cluster, request) -> Iterator[Site]:
    created = Site(pycluster_cluster.address, f"{request.node.name}:")
    with created.cluster:
        yield created


def test_loader_that_reads_a_changed_file_is_reported(site, tmp_path, caplog):
    (path := tmp_path / "motd").write_text("old")

    @site.cache.cached(600, key="motd")
    def motd():
        return path.read_text()

    assert (motd(), motd(), site.counts, site.events) == ("old", "old", (1, 0, 0), [])
    path.write_text("new")
    assert (motd(), site.counts) == ("new", (2, 1, 0))
    assert site.events == [StaleHit(motd.__qualname__, motd.key())]
    assert not site.cluster.exists(motd.key())
    (message,) = caplog.messages
    assert motd.__qualname__ in message
    assert describe_key(motd.key()) in message


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_loader_is_verified(pycluster_cluster, backend):
    async def load():
        return source[0]

    async def scenario():
        async with AsyncCluster(*pycluster_cluster.address, on_event=events.append) as cluster:
            cache = AsyncCache(cluster, prefix="verified:", verify_hits=1)
            assert [await cache.get_or_load(backend, load, 600) for _ in range(2)] == [1, 1]
            source[0] = 2
            assert await cache.get_or_load(backend, load, 600) == 2

    source, events = [1], list[object]()
    anyio.run(scenario, backend=backend)
    assert events == [StaleHit(load.__qualname__, f"verified:{backend}")]


def test_batch_reports_changed_new_and_deleted_values(site):
    rows = {1: "a", 2: "b", 3: "c"}

    def read():
        return site.cache.get_or_load_many(range(1, 6), lambda _: dict(rows), 600, absent_ttl=600)

    assert read() == read() == rows
    rows |= {2: "changed", 4: "new"}
    del rows[3]
    assert (read(), site.counts) == (rows, (10, 3, 0))
    assert [event.key[-1] for event in site.events] == ["2", "3", "4"]


def test_cached_absence_is_verified(site):
    rows: dict[str, int] = {}

    def read():
        return site.cache.get_or_load("a", lambda: rows["a"], 600, absent_errors=KeyError)

    for _ in range(2):
        with pytest.raises(KeyError):
            read()
    rows["a"] = 1
    assert (read(), read(), site.counts) == (1, 1, (2, 1, 0))
    rows.clear()
    with pytest.raises(KeyError):
        read()
    assert site.counts == (3, 2, 0)


def test_value_that_is_invalidated_during_the_verification_is_not_stale(site):
    def write_and_load():
        site.cache.invalidate("tag")
        return "new"

    site.cache.set("a", "old", 600, tags=["tag"])
    assert site.cache.get_or_load("a", write_and_load, 600, tags=["tag"]) == "new"
    assert (site.counts, site.events) == ((1, 0, 0), [])


@pytest.mark.parametrize(
    ("loader", "reason", "is_fresh"),
    [
        (itertools.count().__next__, "two runs of its loader", True),
        (lambda: 1 / 0, "ZeroDivisionError", False),
        (object, "cannot be cached", False),
    ],
)
def test_value_that_cannot_be_compared_stays_cached_and_is_logged_once(
    site, caplog, monkeypatch, loader, reason, is_fresh
):
    # Other tests import database drivers, after which every caller may be in a transaction.
    monkeypatch.setattr(verification, "may_hold_connection", lambda **_: False)
    site.cache.set("a", "cached", 600)
    assert [site.cache.get_or_load("a", loader, 600) != "cached" for _ in range(2)] == [is_fresh] * 2
    assert (site.counts, site.events, site.cache.get("a")) == ((0, 0, 2), [], "cached")
    assert [reason in message for message in caplog.messages] == [True]


def test_failing_callback_does_not_reach_the_caller(pycluster_cluster, caplog):
    with Cluster(*pycluster_cluster.address, on_event=lambda _: 1 / 0) as cluster:
        cache = Cache(cluster, prefix="callback:", verify_hits=1)
        cache.set("a", 1, 600)
        assert cache.get_or_load("a", lambda: 2, 600) == 2
    assert caplog.records[-1].levelno == logging.ERROR


def test_share_of_near_cache_hits_is_verified(site, monkeypatch):
    monkeypatch.setattr(verification, "random_fraction", random.Random(0).random)
    source = [1]
    with NearCache(site.cluster, hot_reads=0, bound=600) as near:
        cache = Cache(site.cluster, prefix=site.cache.prefix, near=near, verify_hits=0.25)
        read = cache.cached(600, key="a")(lambda: source[0])
        assert {read() for _ in range(400)} == {1}
        assert 60 < cache.counts.verified < 140
        source[0] = 2
        results = [read() for _ in range(100)]
    assert (results, results[-1], cache.counts.stale) == (sorted(results), 2, 1)


@pytest.mark.parametrize("share", [-0.1, 2, float("nan"), "0.5", None])
def test_invalid_share_is_refused(share):
    with pytest.raises(UsageError, match="verify_hits must be a number from 0 to 1"):
        Cache(Cluster(), verify_hits=share)


def test_pending_write_behind_value_is_not_compared_with_the_database(site):
    WriteBehind(site.cache, "rows", lambda _: None, ttl=600).set("a", "pending")
    assert site.cache.get_or_load("a", lambda: "in the database", 600) == "pending"
    assert site.counts == (0, 0, 0)
