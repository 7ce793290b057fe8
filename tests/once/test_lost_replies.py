"""Both clients execute a command exactly once, wherever its connection breaks."""

import itertools
import os
import time
from contextlib import nullcontext

import pytest
import redis
from client_servers.scripted import ScriptedServer
from client_servers.shells import SHELLS, run
from client_servers.timeouts import long_default_timeouts  # noqa: F401
from support.accelerator import both_implementations
from support.forks import FORKS
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import Cluster, ConnectionFailedError, ConnectionLostError, PipelineError
from pycluster.client.events import Retried
from pycluster.client.patterns import Cache, SlidingWindow, WriteBehind
from pycluster.client.routing import redirects
from pycluster.supervisor import LocalServer
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def running_server():
    with LocalServer() as server:
        yield server


@pytest.fixture
def admin(running_server):
    with redis.Redis(*running_server.address) as client:
        client.flushall()
        yield client
        client.config_set("once-ttl", 300)


@pytest.fixture
def proxy(running_server, admin, monkeypatch):
    monkeypatch.setattr(redirects, "backoff_ms", lambda step, rng: 0)
    with TcpProxy(running_server.address) as running:
        yield running


async def increment(client):
    assert await client.incr("n") == 1


async def pipeline(client):
    pipe = client.pipeline()
    pipe.get("n")
    pipe.set("n", 0)
    pipe.incr("n")
    assert await pipe.execute() == [None, True, 1]


async def transaction(client):
    async with client.pipeline(transaction=True) as pipe:
        await pipe.incr("n")
        assert await pipe.execute() == [1]


async def watched_transaction(client):
    async def add_one(pipe):
        value = int(await pipe.get("n") or 0)
        pipe.multi()
        await pipe.set("n", value + 1)

    assert await client.transaction(add_one, "n") == [True]


async def script(client):
    assert await client.eval("return redis.call('INCR', KEYS[1])", 1, "n") == 1


async def blocking_pop(client):
    assert await client.blpop("queue", timeout=30) == (b"queue", b"first")
    await increment(client)


OPERATIONS = [increment, pipeline, transaction, watched_transaction, script, blocking_pop]


@pytest.mark.gate_cases(
    "blocking-increment-reply",
    "blocking-pipeline-reply",
    "blocking-blocking_pop-reply",
    "trio-transaction-request",
    "trio-watched_transaction-reply",
    "asyncio-increment-reply",
)
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize(
    ("shell", "operation"), [*itertools.product(SHELLS[:2], OPERATIONS), ("asyncio", increment)]
)
def test_connection_cut_at_every_byte(proxy, admin, shell, operation, direction):
    async def scenario(client):
        for offset in itertools.count():
            admin.pipeline().delete("n", "queue").rpush("queue", "first", "second").execute()
            await client.ping()
            proxy.cut(direction, offset)
            await operation(client)
            assert admin.pipeline().get("n").lindex("queue", -1).execute() == [b"1", b"second"], offset
            if not proxy.has_cut:
                assert offset > 3
                return

    run(shell, scenario, proxy.address, unix_sockets=False)


@pytest.mark.gate_cases("blocking")
@pytest.mark.parametrize("shell", SHELLS[:2])
def test_silent_connection_is_replaced_within_the_timeout(proxy, admin, shell):
    async def scenario(client):
        await client.incr("other")
        proxy.cut("reply", 0, is_silent=True)
        await increment(client)

    run(shell, scenario, proxy.address, unix_sockets=False, timeout_s=6)
    assert admin.get("n") == b"1"


@pytest.mark.gate_cases("blocking-request")
@pytest.mark.parametrize(("shell", "direction"), [("blocking", "request"), ("trio", "reply")])
def test_watched_transaction_is_resolved_if_its_connection_goes_silent(proxy, admin, shell, direction):
    attempts = itertools.count()

    async def add_one(pipe):
        pipe.multi()
        await pipe.incr("n")
        if next(attempts) == 0:
            proxy.cut(direction, 0, is_silent=True)

    async def scenario(client):
        assert await client.transaction(add_one, "n") == [1]

    run(shell, scenario, proxy.address, unix_sockets=False, timeout_s=6)
    assert admin.get("n") == b"1"
    assert next(attempts) == (2 if direction == "request" else 1)


def test_patterns_count_once(proxy, admin):
    with Cluster(*proxy.address, unix_sockets=False, timeout_s=30) as client:
        limit, lock = SlidingWindow(client, "limit", limit=3, period=600), client.lock("lock", timeout=600)
        writer = WriteBehind(Cache(client), "journal", lambda changes: None, ttl=600)
        assert limit.allow("user")
        for call in (lambda: limit.allow("user"), lambda: lock.acquire(blocking=False)):
            proxy.cut("reply", 0)
            assert call()
            assert proxy.has_cut
        assert [bool(limit.allow("user")) for _ in range(2)] == [True, False]
        proxy.cut("reply", 0)
        writer.set("key", 1)
        assert [admin.xlen(key) for key in admin.scan_iter(_type="stream")] == [1]


def test_filters_and_sketches_count_once(proxy, admin):
    with Cluster(*proxy.address, unix_sockets=False, timeout_s=30) as client:
        client.cms().initbydim("counts", 10, 2)
        client.topk().reserve("top", 1)
        client.tdigest().create("digest")
        for call, result in (
            (lambda: client.bf().add("bloom", "a"), True),
            (lambda: client.cf().add("cuckoo", "a"), True),
            (lambda: client.cms().incrby("counts", ["a"], [1]), [1]),
            (lambda: client.topk().add("top", "a"), [None]),
            (lambda: client.tdigest().add("digest", [1]), True),
            (lambda: client.vset().vadd("vectors", [1], "a"), True),
            (lambda: client.cf().count("cuckoo", "a"), 1),
        ):
            proxy.cut("reply", 0)
            assert (call(), proxy.has_cut) == (result, True)
        assert client.topk().count("top", "a") == [1]
        assert client.tdigest().info("digest")["Observations"] == 1


@pytest.mark.parametrize("shell", SHELLS[:2])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_write_whose_retries_cannot_connect_reports_an_unknown_outcome(proxy, admin, shell, in_transaction):
    async def queue_increment(pipe):
        await pipe.incr("n")

    async def scenario(client):
        await client.connect()
        await client.incr("other")  # opens the connection, so that the cut does not hit a handshake
        proxy.cut("reply", 0)
        proxy.drops_after_cut = 8
        with pytest.raises(ConnectionLostError) as caught:
            await (client.transaction(queue_increment) if in_transaction else client.incr("n"))
        assert isinstance(caught.value.__cause__, ConnectionFailedError)

    run(shell, scenario, proxy.address, unix_sockets=False, timeout_s=30, retries_max=1)
    assert admin.get("n") == b"1"


def test_lost_reply_is_an_error_without_a_token_or_a_record(proxy, admin):
    admin.set("large", bytes(10 << 20))
    for tokens, command in ((False, ("INCR", "n")), (True, ("GETDEL", "large"))):
        with Cluster(*proxy.address, unix_sockets=False, timeout_s=30, idempotency_tokens=tokens) as client:
            client.ping()
            proxy.cut("reply", 0)
            with pytest.raises(ConnectionLostError):
                client.execute(*command)
    assert admin.mget("n", "large") == [b"1", None]


@pytest.mark.gate_cases("native-blocking", "pure-trio")
@pytest.mark.parametrize("shell", SHELLS[:2])
@both_implementations
def test_expired_session_is_replaced_without_reordering_a_pipeline(running_server, admin, shell):
    async def scenario(client):
        await client.incr("other")
        admin.config_set("once-ttl", 1)
        wait_until(lambda: admin.info("stats")["once_sessions"] == 0, "the session to expire")
        pipe = client.pipeline()
        pipe.incr("n")
        pipe.get("n")
        assert await pipe.execute() == [1, b"1"]

    run(shell, scenario, running_server.address)


@pytest.mark.parametrize("shell", SHELLS[:2])
def test_pop_may_block_for_longer_than_a_session_lives(running_server, admin, shell):
    admin.config_set("once-ttl", 1)

    async def scenario(client):
        start_s = time.monotonic()
        assert await client.blpop("queue", timeout=1.2) is None
        assert time.monotonic() - start_s >= 1.15

    run(shell, scenario, running_server.address)


@pytest.mark.parametrize("fork", FORKS)
def test_forked_child_does_not_reuse_the_tokens_of_its_parent(fork, running_server, admin):
    with Cluster(*running_server.address, timeout_s=30) as client:
        client.incr("n")
        if (pid := fork()) == 0:
            try:
                client.incr("n")
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
        assert client.incr("n") == 3


@pytest.mark.parametrize("shell", SHELLS)
def test_node_without_token_support_gets_plain_commands_on_a_new_connection(shell):
    def answer(command):
        return {b"MULTI": b"+OK\r\n", b"INCRBY": b"+QUEUED\r\n", b"EXEC": b"*1\r\n:1\r\n"}[command[0]]

    async def scenario(client):
        await client.connect()
        # Another node of the same cluster has already been upgraded.
        tokens = client._executor.options.tokens
        tokens._paused_until_s = 0
        tokens.handle_support_reply([int(time.time() * 1_000), 300_000])
        await transaction(client)
        assert not tokens.is_usable()

    with ScriptedServer(answer) as server:
        server.handshake_replies[b"CONFIG"] = b"*0\r\n"
        run(shell, scenario, server.address)
        assert [command[0] for command in server.received] == [b"MULTI", b"INCRBY"] * 2 + [b"EXEC"]
        assert server.connections == 2


async def single_set(client):
    await client.set("k", "first")


async def raw_set(client):
    await client.execute("set", "k", "first")


async def multi_key_set(client):
    await client.mset({"k": "first"})


async def pipelined_set(client):
    pipe = client.pipeline()
    pipe.set("k", "first")
    await pipe.execute()


@pytest.mark.parametrize("shell", SHELLS[:2])
@pytest.mark.parametrize("operation", [single_set, raw_set, multi_key_set, pipelined_set])
def test_retried_set_keeps_a_later_write_unless_consistency_is_eventual(proxy, admin, shell, operation):
    """The user cannot read the mode, so the client acts as in acknowledged mode."""
    admin.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-config")
    seen = []

    def write_in_between(event):
        if isinstance(event, Retried):
            seen.append(admin.set("k", "second", get=True))

    async def scenario(client):
        await client.ping()
        await operation(client)  # opens the connection that is cut
        admin.delete("k")
        proxy.cut("reply", 0)
        await operation(client)

    login = {"username": "app", "password": "secret"}
    run(shell, scenario, proxy.address, unix_sockets=False, on_event=write_in_between, **login)
    assert (seen[0], admin.get("k")) == (b"first", b"second")


def test_config_set_is_retried_after_a_lost_reply(proxy, admin):
    with Cluster(*proxy.address, unix_sockets=False) as client:
        assert client.config_set("once-ttl", 301)
        proxy.cut("reply", 0)
        assert client.config_set("once-ttl", 302)
    assert (proxy.has_cut, admin.config_get("once-ttl")) == (True, {"once-ttl": "302"})


@pytest.mark.parametrize("shell", SHELLS[:2])
@pytest.mark.parametrize("method", ["flushall", "flushdb", "flush_all"])
def test_retried_flush_keeps_a_later_write(proxy, admin, shell, method):
    def write_in_between(event):
        if isinstance(event, Retried):
            admin.set("later", 1)

    async def scenario(client):
        await client.ping()
        await getattr(client, method)()  # opens the connection that is cut
        admin.set("earlier", 1)
        proxy.cut("reply", 0)
        await getattr(client, method)()

    run(shell, scenario, proxy.address, unix_sockets=False, on_event=write_in_between)
    assert admin.keys() == [b"later"]


@pytest.mark.parametrize("shell", SHELLS[:2])
@pytest.mark.parametrize("operation", [single_set, multi_key_set, pipelined_set])
@pytest.mark.parametrize("mode", ["eventual", "acknowledged"])
def test_set_without_a_token_is_retried_only_if_the_mode_is_still_eventual(
    proxy, admin, shell, operation, mode
):
    def write_in_between(event):
        if isinstance(event, Retried):
            admin.set("k", "second")

    async def scenario(client):
        await client.ping()
        await operation(client)  # opens the connection that is cut
        admin.config_set("consistency", mode)
        # The request is cut, because this server has no replica that could confirm a write.
        proxy.cut("request", 0)
        failure = pytest.raises((ConnectionLostError, PipelineError), match=r"closed by the server|reset")
        with nullcontext() if mode == "eventual" else failure:
            await operation(client)
        assert (proxy.has_cut, admin.get("k")) == (True, b"first" if mode == "eventual" else b"second")

    admin.execute_command("CLIENT CONSISTENCY EVENTUAL")
    try:
        run(shell, scenario, proxy.address, unix_sockets=False, on_event=write_in_between)
    finally:
        admin.config_set("consistency", "eventual")


@pytest.fixture(scope="module")
def proxied_shard():
    with LocalCluster(nodes=2, replicas=1, proxy_port=0, settings={"consistency": "acknowledged"}) as cluster:
        with Cluster(*cluster.address, timeout_s=60, retries_max=1_000) as client:
            client.set("k", "ready")
        yield cluster


@pytest.mark.extended
@pytest.mark.parametrize("shell", SHELLS[:2])
@pytest.mark.parametrize("operation", [single_set, multi_key_set, pipelined_set])
def test_set_is_not_retried_at_a_proxy_port_in_acknowledged_mode(proxied_shard, shell, operation):
    async def scenario(client):
        await operation(client)  # opens the connection that is cut
        cutter.cut("reply", 0)
        with pytest.raises((ConnectionLostError, PipelineError), match=r"closed by the server|reset"):
            await operation(client)

    with TcpProxy(proxied_shard.proxy_address) as cutter:
        run(shell, scenario, cutter.address, timeout_s=60)


@pytest.mark.parametrize("shell", SHELLS[:2])
def test_set_has_no_token_in_eventual_mode(running_server, admin, shell):
    async def scenario(client):
        for operation in (single_set, multi_key_set, pipelined_set):
            await operation(client)

    sessions = admin.info("stats")["once_sessions"]
    run(shell, scenario, running_server.address)
    assert admin.info("stats")["once_sessions"] <= sessions
