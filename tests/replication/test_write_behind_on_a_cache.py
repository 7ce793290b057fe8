"""Write-behind takes no change that a crash of a cache would drop."""

from collections.abc import Iterator

import pytest
from replication.served_engine import HOST, PlainEngine

from pycluster.client import Cluster, UsageError
from pycluster.client.patterns import Cache, Change, WriteBehind


@pytest.fixture
def node() -> Iterator[PlainEngine]:
    with PlainEngine("a") as served, served.client() as client:
        rules = ("on", ">secret", "~*", "+@read", "+@write", "+@scripting", "+@connection", "-@dangerous")
        client.execute_command("ACL", "SETUSER", "shop", *rules, "+time", "+cluster|slots")
        yield served


def set_persistence_default(node: PlainEngine, value: str, save: str) -> None:
    with node.client() as client:
        client.config_set("persistence-default", value, "save", save)


@pytest.mark.parametrize("save", ["", "900 1"])
def test_cache_refuses_new_changes_and_drains_its_journal(node: PlainEngine, save: str) -> None:
    written: list[Change] = []
    with Cluster(HOST, node.port, username="shop", password="secret") as cluster:
        cache = Cache(cluster)
        rows = WriteBehind(cache, "rows", written.extend, ttl=60, interval=0)
        rows.set("earlier", 1)
        set_persistence_default(node, "cache", save)
        with rows, pytest.raises(UsageError, match=r"a Redis port.*--appendonly yes"):
            rows.set("later", 2)
        assert ([change.key for change in written], cache.get("later")) == (["earlier"], None)
        set_persistence_default(node, "store", save)
        with rows:
            rows.set("later", 3)
        assert [change.value for change in written] == [1, 3]
