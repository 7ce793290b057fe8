"""Typical redis-py calls, used to compare this client's results with redis-py's."""

import datetime
from collections.abc import Callable
from typing import Any, Final

Idiom = Callable[[Any], Any]

SOON: Final = datetime.timedelta(hours=1)
LATER: Final = datetime.datetime(2100, 1, 1)
LIBRARY: Final = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"
SCRIPT: Final = "return {KEYS[1], ARGV[1], redis.call('INCR', KEYS[1])}"


def _add_one(pipe: Any) -> None:
    value = int(pipe.get("{q}a"))
    pipe.multi()
    pipe.incrby("{q}a", value)
    pipe.incr("{q}a")


STRINGS: Final[list[Idiom]] = [
    lambda r: r.set("s", "v", 60),
    lambda r: r.set(name="s", value="v", ex=SOON, xx=True),
    lambda r: r.set("s", "w", nx=True) or None,
    lambda r: r.set("s", "w", get=True),
    lambda r: r.set("s", "w", exat=LATER),
    lambda r: r.get(name="s"),
    lambda r: r.setex("s2", SOON, "v"),
    lambda r: r.setex(name="s2", time=60, value="v"),
    lambda r: r.psetex("s2", 60_000, "v"),
    lambda r: [r.setnx("s3", 1), r.setnx("s3", 2)],
    lambda r: r.getset("s3", 5),
    lambda r: [
        r.incr("n"),
        r.incr("n", 5),
        r.incr("n", amount=2),
        r.incrby("n", 3),
        r.decr("n", 4),
        r.decrby("n"),
    ],
    lambda r: [r.incrbyfloat("f", 1.5), r.incrbyfloat("f")],
    lambda r: [
        r.append("s", "x"),
        r.strlen("s"),
        r.getrange("s", 0, 0),
        r.substr("s", 1),
        r.setrange("s", 1, "Z"),
    ],
    lambda r: [
        r.setbit("b", 7, 1),
        r.getbit("b", 7),
        r.bitcount("b"),
        r.bitpos("b", 1),
        r.bitcount("b", 0, 0),
    ],
    lambda r: [r.getex("s", ex=10), r.getex("s", persist=True), r.getdel("s"), r.getdel("s")],
    lambda r: [r.msetnx({"{m}a": 1, "{m}b": 2}), r.mget("{m}a", "{m}b"), r.mget(["{m}a", "{m}none"])],
    lambda r: r.mget("{m}a"),
    lambda r: [r.mset_nonatomic({"x": 1, "y": 2, "{x}z": 3}), r.mget_nonatomic("x", "none", "y", "{x}z")],
    lambda r: [
        r.pfadd("{p}1", "a", "b"),
        r.pfcount("{p}1"),
        r.pfmerge("{p}2", "{p}1"),
        r.pfcount("{p}1", "{p}2"),
    ],
    lambda r: [r.bitop("OR", "{m}c", "{m}a", "{m}b"), r.get("{m}c")],
]

SERVER: Final[list[Idiom]] = [
    lambda r: [r.info("server")["tcp_port"] > 0, r.info()["role"], r.config_get("maxmemory")],
    lambda r: [r.config_set("maxmemory-samples", 5), r.config_get("maxmemory-samples")],
    lambda r: [r.pubsub_channels(), r.pubsub_numsub("a", "b"), r.pubsub_numpat(), r.publish("a", "x")],
]

KEYS: Final[list[Idiom]] = [
    lambda r: [r.rpush("{e}", "a"), r.execute_command("OBJECT ENCODING", "{e}"), r.delete("{e}")],
    lambda r: [
        r.set("{m}1", "abcd"),
        r.set("{m}2", "xbcy"),
        r.lcs("{m}1", "{m}2"),
        r.lcs("{m}1", "{m}2", len=True),
    ],
    lambda r: [
        r.lcs("{m}1", "{m}2", idx=True),
        r.msetex({"{m}3": 1, "{m}4": 2}, ex=100),
        r.mget("{m}3", "{m}4"),
    ],
    lambda r: [
        r.expire("n", 100),
        r.expire("n", SOON, nx=True),
        r.expire("n", 50, True),
        r.expire("n", time=200),
    ],
    lambda r: [r.expireat("n", LATER), r.pexpire("n", 10**6, gt=True), r.pexpire("n", 10**5, lt=True)],
    lambda r: [r.pexpireat("n", LATER), r.expireat("n", when=4_000_000_000), r.expiretime("n")],
    lambda r: [r.persist("n"), r.ttl("n"), r.pttl("none"), r.persist("none")],
    lambda r: [r.exists("n"), r.exists("none"), r.delete("n", "f"), r.unlink("none"), r.touch("b")],
    lambda r: [r.renamenx("{m}a", "{m}b"), r.copy("{m}a", "{m}d"), r.copy("{m}a", "{m}d", replace=True)],
    lambda r: [r.restore("re", 0, r.dump("b")), r.get("re"), r.restore("re", 0, r.dump("b"), replace=True)],
    lambda r: [r.dbsize() > 0, r.ping(), sorted(r.scan_iter("{m}*"))],
    lambda r: sorted(r.scan_iter(match="*", count=10, _type="hash")),
    lambda r: r.execute_command("GET", "b"),
    lambda r: r.time()[0] > 1_000_000,
]

HASHES: Final[list[Idiom]] = [
    lambda r: [r.hset("h", "f", "v"), r.hset("h", mapping={"a": 1, "b": 2}), r.hset("h", items=["c", 3])],
    lambda r: [r.hget("h", "f"), r.hget("h", "none"), r.hmget("h", ["a", "none"]), r.hmget("h", "a", "b")],
    lambda r: [
        r.hgetall("h"),
        r.hgetall("none"),
        r.hkeys("h"),
        r.hvals("h"),
        r.hlen("h"),
        r.hstrlen("h", "f"),
    ],
    lambda r: [r.hexists("h", "f"), r.hdel("h", "f", "none"), r.hsetnx("h", "a", 5), r.hincrby("h", "a", 4)],
    lambda r: [
        r.hincrbyfloat("h", "a", 0.5),
        r.hmset("h", {"z": 1}),
        r.hrandfield("one"),
        r.hset("one", "f", 1),
    ],
    lambda r: [r.hrandfield("one"), r.hrandfield("one", 2), r.hrandfield("one", 1, withvalues=True)],
    lambda r: [r.hscan("one"), r.hscan("one", no_values=True), r.hscan("none"), dict(r.hscan_iter("h"))],
    lambda r: [
        r.hexpire("h", 100, "a", "none"),
        r.hexpire("h", SOON, "b", nx=True),
        # Round up to 50 seconds, because the TTLs count down between the calls.
        [ttl if ttl < 0 else ttl + -ttl % 50 for ttl in r.httl("h", "a", "b", "none")],
    ],
    lambda r: [
        r.hpexpire("h", 10**6, "a"),
        r.hexpireat("h", LATER, "a"),
        r.hexpiretime("h", "a"),
        r.hpersist("h", "a"),
    ],
    lambda r: [r.hgetex("h", "a", ex=10), r.hsetex("h", "q", 1, ex=10), r.hpttl("h", "z")],
]

LISTS: Final[list[Idiom]] = [
    lambda r: [r.rpush("l", 1, 2, 3), r.lpush("l", 0), r.lpushx("none", 1), r.rpushx("l", 4), r.llen("l")],
    lambda r: [
        r.lrange("l", 0, -1),
        r.lindex("l", 0),
        r.lindex("l", 99),
        r.lset("l", 0, "x"),
        r.lrem("l", 1, "x"),
    ],
    lambda r: [
        r.lpop("l"),
        r.rpop("l"),
        r.lpop("l", 2),
        r.lpop("l"),
        r.lpop("none", 2),
        r.rpush("l", *"abcabc"),
    ],
    lambda r: [
        r.linsert("l", "before", "b", "B"),
        r.lpos("l", "b"),
        r.lpos("l", "b", rank=2),
        r.lpos("l", "c", count=0),
    ],
    lambda r: [
        r.ltrim("l", 0, 3),
        r.lrange("l", 0, -1),
        r.sort("l", alpha=True),
        r.sort("l", 0, 1, alpha=True, desc=True),
    ],
    lambda r: [
        r.rpush("{l}1", 1, 2, 3),
        r.lmove("{l}1", "{l}2"),
        r.rpoplpush("{l}1", "{l}2"),
        r.lrange("{l}2", 0, -1),
    ],
    lambda r: [
        r.blpop("{l}1", 1),
        r.blpop(["{l}1", "{l}2"], timeout=1),
        r.brpop("{l}2"),
        r.blpop("none", 0.01),
    ],
    lambda r: [r.rpush("{l}3", 1, 2), r.lmpop(2, "{l}none", "{l}3", direction="LEFT", count=2)],
    lambda r: [r.rpush("{l}3", 1, 2), r.blmove("{l}3", "{l}4", 1), r.brpoplpush("{l}3", "{l}4", 1)],
    lambda r: r.blmpop(0.01, 1, "none", direction="LEFT"),
    lambda r: [
        r.rpush("{l}5", 2, 1),
        r.sort("{l}5", get=["#", "#"], groups=True),
        r.sort("{l}5", store="{l}6"),
    ],
]

SETS: Final[list[Idiom]] = [
    lambda r: [r.sadd("{s}1", "a", "b", "c"), r.sadd("{s}2", "b"), r.scard("{s}1"), r.smembers("{s}1")],
    lambda r: [
        r.sismember("{s}1", "a"),
        r.smismember("{s}1", ["a", "x"]),
        r.smembers("none"),
        r.srem("{s}1", "c"),
    ],
    lambda r: [
        r.sdiff("{s}1", "{s}2"),
        r.sinter(["{s}1", "{s}2"]),
        r.sunion("{s}1", "{s}2"),
        r.sinter("{s}none", "{s}1"),
    ],
    lambda r: [
        r.sunionstore("{s}3", "{s}1", "{s}2"),
        r.sdiffstore("{s}4", ["{s}1", "{s}2"]),
        r.sinterstore("{s}5", "{s}1"),
    ],
    lambda r: [
        r.sintercard(2, ["{s}1", "{s}2"]),
        r.smove("{s}1", "{s}2", "a"),
        r.smove("{s}1", "{s}2", "none"),
    ],
    lambda r: [
        r.srandmember("{s}4"),
        r.srandmember("{s}4", 2),
        r.sscan("{s}4"),
        sorted(r.sscan_iter("{s}3")),
    ],
    lambda r: [r.spop("{s}4"), r.spop("{s}4"), sorted(r.spop("{s}3", 5)), r.spop("{s}3", 5)],
]

SORTED_SETS: Final[list[Idiom]] = [
    lambda r: [
        r.zadd("{z}1", {"a": 1, "b": 2.5, "c": 3}),
        r.zadd("{z}1", {"a": 1}, ch=True),
        r.zcard("{z}1"),
    ],
    lambda r: [
        r.zadd("{z}1", {"a": 1}, incr=True),
        r.zadd("{z}1", {"a": 1}, incr=True, nx=True),
        r.zincrby("{z}1", 1, "a"),
    ],
    lambda r: [
        r.zscore("{z}1", "b"),
        r.zscore("{z}1", "none"),
        r.zmscore("{z}1", ["a", "none"]),
        r.zcount("{z}1", "-inf", 3),
    ],
    lambda r: [
        r.zrank("{z}1", "b"),
        r.zrank("{z}1", "none"),
        r.zrevrank("{z}1", "b"),
        r.zrank("{z}1", "b", withscore=True),
    ],
    lambda r: [
        r.zrange("{z}1", 0, -1),
        r.zrange("{z}1", 0, -1, withscores=True),
        r.zrange("{z}1", 0, 0, desc=True),
    ],
    lambda r: [
        r.zrange("{z}1", 0, -1, withscores=True, score_cast_func=str),
        r.zrange("none", 0, -1, withscores=True),
    ],
    lambda r: [
        r.zrange("{z}1", 1, 9, byscore=True, offset=0, num=1),
        r.zrevrange("{z}1", 0, 1, withscores=True),
    ],
    lambda r: [
        r.zrangebyscore("{z}1", 0, "(3", withscores=True),
        r.zrevrangebyscore("{z}1", 9, 0, start=0, num=1),
    ],
    lambda r: [
        r.zrangebylex("{z}1", "-", "+"),
        r.zrevrangebylex("{z}1", "+", "[b"),
        r.zlexcount("{z}1", "-", "+"),
    ],
    lambda r: [
        r.zadd("{z}2", {"b": 1}),
        r.zunion(["{z}1", "{z}2"], withscores=True),
        r.zinter({"{z}1": 2, "{z}2": 1}),
    ],
    lambda r: [
        r.zinter(["{z}1", "{z}2"], "MAX", withscores=True),
        r.zdiff(["{z}1", "{z}2"]),
        r.zintercard(2, ["{z}1", "{z}2"]),
    ],
    lambda r: [
        r.zdiff(["{z}1", "{z}2"], withscores=True),
        r.zunionstore("{z}3", ["{z}1", "{z}2"], aggregate="MIN"),
    ],
    lambda r: [
        r.zinterstore("{z}4", {"{z}1": 1, "{z}2": 3}),
        r.zdiffstore("{z}5", ["{z}1"]),
        r.zrangestore("{z}6", "{z}1", 0, 0),
    ],
    lambda r: [r.zrandmember("{z}4"), r.zrandmember("{z}4", 1), r.zrandmember("{z}4", 1, withscores=True)],
    lambda r: [
        r.zscan("{z}4"),
        list(r.zscan_iter("{z}4")),
        r.zpopmin("{z}3"),
        r.zpopmax("{z}3", 2),
        r.zpopmin("none"),
    ],
    lambda r: [r.bzpopmin("{z}5", 1), r.bzpopmax(["{z}none", "{z}5"], timeout=1), r.bzpopmin("none", 0.01)],
    lambda r: [
        r.zmpop(2, ["{z}none", "{z}1"], min=True),
        r.bzmpop(1, 1, ["{z}1"], max=True),
        r.zmpop(1, ["none"], max=True),
    ],
    lambda r: [
        r.zadd("{z}7", {"a": 1, "b": 2, "c": 3, "d": 4}),
        r.zremrangebyrank("{z}7", 0, 0),
        r.zrem("{z}7", "b"),
    ],
    lambda r: [r.zremrangebyscore("{z}7", 3, 3), r.zremrangebylex("{z}7", "-", "+")],
]

STREAMS: Final[list[Idiom]] = [
    lambda r: [r.xadd("x", {"f": 1}, id="1-1"), r.xadd("x", {"f": 2}, "1-2", maxlen=100), r.xlen("x")],
    lambda r: [
        r.xadd("none", {"f": 1}, nomkstream=True),
        r.xrange("x"),
        r.xrevrange("x", count=1),
        r.xrange("none"),
    ],
    lambda r: [
        r.xread({"x": 0}),
        r.xread({"x": "1-2"}),
        r.xread({"x": "$"}, block=5),
        r.xread({"x": 0}, count=1),
    ],
    lambda r: [
        r.xgroup_create("x", "g", 0),
        r.xgroup_create("x2", "g", mkstream=True),
        r.xgroup_createconsumer("x", "g", "c2"),
    ],
    lambda r: [
        r.xreadgroup("g", "c", {"x": ">"}, count=1),
        r.xreadgroup("g", "c", {"x": ">"}, block=5, noack=True),
    ],
    lambda r: [r.xpending("x", "g"), r.xpending("x2", "g")],
    lambda r: [
        [sorted(one) for one in r.xpending_range("x", "g", "-", "+", 10)],
        r.xpending_range("x2", "g", "-", "+", 1),
    ],
    lambda r: [r.xclaim("x", "g", "c2", 0, ["1-1"]), r.xclaim("x", "g", "c2", 0, ["1-1"], justid=True)],
    lambda r: [r.xautoclaim("x", "g", "c", 0), r.xautoclaim("x", "g", "c", 0, justid=True)],
    lambda r: [
        r.xinfo_stream("x")["first-entry"],
        r.xinfo_stream("x2")["last-entry"],
        r.xinfo_stream("x")["length"],
    ],
    lambda r: [
        sorted(r.xinfo_groups("x")[0]),
        r.xinfo_groups("x")[0]["name"],
        len(r.xinfo_consumers("x", "g")),
    ],
    lambda r: [
        r.xinfo_stream("x", full=True)["entries"],
        r.xinfo_stream("x", full=True)["groups"][0]["name"],
    ],
    lambda r: [r.xack("x", "g", "1-1"), r.xgroup_setid("x", "g", 0), r.xgroup_delconsumer("x", "g", "c2")],
    lambda r: [r.xdel("x", "1-1", "9-9"), r.xtrim("x", 0, approximate=False), r.xgroup_destroy("x", "g")],
]

GEO: Final[list[Idiom]] = [
    lambda r: r.geoadd("{g}1", (13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania")),
    lambda r: [
        r.geodist("{g}1", "Palermo", "Catania"),
        r.geodist("{g}1", "Palermo", "x"),
        r.geodist("{g}1", "Palermo", "Catania", "km"),
    ],
    lambda r: [r.geohash("{g}1", "Palermo"), r.geopos("{g}1", "Palermo", "x")],
    lambda r: r.geosearch("{g}1", member="Palermo", radius=500, unit="km", sort="ASC"),
    lambda r: r.geosearch(
        "{g}1", longitude=15, latitude=37, width=400, height=400, unit="km", withdist=True, withcoord=True
    ),
    lambda r: r.georadius("{g}1", 15, 37, 200, "km", withdist=True, withhash=True),
    lambda r: [
        r.georadiusbymember("{g}1", "Palermo", 10),
        r.geosearchstore("{g}2", "{g}1", member="Palermo", radius=10),
    ],
]

SCRIPTS: Final[list[Idiom]] = [
    lambda r: [r.eval(SCRIPT, 1, "counter", "x"), r.evalsha(r.script_load(SCRIPT), 1, "counter", "x")],
    lambda r: r.register_script(SCRIPT)(keys=["counter"], args=["y"]),
    lambda r: [r.script_exists("0" * 40), r.script_flush()],
    # redis-py returns one result per node, so the result is not compared.
    lambda r: r.function_load(LIBRARY, replace=True) and None,
    lambda r: [r.fcall("answer", 0), r.fcall("answer", 1, "k"), r.function_delete("lib") and None],
]

PIPELINES: Final[list[Idiom]] = [
    lambda r: r.pipeline().set("{q}a", 1).incr("{q}a").hset("{q}h", "f", 1).hgetall("{q}h").execute(),
    lambda r: r.pipeline(transaction=True).incr("{q}a").get("{q}a").execute(),
]

TRANSACTIONS: Final[list[Idiom]] = [
    lambda r: [r.set("{q}a", 1) and None, r.transaction(_add_one, "{q}a")],
]

IDIOMS: Final = {
    "strings": STRINGS,
    "keys": [*STRINGS, *KEYS],
    "server": SERVER,
    "hashes": HASHES,
    "lists": LISTS,
    "sets": SETS,
    "sorted sets": SORTED_SETS,
    "streams": STREAMS,
    "places": GEO,
    "scripts": SCRIPTS,
    "pipelines": PIPELINES,
    "transactions": TRANSACTIONS,
}
