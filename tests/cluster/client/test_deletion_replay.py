"""An idle process replays its queued deletions on every shard."""

import pytest
from client_servers.django_backend import url
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.routing import circuit_breaker


def test_deletions_reach_all_shards_without_another_call(
    address: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(circuit_breaker, "COOLDOWN_MS_MIN", 600_000)
    options = {"client_name": "idle", "ignore_exceptions": True}
    cache = ClusterCache(url(address), {"KEY_PREFIX": "idle", "OPTIONS": options})
    names = [f"key{number}" for number in range(30)]
    assert not cache.set_many(dict.fromkeys(names, "old"))
    keys = [cache.make_key(name) for name in names]
    for key in keys:
        cache._client.breaker.trip(key)
    cache.delete_many(names)
    with Cluster(*address) as other:
        assert len(other.primaries) > 1
        wait_until(lambda: not any(map(other.exists, keys)), "the replay")
