"""A deletion is answered once an in-sync replica on another host has it."""

import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest
from replication.served_engine import HOST, PlainEngine
from support.django_settings import configure_django
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.cdc.publisher import Publisher
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Lock
from pycluster.client.patterns.cache.unwritten import delete_outdated
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.freshness.subscription import DatabaseKeys, FollowedTable, Subscription

SILENT_REPLICA = "b" * 40
BINARY_DELETE = bytes.fromhex("8004 0001 00000000 00000001") + bytes(12) + b"k"
BINARY_FLUSH = bytes.fromhex("8008") + bytes(22)

type Prepare = Callable[[Cluster[bytes], ClusterCache], Callable[[], object]]


@pytest.fixture
def node() -> Iterator[PlainEngine]:
    """A primary with the key `k`, which its replica has not acknowledged once `add_replica` is called."""
    with PlainEngine("a") as served:
        served.call(lambda engine: engine.set_in_sync_replicas([]))
        with served.client() as client:
            client.execute_command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED")  # creates the stream
        with served.client() as client:
            client.set("k", "v")
        yield served


@pytest.fixture
def cluster(node: PlainEngine) -> Iterator[Cluster[bytes]]:
    with Cluster(HOST, node.port, timeout_s=WAIT_TIMEOUT_S) as client:
        yield client


@pytest.fixture
def django(node: PlainEngine) -> ClusterCache:
    configure_django()
    return ClusterCache(f"redis://{HOST}:{node.port}", {"OPTIONS": {"timeout_s": WAIT_TIMEOUT_S}})


def add_replica(node: PlainEngine) -> None:
    node.call(lambda engine: engine.set_remote_replicas([SILENT_REPLICA]))


def remove_replica(node: PlainEngine) -> None:
    node.call(lambda engine: engine.set_remote_replicas([]))


def reply_at_demotion(node: PlainEngine, request: bytes) -> bytes:
    """Run a request while the replica is silent, demote the node, and return the request's last reply."""
    add_replica(node)
    with socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as caller, node.client() as other:
        caller.sendall(request + b"\r\nCLIENT SETNAME done\r\nQUIT\r\n")
        with caller.makefile("rb") as replies:
            wait_until(lambda: other.info("commandstats").get("cmdstat_client|setname"), "the request")
            node.call(lambda engine: engine.set_primary(HOST, 1))
            return replies.read().splitlines()[-3]


@pytest.mark.parametrize(
    "request_text",
    [
        *("DEL k", "UNLINK k", "GETDEL k", "DELEX k", "PEXPIRE k 0", "EXPIREAT k 1", "FLUSHDB", "FLUSHALL"),
        *("DEL missing", "GETDEL missing", "PEXPIRE missing 0 XX", "MULTI\r\nDEL k\r\nGET k\r\nEXEC"),
        *("GETEX k PXAT 1", "SET k w PXAT 1"),
        "EVAL \"redis.await_deletion() return redis.call('del', 'k')\" 1 k",
    ],
)
def test_replaced_primary_answers_no_deletion(node: PlainEngine, request_text: str) -> None:
    assert reply_at_demotion(node, request_text.encode()).startswith(b"-NOACK")


@pytest.mark.parametrize(
    ("request_text", "reply"),
    [
        ("SET k w", b"+OK"),
        ("PEXPIRE k 1", b":1"),
        ("DELIFEQ k v", b":1"),
        ("DELEX k IFEQ v", b":1"),
        ("EVAL \"return redis.call('del', 'k')\" 1 k", b":1"),
        ("CLIENT CONSISTENCY EVENTUAL\r\nDEL k", b":1"),
        ("CONFIG SET consistency-default eventual\r\nDEL k", b":1"),
        ('CONFIG SET consistency-default eventual\r\nEVAL "redis.await_deletion() return 1" 0', b":1"),
    ],
)
def test_other_writes_and_explicit_eventual_mode_do_not_wait(
    node: PlainEngine, request_text: str, reply: bytes
) -> None:
    assert reply_at_demotion(node, request_text.encode()) == reply


def test_deletion_without_an_unconfirmed_change_does_not_wait() -> None:
    with PlainEngine("a") as empty:
        assert reply_at_demotion(empty, b"DEL k\r\nSET k v") == b"+OK"


@pytest.mark.parametrize("commands", ["{} DEL k", "MULTI\r\nDEL k\r\n{} EXEC"])
def test_replayed_deletion_waits_like_the_original(node: PlainEngine, commands: str) -> None:
    with node.client() as client, socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as caller:
        time_hex = f"{client.execute_command('ONCE')[0]:012x}"
        request = commands.format(f"ONCE {time_hex[:8]}-{time_hex[8:]}-7000-8000-000000000000 1 1").encode()
        caller.sendall(request + b"\r\n")
        wait_until(lambda: not client.exists("k"), "the first attempt")
    assert reply_at_demotion(node, request).startswith(b"-NOACK")


@contextmanager
def waiting_for_replica(node: PlainEngine, call: Callable[[], object]) -> Iterator[None]:
    """Check that `call` has not returned after the block, and returns once the replica has left the set."""
    add_replica(node)
    with ThreadPoolExecutor(1) as threads:
        result = threads.submit(call)
        try:
            yield
            with pytest.raises(TimeoutError):
                result.result(timeout=0.05)
        finally:
            remove_replica(node)
        result.result(timeout=WAIT_TIMEOUT_S)


@pytest.mark.parametrize(
    "request_bytes",
    [
        *(b"delete k\r\n", b"md k\r\n", b"md k I\r\n", b"md k q\r\nmn\r\n", b"md missing\r\n"),
        *(b"flush_all\r\n", b"flush_all 60\r\n", BINARY_DELETE, BINARY_FLUSH),
    ],
)
def test_memcached_deletion_waits(node: PlainEngine, request_bytes: bytes) -> None:
    with socket.create_server((HOST, 0)) as listener, node.client() as other:
        listener.setblocking(False)
        node.call(lambda engine: engine.hold_memcached_port(listener.fileno()))
        node.call(lambda engine: engine.open_plain_port())
        with (
            socket.create_connection(listener.getsockname(), WAIT_TIMEOUT_S) as caller,
            waiting_for_replica(node, partial(caller.recv, 100)),
        ):
            names = {"cmdstat_del", "cmdstat_set", "cmdstat_flushdb"}
            other.config_resetstat()
            caller.sendall(request_bytes)
            wait_until(lambda: names & other.info("commandstats").keys(), "the deletion")


def cached_function(cluster: Cluster[bytes]) -> Any:
    function = Cache(cluster).cached(60, key="answer")(lambda: 42)
    assert function() == 42
    return function


def follower(cluster: Cluster[bytes]) -> Callable[[], object]:
    table = FollowedTable("public.users", {}, ("users",))
    publisher = Publisher(Subscription(DatabaseKeys("shop"), "source", 1, (table,)))
    return lambda: Cache(cluster).run(publisher.publish(tables=[table]))


def stored(django: ClusterCache) -> ClusterCache:
    django.set("page", "old")
    return django


CALLS: dict[str, tuple[str, Prepare]] = {
    "delete": ("pexpire", lambda cluster, _: partial(Cache(cluster).delete, "k")),
    "delete missing": ("pexpire", lambda cluster, _: partial(Cache(cluster).delete, "missing")),
    "invalidate tag": ("unlink", lambda cluster, _: partial(Cache(cluster).invalidate, "users")),
    "invalidate call": ("pexpire", lambda cluster, _: cached_function(cluster).invalidate),
    "clear function": ("unlink", lambda cluster, _: cached_function(cluster).clear),
    "replay": ("pexpire", lambda cluster, _: partial(Cache(cluster).run, delete_outdated(["missing"]))),
    "follower": ("unlink", lambda cluster, _: follower(cluster)),
    "django delete": ("unlink", lambda _, django: partial(stored(django).delete, "page")),
    "django delete_many": ("unlink", lambda _, django: partial(stored(django).delete_many, ["page"])),
    "django clear": ("unlink", lambda _, django: stored(django).clear),
    "django clear nothing": ("pexpire", lambda _, django: django.clear),
    "django replay": (
        "pexpire",
        lambda _, django: partial(django.run, django._values.replay_deletions({"missing": 0})),
    ),
}


@pytest.mark.parametrize("name", CALLS)
def test_client_deletion_waits(
    node: PlainEngine, cluster: Cluster[bytes], django: ClusterCache, name: str
) -> None:
    command, prepare = CALLS[name]
    call = prepare(cluster, django)
    with node.client() as other:
        other.config_resetstat()
        with waiting_for_replica(node, call):
            wait_until(lambda: f"cmdstat_{command}" in other.info("commandstats"), "the deletion")


def test_misses_and_lock_releases_do_not_wait(
    node: PlainEngine, cluster: Cluster[bytes], django: ClusterCache
) -> None:
    lock, plain_lock = Lock(cluster, "lock"), cluster.lock("plain")
    held = lock.acquire()
    assert plain_lock.acquire()
    add_replica(node)
    lock.release(held)
    plain_lock.release()
    assert Cache(cluster).cached(60, key="tagged", tags=["users"])(lambda: 42)() == 42
    with pytest.raises(ZeroDivisionError):
        Cache(cluster).cached(60, key="failing")(lambda: 1 / 0)()
    assert django.add("added", 1)
    assert django.get_or_set("page", "new") == "new"
    with node.client() as other:
        assert "errorstat_NOACK" not in other.info("errorstats")
