"""`verify_hits` for values that depend on a followed database."""

import os
import signal

import pytest
from support.cached_reads import MAX_LAG_S, suspended
from support.followed_shop import COUNTER, INCREMENT

from pycluster.client.patterns import Cache, Database
from pycluster.client.patterns.freshness.tracker import FreshnessTracker


@pytest.fixture(params=["automatic", "declared"])
def verified(shop, request):
    """A cache that verifies every hit, and a decorator whose functions depend on the counters."""
    cache = Cache(shop.database.client, prefix=f"{request.node.name}:", verify_hits=1)
    db = Database(cache, shop.database.name, max_lag=MAX_LAG_S)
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
