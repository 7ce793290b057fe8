"""The circuit breaker reacts only to silence, and only for the shard that has failed."""

import asyncio
import contextlib
import socket
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import Mock

import anyio
import pytest
from client_servers import shells
from client_servers.django_backend import BACKEND  # noqa: F401  # configures Django
from client_servers.scripted import OK, ScriptedServer, reply_sequence, slots_reply
from client_servers.valkey import StandaloneValkey

from pycluster.client import Cluster, ClusterError
from pycluster.client.address import Address
from pycluster.client.errors import DeadlineExceededError
from pycluster.client.executors.exchange import RoundTrip, run_round_trips
from pycluster.client.patterns import Cache
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.drivers import deletion_replay
from pycluster.client.patterns.drivers.deletion_queue import QUEUED
from pycluster.client.patterns.steps.steps import read_request, write_request
from pycluster.client.routing import circuit_breaker
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.client.time_limit import TimeLimit

BUDGET = RetryBudget(700, 2)
GOOD, BAD = "{bar}", "{foo}"
slow = pytest.mark.extended("test_batches_skip_only_the_failed_shard")


def trickle(command: list[bytes]) -> Iterator[bytes]:
    """Send as many bytes as the key specifies, at ten bytes per second."""
    yield b"$%s\r\n" % command[1]
    for _ in range(int(command[1])):
        time.sleep(0.1)
        yield b"x"
    yield b"\r\n"


class SlowReader(ScriptedServer):
    """A server that reads at most 13 MB per second."""

    def _serve(self, connection: socket.socket) -> None:
        class Throttled(socket.socket):
            def recv(self, size: int, flags: int = 0) -> bytes:
                time.sleep(0.005)
                return super().recv(size, flags)

        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131_072)
        super()._serve(Throttled(fileno=connection.detach()))


async def send(client: Any, request: Any, is_batch: bool) -> Any:
    return (await client.run_each([request], BUDGET))[0] if is_batch else await client.run(request, BUDGET)


@slow
@pytest.mark.parametrize("is_batch", [False, True])
def test_progressing_transfers_outlast_the_limit(shell: str, is_batch: bool) -> None:
    async def scenario(client: Any) -> None:
        async def download(size: int) -> None:
            assert await send(client, read_request("GET", str(size)), is_batch) == b"x" * size

        for _connection in ("new", "open"):
            async with anyio.create_task_group() as group:
                for size in (0, 12, 0):
                    group.start_soon(download, size)
        server.script = reply_sequence(b":1\r\n")
        assert await send(client, write_request("SET", "k", bytes(15_000_000)), is_batch) == 1

    with SlowReader(trickle) as server:
        shells.run(shell, scenario, server.address)


@slow
def test_stalled_reply_fails_fast(shell: str) -> None:
    async def scenario(client: Any) -> None:
        start_s = time.monotonic()
        with pytest.raises(DeadlineExceededError):
            await client.run(read_request("GET", "k"), BUDGET)
        assert time.monotonic() - start_s < shells.TIMEOUT_S / 3

    with ScriptedServer(reply_sequence(b"$9\r\nx")) as server:
        shells.run(shell, scenario, server.address)


@slow
def test_progress_does_not_extend_a_timeout(shell: str) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(DeadlineExceededError):
            await client.execute("GET", "8", timeout_s=0.3)
        with pytest.raises(DeadlineExceededError):
            await client.run(read_request("GET", "50"), BUDGET)

    with ScriptedServer(trickle) as server:
        shells.run(shell, scenario, server.address, timeout_s=1.2)


def test_large_value_is_uploaded_once_to_a_node_without_the_script() -> None:
    with (
        ScriptedServer(lambda args: b"$0\r\n\r\n" if args[0] == b"EVAL" else b"-NOSCRIPT\r\n") as server,
        Cluster(*server.address) as cluster,
    ):
        Cache(cluster, compress_above=None).set("k", "x" * 100_000, 60)
        assert len(server.received) == 1


@pytest.fixture
def shards(
    monkeypatch: pytest.MonkeyPatch, restore_outage_budget: Callable[[], None]
) -> Iterator[tuple[ScriptedServer, ScriptedServer]]:
    """A shard on which every key holds 1, and a hung shard."""
    restore_outage_budget()
    monkeypatch.setattr(circuit_breaker, "COOLDOWN_MS_MIN", 60_000)
    replies = {b"GET": b"$1\r\n1\r\n", b"GETRANGE": b"$1\r\n1\r\n", b"SET": OK}
    with (
        ScriptedServer(lambda command: replies.get(command[0], b":0\r\n")) as good,
        ScriptedServer(reply_sequence(b"")) as bad,
    ):
        good.slots = bad.slots = slots_reply(good.address, bad.address)
        yield good, bad


@contextlib.contextmanager
def django_caller(address: object, is_async: bool, **options: Any) -> Iterator[Callable[..., Any]]:
    """Yield a function that calls the methods of a cache with ``ignore_exceptions``."""
    cache = ClusterCache(f"redis://{address}", {"OPTIONS": {"ignore_exceptions": True, **options}})

    def call(name: str, *args: Any, **kwargs: Any) -> Any:
        result = getattr(cache, "a" * is_async + name)(*args, **kwargs)
        return runner.run(result) if is_async else result

    with asyncio.Runner() as runner:
        yield call
    cache.close()


@pytest.mark.parametrize("is_async", [False, True])
def test_batches_skip_only_the_failed_shard(
    shards: Any, is_async: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    good, bad = shards
    monkeypatch.setattr(deletion_replay, "replay_in_background", Mock())
    with django_caller(good.address, is_async) as call:
        assert call("get_many", [GOOD, BAD]) == {GOOD: 1}
        bad.received.clear()
        assert call("get_many", [BAD, GOOD]) == {GOOD: 1}
        assert call("set_many", {BAD: 2, GOOD: 2}, None) == [BAD]
        call("delete_many", [BAD, GOOD])
        assert {key for _, key in QUEUED} == {":1:{foo}"}
        assert not call("set", GOOD, 3, tags=[BAD])
        assert (good.count(b"SET", b":1:{bar}", b"2"), good.count(b"UNLINK", b":1:{bar}")) == (1, 1)
        call("invalidate", BAD, GOOD)
        assert good.received[-1][1].endswith(b"tag:{bar}")
        assert {key for _, key in QUEUED} == {":1:{foo}", ":1:{bar}", ":tag:{foo}"}
        assert not bad.received


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("method", ["clear", "delete_pattern"])
def test_pattern_deletion_raises_despite_ignore_exceptions(shards: Any, method: str, is_async: bool) -> None:
    good, bad = shards
    good.script = bad.script = reply_sequence(b"-CLUSTERDOWN Hash slot not served\r\n")
    with django_caller(good.address, is_async, retries_max=0) as call:
        for _ in range(2):
            with pytest.raises(ClusterError, match="CLUSTERDOWN"):
                call(method, *(["*"] if method == "delete_pattern" else []))
            assert call("get", BAD) is None  # opens the circuit breaker


def test_failed_connection_leaves_the_next_node_its_time() -> None:
    pool, limit = Mock(), TimeLimit(0, 1_000, 5_000)
    pool.acquire.side_effect = limit.timeout_error("a new connection", None, 500, maybe_executed=False)
    trips = [RoundTrip(Address("127.0.0.1", port), b"PING\r\n", b"\1", []) for port in (1, 2, 3)]
    run_round_trips(trips, lambda _address: pool, 0, limit)
    assert [each.args[-1].silence_ms for each in pool.acquire.mock_calls] == [1_000, 1_000, 500]


def test_failed_tag_read_trips_the_breaker_of_the_tags_shard(shards: Any) -> None:
    good, bad = shards
    with Cluster(*good.address) as cluster:
        for _ in range(2):
            bad.received.clear()
            assert Cache(cluster).get_or_load(GOOD, lambda: 7, 60, tags=[BAD]) == 7
            assert (cluster.breaker.check(GOOD), cluster.breaker.check(BAD)) == (True, False)
        assert not bad.received


@pytest.mark.parametrize("is_async", [False, True])
def test_ignored_oom_deletes_the_old_value(is_async: bool) -> None:
    with (
        StandaloneValkey() as valkey,
        Cluster(*valkey.address) as cluster,
        django_caller(valkey.address, is_async) as call,
    ):
        assert call("set_many", {"a": "old", "b": 1, "c": "old"}) == []
        assert cluster.lock(":1:lock", timeout=60).acquire()
        cluster.execute("CONFIG", "SET", "maxmemory", 1)
        assert not call("set", "a", "new")
        assert call("set_many", {"b": 2, "lock": 2}) == ["b", "lock"]
        with pytest.raises(ClusterError, match="OOM"):
            ClusterCache(f"redis://{valkey.address}", {}).set("c", "new")
        assert call("get_many", "abc") == {"c": "old"}
        assert cluster.exists(":1:lock")
