"""Redis 8 commands that Valkey 9.1 lacks, called through redis-py. The tests also run against Redis 8.8."""

from collections.abc import Iterator
from typing import Any

import pytest
import redis
from differential.server import Server


@pytest.fixture(params=["subject", "redis_88"])
def server(request: pytest.FixtureRequest) -> Server:
    """The server to test: a pycluster node or Redis 8.8."""
    server: Server = request.getfixturevalue(request.param)
    return server


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def client(server: Server, request: pytest.FixtureRequest) -> Iterator[Any]:
    """A redis-py client connected to a flushed server."""
    with redis.Redis(port=server.port, protocol=request.param, decode_responses=True) as client:
        client.flushall()
        yield client


def test_set_supports_value_and_digest_conditions(client: Any) -> None:
    assert client.set("k", "one", ifne="other")
    assert client.set("k", "two", ifne="one") is None
    assert client.set("k", "two", ifeq="one")
    digest = client.digest("k")
    assert digest == client.digest_local("two")
    assert client.set("k", "three", ifdne=digest) is None
    assert client.set("k", "three", ifdeq=digest, ex=100)
    assert client.set("k", "four", ifdeq=digest, get=True) == "three"
    assert client.get("k") == "three"
    assert 40 < client.ttl("k") <= 100
    assert client.digest("missing") is None


def test_delex_deletes_only_if_condition_holds(client: Any) -> None:
    client.set("k", "v")
    assert client.delex("k", ifeq="w") == 0
    assert client.delex("k", ifne="v") == 0
    assert client.delex("k", ifdeq=client.digest_local("v")) == 1
    assert client.delex("k", ifdne="0" * 16) == 0
    client.rpush("l", "a")
    with pytest.raises(redis.ResponseError, match="should be of string type"):
        client.delex("l", ifeq="a")
    assert client.delex("l") == 1


def test_increx_enforces_bounds_for_rate_limiting(client: Any) -> None:
    replies = [client.increx("rate", ubound=3, ex=60, enx=True) for _ in range(5)]
    assert replies == [[1, 1], [2, 1], [3, 1], [3, 0], [3, 0]]
    assert client.increx("rate", byint=-9, lbound=0, saturate=True, persist=True) == [0, -3]
    assert client.ttl("rate") == -1
    value, added = client.increx("rate", byfloat=0.25)
    assert (float(value), float(added)) == (0.25, 0.25)


def test_xackdel_and_xdelex_delete_entries_once_all_groups_have_acked(client: Any) -> None:
    ids = [client.xadd("s", {"n": number}, id=f"{number}-1") for number in (1, 2, 3)]
    for group in ("a", "b"):
        client.xgroup_create("s", group, id="0")
        client.xreadgroup(group, "me", {"s": ">"})
    assert client.xackdel("s", "a", *ids[:2], ref_policy="ACKED") == [2, 2]
    assert client.xackdel("s", "b", ids[0], ref_policy="ACKED") == [1]
    assert client.xdelex("s", ids[1], "0-9", ref_policy="ACKED") == [2, -1]
    assert client.xdelex("s", ids[1], ref_policy="DELREF") == [1]
    assert [entry for entry, _ in client.xrange("s")] == [ids[2]]
    assert client.xpending("s", "b")["pending"] == 1


def test_idempotent_xadd_adds_entry_only_once(client: Any) -> None:
    first = client.xadd("s", {"a": "b"}, idmp=("me", b"1"))
    assert client.xadd("s", {"a": "b"}, idmp=("me", b"1")) == first
    assert client.xadd("s", {"a": "b"}, idmpauto="you") == client.xadd("s", {"a": "b"}, idmpauto="you")
    assert client.xlen("s") == 2
    assert client.xcfgset("s", idmp_duration=5, idmp_maxsize=10)
    info = client.xinfo_stream("s")
    assert (info["idmp-duration"], info["idmp-maxsize"], info["iids-duplicates"]) == (5, 10, 2)


def test_bitop_supports_diff_diff1_andor_and_one(client: Any) -> None:
    for name, value in {"a": "abc", "b": "Bb", "c": "1"}.items():
        client.set(name, value)
    expected_results = {"DIFF": b"\0\0c", "DIFF1": b"\x12\0\0", "ANDOR": b"ab\0", "ONE": b"\x12\0c"}
    for operation, expected in expected_results.items():
        assert client.execute_command("BITOP", operation, "d", "a", "b", "c") == 3
        assert client.get("d").encode("latin-1") == expected, operation
    assert client.execute_command("BITOP", "ONE", "d", "missing") == 0
    for operation in ("DIFF", "DIFF1", "ANDOR"):
        with pytest.raises(redis.ResponseError, match=f"^BITOP {operation} must be called with at least two"):
            client.execute_command("BITOP", operation.lower(), "d", "a")


def test_aggregate_count_sums_the_weights_of_input_sets(client: Any) -> None:
    client.zadd("z1", {"a": 1, "b": 2})
    client.zadd("z2", {"b": 5, "c": 7})
    client.sadd("s", "b")

    def scores(*args: object) -> dict[str, float]:
        assert client.execute_command(args[0], "out", *args[1:], "AGGREGATE", "COUNT")
        return dict(client.zrange("out", 0, -1, withscores=True))

    assert scores("ZUNIONSTORE", 3, "z1", "z2", "s") == {"a": 1, "b": 3, "c": 1}
    assert scores("ZUNIONSTORE", 2, "z1", "z2", "WEIGHTS", 2, -0.5) == {"a": 2, "b": 1.5, "c": -0.5}
    assert scores("ZINTERSTORE", 3, "z1", "z2", "s", "WEIGHTS", 2, 3, 4.5) == {"b": 9.5}
    assert scores("ZUNIONSTORE", 2, "z1", "z1", "WEIGHTS", "inf", "-inf") == {"a": 0, "b": 0}
