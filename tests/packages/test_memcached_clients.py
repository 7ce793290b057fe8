"""memcached clients and frameworks with default settings, against memcached and a cluster's memcached
port.
"""

import asyncio
import shutil
import time
from collections.abc import Iterator

import aiomcache
import memcache
import pylibmc
import pymemcache
import pytest
from beaker.cache import CacheManager
from beaker.util import parse_cache_config_options
from django.core.cache.backends.memcached import PyLibMCCache, PyMemcacheCache
from dogpile.cache import make_region
from dogpile.cache.api import NO_VALUE
from flask import Flask
from flask_caching import Cache
from packages.memcached_server import MemcachedCluster, memcached
from pymemcache.client.hash import HashClient
from pymemcache.serde import pickle_serde

pytestmark = pytest.mark.extended

SAMPLE_VALUES = {"one": 1, "two": "zwei", "three": [3, 3.5]}


@pytest.fixture(scope="module", params=["memcached", "pycluster"])
def port(request: pytest.FixtureRequest) -> Iterator[int]:
    if request.param == "pycluster":
        with MemcachedCluster() as cluster:
            yield cluster.port
        return
    if shutil.which("memcached") is None:
        pytest.skip("memcached is not installed (Debian: apt install memcached)")
    with memcached() as port:
        yield port


@pytest.fixture(autouse=True)
def flush_server(port: int) -> None:
    client = pymemcache.Client(("127.0.0.1", port))
    client.flush_all(noreply=False)
    client.close()


@pytest.fixture
def host(port: int) -> str:
    return f"127.0.0.1:{port}"


def test_pymemcache_commands_work(port: int) -> None:
    client = pymemcache.Client(("127.0.0.1", port), serde=pickle_serde)
    assert client.set_many(SAMPLE_VALUES) == []
    assert client.get_many([*SAMPLE_VALUES, "none"]) == SAMPLE_VALUES
    value, token = client.gets("two")
    assert (value, client.cas("two", "changed", token)) == ("zwei", True)
    assert client.cas("two", "changed again", token) is False
    assert client.add("one", 0, noreply=False) is False
    assert client.replace("none", 0, noreply=False) is False
    client.set("count", b"9", noreply=False)
    counter = pymemcache.Client(("127.0.0.1", port))
    assert (counter.incr("count", 3), counter.decr("count", 20), counter.incr("none", 1)) == (12, 0, None)
    counter.set("text", b"2", noreply=False)
    assert counter.append("text", b"3", noreply=False)
    assert counter.prepend("text", b"1", noreply=False)
    assert counter.get("text") == b"123"
    assert counter.touch("count", 100, noreply=False)
    assert not counter.touch("none", 1, noreply=False)
    assert (counter.delete("count", noreply=False), counter.delete("count", noreply=False)) == (True, False)
    assert client.set("gone", 1, expire=-1, noreply=False)
    assert client.get("gone", "missing") == "missing"
    with pytest.raises(pymemcache.exceptions.MemcacheIllegalInputError):
        client.get("with blank")


def test_pymemcache_hash_client_reaches_every_key_through_any_host(port: int) -> None:
    servers = [("127.0.0.1", port), ("localhost", port)]
    client = HashClient(servers, use_pooling=True)
    assert client.set_many({f"key{number}": str(number) for number in range(50)}, noreply=False) == []
    other = HashClient(servers[::-1])
    assert len(other.get_many([f"key{number}" for number in range(50)])) == 50


@pytest.mark.parametrize("binary", [False, True])
def test_pylibmc_commands_work(host: str, binary: bool) -> None:
    client = pylibmc.Client([host], binary=binary)
    assert client.set_multi(SAMPLE_VALUES) == []
    assert client.get_multi([*SAMPLE_VALUES, "none"]) == SAMPLE_VALUES
    client.behaviors = {"cas": True}
    value, token = client.gets("two")
    assert (value, client.cas("two", "changed", token)) == ("zwei", True)
    assert client.cas("two", "changed again", token) is False
    assert client.set("count", 9)
    assert (client.incr("count", 3), client.decr("count", 20)) == (12, 0)
    with pytest.raises(pylibmc.NotFound):
        client.incr("none")
    assert client.add("one", 0) is False
    large = "x" * 900_000
    assert client.set("large", large, min_compress_len=1_000)
    assert client.get("large") == large
    with pytest.raises(pylibmc.TooBig):
        client.set("huge", b"x" * (2 << 20))
    assert client.delete("one")
    assert client.touch("two", 100)


def test_python_memcached_commands_work(host: str) -> None:
    client = memcache.Client([host], cache_cas=True)
    assert client.set_multi(SAMPLE_VALUES) == []
    assert client.get_multi([*SAMPLE_VALUES, "none"]) == SAMPLE_VALUES
    assert client.gets("two") == "zwei"
    assert client.cas("two", "changed")
    assert client.set("count", 9)
    assert (client.incr("count", 3), client.decr("count", 20)) == (12, 0)
    assert client.delete("one")
    assert client.get("one") is None
    ((_server, stats),) = client.get_stats()
    assert int(stats["curr_items"]) >= 3


def test_aiomcache_commands_work(port: int) -> None:
    async def main() -> None:
        client = aiomcache.Client("127.0.0.1", port)
        assert await client.set(b"key", b"value", exptime=100)
        assert await client.multi_get(b"key", b"none") == (b"value", None)
        value, token = await client.gets(b"key")
        assert (value, await client.cas(b"key", b"12", token or 0)) == (b"value", True)
        assert await client.incr(b"key", 2) == 14
        assert await client.delete(b"key")
        assert (await client.version()).count(b".") == 2
        await client.close()

    asyncio.run(main())


@pytest.mark.parametrize("backend", [PyMemcacheCache, PyLibMCCache])
def test_django_memcached_backends_work(host: str, backend: type[PyMemcacheCache | PyLibMCCache]) -> None:
    cache = backend(host, {"TIMEOUT": 60})
    cache.set_many(SAMPLE_VALUES, version=2)
    assert cache.get_many([*SAMPLE_VALUES, "none"], version=2) == SAMPLE_VALUES
    assert (cache.add("one", 1), cache.add("one", 2), cache.get("one")) == (True, False, 1)
    assert (cache.incr("one", 4), cache.decr("one")) == (5, 4)
    with pytest.raises(ValueError, match="not found"):
        cache.incr("none")
    assert cache.get_or_set("made", lambda: {"a": b"\0\r\n"}) == {"a": b"\0\r\n"}
    assert (cache.touch("made", 100), cache.touch("none")) == (True, False)
    if backend is PyMemcacheCache:
        # pylibmc 1.8 does not send the expiry that Django derives from `timeout=0`.
        cache.set("over", 1, timeout=0)
    cache.set("never", 1, timeout=None)
    cache.set("far", 1, timeout=60 * 60 * 24 * 40)
    assert (cache.get("over"), cache.get("never"), cache.get("far")) == (None, 1, 1)
    assert cache.delete("never")
    cache.clear()
    assert cache.get("far") is None
    cache.close()


def test_flask_caching_memoizes_and_invalidates(host: str) -> None:
    app = Flask(__name__)
    cache = Cache(app, config={"CACHE_TYPE": "MemcachedCache", "CACHE_MEMCACHED_SERVERS": [host]})
    calls = []

    @cache.memoize(60)
    def load(name: str) -> str:
        calls.append(name)
        return name.upper()

    with app.app_context():
        assert [load("a"), load("a"), load("b")] == ["A", "A", "B"]
        cache.delete_memoized(load, "a")
        assert load("a") == "A"
    assert calls == ["a", "b", "a"]


@pytest.mark.parametrize("backend", ["pymemcache", "pylibmc", "memcached"])
def test_dogpile_caches_with_a_distributed_lock(host: str, port: int, backend: str) -> None:
    url = [("127.0.0.1", port) if backend == "pymemcache" else host]
    arguments = {"url": url, "distributed_lock": True}
    region = make_region().configure(f"dogpile.cache.{backend}", expiration_time=60, arguments=arguments)
    calls = []

    @region.cache_on_arguments()
    def load(number: int) -> int:
        calls.append(number)
        return number * 2

    assert [load(4), load(4)] == [8, 8]
    assert calls == [4]
    region.set_multi(SAMPLE_VALUES)
    assert region.get_multi([*SAMPLE_VALUES, "none"]) == [*SAMPLE_VALUES.values(), NO_VALUE]


def test_beaker_caches_and_removes_values(host: str, tmp_path: object) -> None:
    settings = {
        "cache.type": "ext:memcached",
        "cache.url": host,
        "cache.memcache_module": "memcache",
        "cache.lock_dir": str(tmp_path),
    }
    cache = CacheManager(**parse_cache_config_options(settings)).get_cache("pages", expire=60)
    values = [cache.get(key="home", createfunc=time.monotonic) for _ in range(2)]
    assert values[0] == values[1]
    cache.remove_value("home")
    assert cache.get(key="home", createfunc=time.monotonic) != values[0]
