"""Static typing tests for the clients. This file is checked by mypy and never run."""

from typing import Any, assert_type

from pycluster.client import AsyncCluster, Cluster, Transaction


def blocking(plain: Cluster[bytes]) -> None:
    assert_type(Cluster("h", 1), Cluster[bytes])
    assert_type(Cluster(decode_responses=True, timeout_s=1), Cluster[str])
    assert_type(Cluster.from_url("redis://h"), Cluster[bytes])
    text = Cluster.from_url("redis://h", decode_responses=True)
    assert_type(text, Cluster[str])
    flag = bool(plain.dbsize())
    assert_type(Cluster(decode_responses=flag), Cluster[Any])
    assert_type(Cluster.from_url("redis://h", decode_responses=flag), Cluster[Any])
    assert_type(plain.get("k"), bytes | None)
    assert_type(text.get(b"k"), str | None)
    assert_type(text.mget(["a", b"b"]), list[str | None])
    assert_type(text.dump("k"), bytes | None)
    assert_type(plain.set("k", 1.5, ex=3), bool)
    assert_type(plain.set("k", "v", 60, get=True), bytes | None)
    assert_type(plain.set(name="k", value="v"), bool)
    assert_type(plain.type("k"), str)
    assert_type(text.hgetall("k"), dict[str, str])
    assert_type(text.mget("a", "b"), list[str | None])
    assert_type(plain.dbsize(), int)
    for key in text.scan_iter():
        assert_type(key, str)
    with text.pipeline() as pipe:
        assert_type(pipe.get("k").result(), str | None)
        assert_type(pipe.incr("k").result(), int)
    assert_type(text.pipeline(transaction=True), Transaction[str])
    assert_type(text.zscore(name="z", value="m"), float | None)
    assert_type(text.blpop("l", timeout=1), tuple[str, str] | None)
    plain.set("k", None)  # type: ignore[call-overload]
    plain.get("k", "more")  # type: ignore[call-arg]
    Cluster(timeout="soon")  # type: ignore[call-overload]


async def awaited(text: AsyncCluster[str]) -> None:
    assert_type(AsyncCluster("h", 1), AsyncCluster[bytes])
    assert_type(AsyncCluster(decode_responses=bool(text)), AsyncCluster[Any])
    assert_type(await text.get("k"), str | None)
    assert_type(await text.delete("a", "b"), int)
    async for key in text.scan_iter("*"):
        assert_type(key, str)
    async with text.pipeline() as pipe:
        assert_type(pipe.mget(["k"]).result(), list[str | None])
        await pipe.execute()
