"""Eviction spares locks, rate limits and unwritten changes, up to `coordination-memory-max`."""

import itertools
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import pytest
import redis
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.errors import LockError, OutOfMemoryError
from pycluster.client.patterns import (
    Cache,
    Change,
    Lock,
    LockTimeoutError,
    SlidingWindow,
    TokenBucket,
    WriteBehind,
    WriteThrough,
)
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

RANKINGS = ("s3fifo", "wtinylfu", "lru", "lfu", "lrm", "random")
POLICIES = [
    *(f"{scope}-{ranking}" for scope in ("allkeys", "volatile") for ranking in RANKINGS),
    "volatile-ttl",
]
SETTINGS = {
    "maxmemory": "12mb",
    "maxmemory-policy": "allkeys-s3fifo",
    "coordination-memory-max": "50%",
    "eviction-protect": "",
    "repl-backlog-size": "1mb",
}
FILLER = b"x" * 200_000
FILLER_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def shard() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=1, proxy_port=0, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def client(shard: LocalCluster) -> Iterator[Cluster[bytes]]:
    with Cluster(*shard.address) as cluster:
        for name, value in SETTINGS.items():
            cluster.config_set(name, value)
        cluster.flushall()
        wait_until(lambda: info(cluster, "coordination_keys") == 0, "an empty measurement")
        yield cluster


def info(client: Cluster[bytes], field: str) -> int:
    with primary(client) as node:
        memory: Any = node.info("memory")
    return int(memory[field])


def primary(client: Cluster[bytes]) -> redis.Redis:
    ((_, _, (host, port, *_), *_),) = client.execute("CLUSTER", "SLOTS")
    return redis.Redis(host.decode(), port)


def evict_everything(client: Cluster[bytes]) -> None:
    """Write until the memory is full, and then lower the limit until no evictable key is left."""
    for number in itertools.islice(FILLER_NUMBERS, 70):
        client.set(f"filler:{number}", FILLER, ex=3_600)
    with memory_limit(client, 1):
        wait_until(lambda: refuses_writes(client), "the eviction of all evictable keys")


@contextmanager
def memory_limit(client: Cluster[bytes], limit_bytes: int) -> Iterator[None]:
    with primary(client) as node:
        node.config_set("maxmemory", limit_bytes)
        try:
            yield
        finally:
            node.config_set("maxmemory", SETTINGS["maxmemory"])


def refuses_writes(client: Cluster[bytes]) -> bool:
    try:
        client.set("probe", 1, ex=3_600)
    except OutOfMemoryError:
        return True
    return False


def claim_everything(client: Cluster[bytes], name: str) -> list[bool]:
    """Try to take each kind of lock and limit. A window and a bucket with one name use an alternate key."""
    try:
        is_locked = bool(Lock(client, name, ttl=600, wait=0).acquire())
    except LockTimeoutError:
        is_locked = False
    return [
        is_locked,
        client.lock(f"plain:{name}", timeout=600).acquire(blocking=False),
        client.lock(f"lasting:{name}").acquire(blocking=False),
        SlidingWindow(client, "first", limit=1, period=600).allow(name).allowed,
        TokenBucket(client, "first", rate=0.001, size=1).allow(name).allowed,
        TokenBucket(client, "second", rate=0.001, size=1).allow(name).allowed,
        SlidingWindow(client, "second", limit=1, period=600).allow(name).allowed,
    ]


@pytest.mark.parametrize("policy", POLICIES)
def test_locks_and_limits_survive_every_policy(client: Cluster[bytes], policy: str) -> None:
    client.config_set("maxmemory-policy", policy)
    names = ("job", "{tagged}job", "odd}job")
    assert all(all(claim_everything(client, name)) for name in names)
    claimed = set(client.keys())
    evict_everything(client)
    assert set(client.keys()) == claimed
    assert not any(any(claim_everything(client, name)) for name in names)


@pytest.mark.parametrize("name", ["job", "{tagged}job"])
@pytest.mark.parametrize("token", ["worker-1", "42"])
def test_lock_with_a_custom_token_is_not_evicted(client: Cluster[bytes], name: str, token: str) -> None:
    lock = client.lock(name, timeout=600)
    assert lock.acquire(token=token)
    lock.extend(600)
    evict_everything(client)
    assert client.get(name) == token.encode()
    assert [client.ttl(key) > 600 for key in client.keys("*")] == [True, True]
    lock.release()
    assert client.keys() == []


@pytest.mark.parametrize(("name", "token"), [("job", "42"), ("{tagged}job", "worker-1")])
def test_marker_lasts_as_long_as_the_lock_has_its_token(
    client: Cluster[bytes], name: str, token: str
) -> None:
    def expire_marker() -> None:
        client.pexpire(marker, 1)
        wait_until(lambda: not 0 <= client.pttl(marker) <= 1, "the marker's deadline")

    assert client.lock(name, timeout=600).acquire(token=token)
    (marker,) = set(client.keys()) - {name.encode()}
    client.pexpire(name, 6_000_000)  # redis-py extends only the lock
    expire_marker()
    evict_everything(client)
    assert client.get(name) == token.encode()
    assert client.ttl(marker) > 600
    client.set(name, "another token")
    expire_marker()
    assert client.keys() == [name.encode()]


@pytest.mark.parametrize(("name", "pattern"), [("odd}job", "~*"), ("job", "~job")])
def test_custom_token_without_a_marker_is_refused_if_the_lock_can_be_evicted(
    client: Cluster[bytes], name: str, pattern: str
) -> None:
    with primary(client) as node:
        node.execute_command("ACL", "SETUSER", "locker", "reset", "on", ">secret", "+@all", pattern)
    with Cluster(*client.primaries[0], username="locker", password="secret") as restricted:
        lock = restricted.lock(name, timeout=600)
        advice = r"allow the key \{NAME\}:pyc-lock" if name == "job" else "start the name with a hash tag"
        with pytest.raises(LockError, match=rf"from eviction \((?!b').*omit the token, or {advice}"):
            lock.acquire(token="mine")
        assert client.keys() == []
        client.config_set("maxmemory-policy", "noeviction")
        assert lock.acquire(token="mine")
        assert lock.extend(600)
        client.config_set("maxmemory-policy", "allkeys-lru")
        with pytest.raises(LockError, match="cannot be protected from eviction"):
            lock.extend(600)
        lock.release()
    assert client.keys() == []


def test_lookalike_keys_and_old_fencing_tokens_are_evicted(client: Cluster[bytes]) -> None:
    client.set("limit:plan", 100, ex=600)
    client.set("{old}:fence", 1_700_000_000_000_000, ex=600)
    client.set("digest", "0123456789abcdef" * 2, ex=600)
    client.set("state", "lock:out", ex=600)
    client.xadd("journal:audit", {"event": "login"})
    Cache(client).set("cached", 1, ttl=600)
    evict_everything(client)
    assert client.keys() == []


def test_protected_patterns_add_to_the_default_protection(client: Cluster[bytes]) -> None:
    client.config_set("eviction-protect", "mutex:*")
    with primary(client) as node:
        assert node.lock("mutex:theirs", timeout=600).acquire(blocking=False)
        assert client.lock("ours", timeout=600).acquire(blocking=False)
        evict_everything(client)
        assert not client.lock("mutex:theirs").acquire(blocking=False)
        assert not node.lock("ours").acquire(blocking=False)


@pytest.mark.parametrize("name", ["report", "{tagged}report"])
def test_cached_value_that_replaced_a_lock_is_kept_until_the_release(
    client: Cluster[bytes], name: str
) -> None:
    with Lock(client, name, ttl=600, renew=False):
        Cache(client).set(name, 1, ttl=600)
        evict_everything(client)
        with pytest.raises(LockTimeoutError):
            Lock(client, name, wait=0).acquire()
    with memory_limit(client, 1):
        wait_until(lambda: not client.exists(name), "the value's eviction")


def test_write_through_keeps_readers_waiting_while_it_saves(client: Cluster[bytes]) -> None:
    def save(key: str, _value: int) -> None:
        evict_everything(client)
        assert client.exists(key)

    cache = Cache(client)
    WriteThrough(cache, save, ttl=600, save_timeout=600).set("row", 1)
    assert cache.get("row") == 1


def test_unwritten_changes_survive_and_are_flushed_while_memory_is_full(client: Cluster[bytes]) -> None:
    database: dict[str, Any] = {"small": "old"}
    cache = Cache(client, prefix="shop:", compress_above=None)
    rows = WriteBehind(cache, "rows", lambda batch: database.update({c.key: c.value for c in batch}), ttl=600)
    changes = {"small": "new", "large": "x" * 1_100_000}
    for key, value in changes.items():
        rows.set(key, value)
    evict_everything(client)
    assert {key: cache.get(key) for key in changes} == changes
    with memory_limit(client, 1), rows:
        wait_until(lambda: not client.exists("shop:small", "shop:large"), "the eviction of written values")
    assert database == changes


def test_value_loaded_before_a_change_was_written_is_not_kept(client: Cluster[bytes]) -> None:
    database: dict[str, Any] = {"row": "old"}
    cache = Cache(client, prefix="shop:")
    rows = WriteBehind(cache, "rows", lambda batch: database.update(row=batch[0].value), ttl=600)
    rows.set("row", "new")
    client.delete("shop:row")
    assert cache.get_or_load("row", lambda: database["row"], ttl=600) == "old"
    with rows:
        pass
    assert cache.get_or_load("row", lambda: database["row"], ttl=600) == "new"


def test_value_cached_after_its_change_was_written_is_evictable(client: Cluster[bytes]) -> None:
    cache, is_written = Cache(client), threading.Event()

    def write(_batch: Sequence[Change]) -> None:
        is_written.set()

    with WriteBehind(cache, "rows", write, ttl=600, interval=0) as rows:
        steps = rows._intake.accept("row", 1, ())

        def delayed() -> Any:
            reply = yield next(steps)
            wait_until(lambda: is_written.is_set() and client.xlen("journal:rows") == 0, "the flush")
            try:
                while True:
                    reply = yield steps.send(reply)
            except StopIteration:
                return

        cache.run(delayed())
    assert cache.get("row") == 1
    evict_everything(client)
    assert cache.get("row") is None


def test_limit_refuses_new_keys_and_spares_existing_keys_and_the_cache(client: Cluster[bytes]) -> None:
    limit_bytes = 200_000
    client.config_set("coordination-memory-max", limit_bytes)
    client.mset({f"{{cached}}{number}": 1 for number in range(5_000)})
    lock, bucket = Lock(client, "held", ttl=600), TokenBucket(client, "api", rate=0.001, size=9)
    held, users = lock.acquire(), [f"{number:0200}" for number in range(2_000)]
    window = SlidingWindow(client, "login", limit=3, period=600, outage="allow")
    assert window.allow("ada")
    with pytest.raises(OutOfMemoryError, match="'coordination-memory-max' allows 200000"):
        all(map(bucket.allow, users))
    keys = client.keys("limit:api:*")
    assert 0.95 * limit_bytes < len(keys) * (client.memory_usage(keys[0]) or 0) < 1.25 * limit_bytes
    assert info(client, "maxmemory_coordination") == limit_bytes <= info(client, "used_memory_coordination")
    for refused in (
        Lock(client, "new").acquire,
        client.lock("new").acquire,
        SlidingWindow(client, "new", limit=1, period=600).allow,
        lambda: WriteBehind(Cache(client), "rows", print, ttl=600).set("row", 1),
    ):
        with pytest.raises(OutOfMemoryError, match="coordination-memory-max"):
            refused()
    lock.renew(held)
    assert bucket.allow(users[0]).remaining == 7
    assert [bool(window.allow("ada")) for _ in range(3)] == [True, True, False]
    assert client.eval("return redis.call('SET', KEYS[1], 'value')", 1, "ordinary")
    client.delete(*client.keys("limit:*"))
    wait_until(lambda: info(client, "coordination_keys") == 3, "the measurement of the held lock alone")
    assert bucket.allow(users[-1])


def test_lock_is_renewed_while_memory_is_full(client: Cluster[bytes]) -> None:
    lock = Lock(client, "job", ttl=600)
    held = lock.acquire()
    with memory_limit(client, 1):
        wait_until(lambda: refuses_writes(client), "a full memory")
        lock.renew(held)
        lock.release(held)


def test_protection_survives_a_failover_behind_the_proxy(shard: LocalCluster, client: Cluster[bytes]) -> None:
    with Cluster(*shard.proxy_address) as proxied:
        assert all(claim_everything(proxied, "job"))
        with primary(client) as node:
            shard.restart(node.get_connection_kwargs()["port"])
        shard.wait_serving()
        evict_everything(client)
        assert not any(claim_everything(proxied, "job"))
