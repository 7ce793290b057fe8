"""Which settings of a backup expose keys to eviction."""

import pytest

from pycluster.supervisor.changes.checks.eviction_policies import widens_eviction
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.ports import Port

POLICY, PROTECT = "maxmemory-policy", "eviction-protect"
LRU = {POLICY: "allkeys-lru"}


@pytest.mark.parametrize("port", [0, 6379])
@pytest.mark.parametrize(
    ("old", "running", "new", "is_exposed"),
    [
        ({}, "", LRU, True),
        ({}, "", {POLICY: "volatile-ttl"}, True),
        ({POLICY: "volatile-lru"}, "", LRU, True),
        ({POLICY: "allkeys-lfu"}, "noeviction", LRU, True),
        ({**LRU, PROTECT: "rq:* bull:*"}, "", {**LRU, PROTECT: "rq:*"}, True),
        ({**LRU, PROTECT: "rq:*"}, "", {**LRU, PROTECT: "rq:* bull:*"}, False),
        ({PROTECT: "rq:*"}, "", {PROTECT: "bull:*"}, False),
        ({POLICY: "allkeys-lfu"}, "", LRU, False),
        (LRU, "", {POLICY: "volatile-lru"}, False),
        (LRU, "", {}, False),
    ],
)
def test_settings_that_widen_eviction_are_detected(
    port: int, old: dict[str, str], running: str, new: dict[str, str], is_exposed: bool
) -> None:
    before, after = (
        UpOptions(ports=(Port(6379, "plain"),), settings=each).new_config() for each in (old, new)
    )
    assert widens_eviction(before, after, port, running) == is_exposed
