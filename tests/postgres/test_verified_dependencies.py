"""`verify_hits` for values that depend on a followed database."""

import contextlib
import os
import signal

import psycopg
import pytest
from support.cached_reads import MAX_LAG_S, suspended
from support.followed_shop import COUNTER, INCREMENT, Order

from pycluster.client.patterns import Cache, Database
from pycluster.client.patterns.freshness.tracker import FreshnessTracker
from pycluster.client.patterns.values.comparison import has_same_content


@pytest.fixture(params=["automatic", "declared"])
def verified(shop, request):
    """A cache that verifies every hit, and a decorator whose functions depend on the counters."""
    cache = Cache(shop.database.client, prefix=f"{request.node.name}:", verify_hits=1)
    db = Database(cache, shop.database.name, max_lag=MAX_LAG_S, keys_identify_tenant=True)
    depends = db if request.param == "automatic" else [db.rows("public.counters")]
    return cache, cache.cached(600, key="value", depends=depends)


def test_input_that_no_hook_sees_is_reported(shop, verified, tmp_path):
    (cache, cached), path = verified, tmp_path / "unit"
    path.write_text("kg")
    read = cached(lambda: [shop.rows(COUNTER), path.read_text()])
    assert [read()[1] for _ in range(3)] == ["kg"] * 3
    path.write_text("lb")
    assert (read()[1], cache.counts.stale, cache.counts.unverified) == ("lb", 1, 0)


def test_commit_that_the_follower_has_not_applied_yet_is_not_reported(shop, verified, monkeypatch):
    def resume_follower_and_wait(*args):
        os.kill(shop.follower, signal.SIGCONT)
        return wait_for(*args)

    (cache, cached), wait_for = verified, FreshnessTracker.wait_for
    read = cached(lambda: shop.rows(COUNTER))
    ((before,),) = [read() for _ in range(3)][-1]
    monkeypatch.setattr(FreshnessTracker, "wait_for", resume_follower_and_wait)
    verified_before = cache.counts.verified
    with suspended(shop.follower):
        shop.database.execute(INCREMENT)
        assert read() == [[before + 1]]
    assert (cache.counts.verified - verified_before, cache.counts.stale, cache.counts.unverified) == (1, 0, 0)


@pytest.mark.parametrize("is_batch", [False, True])
def test_error_that_aborts_the_callers_transaction_is_raised(shop, is_batch):
    def read(sql):
        if is_batch:
            return cache.get_or_load_many([1], lambda _: {1: shop.rows(sql)}, 600)
        return cache.get_or_load("one", lambda: shop.rows(sql), 600)

    cache = Cache(shop.database.client, prefix=f"{shop.database.name}:aborted:", verify_hits=1)
    read(COUNTER)
    with pytest.raises(psycopg.DataError), shop.connection.transaction():
        read("SELECT 1 / 0")
    assert cache.counts.unverified == 1


def test_exception_that_replaces_a_database_error_is_raised(shop):
    def load():
        with contextlib.suppress(psycopg.DataError):
            shop.rows("SELECT 1 / 0")
        raise RuntimeError("no attempt is left")

    cache = Cache(shop.database.client, prefix=f"{shop.database.name}:replaced:", verify_hits=1)
    cache.get_or_load("one", int, 600)
    with pytest.raises(RuntimeError), shop.connection.transaction():
        cache.get_or_load("one", load, 600)


def test_sqlalchemy_objects_are_compared_by_the_attributes_that_both_have_loaded():
    assert has_same_content({Order(id=1), Order(id=2)}, {Order(id=2, item="tea"), Order(id=1)})
    assert not has_same_content({Order(id=1, item="tea")}, {Order(id=1, item="milk")})
