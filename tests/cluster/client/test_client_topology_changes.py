"""Commands and transactions while the nodes disagree about a slot, or after its primary was replaced."""

from collections.abc import Iterator
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import OK, ScriptedServer, reply_sequence, slots_reply

from pycluster.client import ReadFrom
from pycluster.client.errors import (
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    NoPermissionError,
    TooManyRedirectsError,
)
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET
from pycluster.client.routing.redirects import REDIRECTS_MAX

TRANSACTION_REPLIES = (OK, OK, b"+QUEUED\r\n", b"*1\r\n:1\r\n")
"""The replies to WATCH, MULTI, INCRBY and EXEC."""


@pytest.fixture
def old() -> Iterator[ScriptedServer]:
    """The primary in the client's first slot table."""
    with ScriptedServer(reply_sequence(OK)) as server:
        server.slots = slots_reply(server.address)
        yield server


@pytest.fixture
def new(old: ScriptedServer) -> Iterator[ScriptedServer]:
    """The node that replaces `old`."""
    with ScriptedServer(reply_sequence(*TRANSACTION_REPLIES)) as server:
        server.slots = old.slots
        yield server


def moved_to(server: ScriptedServer) -> bytes:
    return f"-MOVED 12182 {server.address}\r\n".encode()


def one_shard(primary: ScriptedServer, replica: ScriptedServer) -> bytes:
    """Build the CLUSTER SLOTS reply for a single shard."""
    nodes = (b"*2\r\n$9\r\n127.0.0.1\r\n:%d\r\n" % each.address.port for each in (primary, replica))
    return b"*1\r\n*4\r\n:0\r\n:16383\r\n" + b"".join(nodes)


async def increment(pipe: Any) -> None:
    pipe.multi()
    await pipe.incr("foo")


async def watch(client: Any) -> None:
    async with client.pipeline(transaction=True) as pipe:
        await pipe.watch("foo")


def test_command_waits_until_the_new_primary_learns_of_its_promotion(shell, old, new):
    async def scenario(client: Any) -> None:
        assert await client.incr("foo") == 1

    old.script = reply_sequence(moved_to(new))
    new.script = reply_sequence(*[moved_to(old)] * (REDIRECTS_MAX // 2 + 1), b":1\r\n")
    shells.run(shell, scenario, old.address)


def test_watch_waits_until_the_new_primary_learns_of_its_promotion(shell, old, new):
    async def scenario(client: Any) -> None:
        assert await client.transaction(increment, "foo") == [1]

    old.script = reply_sequence(moved_to(new))
    new.script = reply_sequence(*[moved_to(old)] * (REDIRECTS_MAX // 2 + 1), *TRANSACTION_REPLIES)
    shells.run(shell, scenario, old.address)


def test_watch_gives_up_on_a_permanent_redirect_loop(shell, old, new):
    old.script, new.script = reply_sequence(moved_to(new)), reply_sequence(moved_to(old))
    with pytest.raises(TooManyRedirectsError):
        shells.run(shell, watch, old.address, retries_max=1)
    assert len(old.received) + len(new.received) == REDIRECTS_MAX + 2


@pytest.mark.parametrize("failure", [None, b"-CLUSTERDOWN The cluster is down\r\n", b"-LOADING wait\r\n"])
def test_watch_finds_the_new_primary_without_a_redirect(shell, old, new, failure):
    async def scenario(client: Any) -> None:
        await client.set("foo", 0)
        new.slots = old.slots = slots_reply(new.address)
        assert await client.transaction(increment, "foo") == [1]

    old.script = reply_sequence(OK, failure)
    shells.run(shell, scenario, old.address)


@pytest.mark.gate_cases("blocking", "trio")
def test_watch_after_a_timeout_refreshes_the_slot_table(shell, old, new):
    async def scenario(client: Any) -> None:
        await client.set("foo", 0)
        new.slots = old.slots = slots_reply(new.address)
        with pytest.raises(DeadlineExceededError):
            await watch(client)
        assert await client.transaction(increment, "foo") == [1]

    old.script = reply_sequence(OK, b"")
    shells.run(shell, scenario, old.address, timeout_s=4)


@pytest.mark.parametrize(
    ("reply", "error", "attempts"),
    [(None, ConnectionFailedError, 3), (b"-NOPERM denied\r\n", NoPermissionError, 1)],
)
def test_watch_retries_only_transient_errors_up_to_the_retry_limit(shell, old, reply, error, attempts):
    old.script = reply_sequence(reply)
    with pytest.raises(error):
        shells.run(shell, watch, old.address, retries_max=2)
    assert old.count(b"WATCH", b"foo") == attempts


@pytest.mark.parametrize("code", [b"CLUSTERDOWN", b"LOADING", b"MASTERDOWN"])
def test_transaction_restarts_if_the_node_stops_serving_after_watch(shell, old, code):
    async def scenario(client: Any) -> None:
        assert await client.transaction(increment, "foo") == [1]

    rejected = (OK, OK, b"-%s wait\r\n" % code, b"-EXECABORT Transaction discarded\r\n")
    old.script = reply_sequence(*rejected, *TRANSACTION_REPLIES)
    shells.run(shell, scenario, old.address)


async def call_method(client: Any, name: str, *, is_pipelined: bool) -> Any:
    if not is_pipelined:
        return await getattr(client, name)()
    pipe = client.pipeline()
    getattr(pipe, name)()
    return (await pipe.execute())[0]


@pytest.mark.parametrize("failure", [None, b"-READONLY You can't write against a read only replica.\r\n"])
@pytest.mark.parametrize("is_pipelined", [False, True])
def test_command_for_all_shards_follows_a_failover_to_any_node(shell, old, new, failure, is_pipelined):
    async def scenario(client: Any) -> None:
        assert await call_method(client, "script_flush", is_pipelined=is_pipelined)

    def fail_over(_command: list[bytes]) -> Any:
        new.slots = old.slots = slots_reply(new.address)
        return failure

    old.script = fail_over
    shells.run(shell, scenario, old.address)
    assert [command[0] for command in new.received] == [b"SCRIPT"]


@pytest.mark.parametrize("is_pipelined", [False, True])
@pytest.mark.parametrize("is_during_the_command", [False, True])
def test_command_for_all_shards_includes_a_new_shard(shell, old, new, is_pipelined, is_during_the_command):
    async def scenario(client: Any) -> None:
        await client.connect()
        if not is_during_the_command:
            add_shard([])
        assert await call_method(client, "dbsize", is_pipelined=is_pipelined) == 3

    def add_shard(_command: list[bytes]) -> bytes:
        new.slots = old.slots = slots_reply(old.address, new.address)
        return b":1\r\n"

    old.script, new.script = add_shard, reply_sequence(b":2\r\n")
    shells.run(shell, scenario, old.address)


@pytest.mark.parametrize("is_pipelined", [False, True])
def test_flush_is_repeated_if_a_slot_leaves_and_returns(
    shell: str, old: ScriptedServer, is_pipelined: bool
) -> None:
    async def scenario(client: Any) -> None:
        assert await call_method(client, "flushall", is_pipelined=is_pipelined)

    def set_epoch(epoch: int) -> None:
        line = f"id {old.address}@0 myself,master - 0 0 {epoch} connected 0-16383\n".encode()
        old.nodes = b"$%d\r\n%s\r\n" % (len(line), line)

    def flush(_command: list[bytes]) -> bytes:
        set_epoch(3)
        return OK

    set_epoch(1)
    old.script = flush
    shells.run(shell, scenario, old.address)
    assert [command[0] for command in old.received] == [b"FLUSHALL"] * 2


def test_flush_detects_a_returned_slot_without_cluster_nodes(shell: str, old: ScriptedServer) -> None:
    async def scenario(client: Any) -> None:
        assert await client.flushall()

    before, after = b"$1\r\n1\r\n", b"$1\r\n2\r\n"
    old.script, old.nodes = reply_sequence(before, OK, after, OK, after), b"-NOPERM denied\r\n"
    shells.run(shell, scenario, old.address)
    assert [command[0] for command in old.received] == [b"SHARDSLOTS", b"FLUSHALL"] * 2 + [b"SHARDSLOTS"]


@pytest.mark.parametrize("method", ["hscan", "sscan", "zscan"])
def test_collection_scan_stays_on_the_primary_if_reads_use_replicas(shell, old, new, method):
    async def scenario(client: Any) -> None:
        await getattr(client, method)("foo", 7)

    old.slots, old.script = one_shard(old, new), reply_sequence(b"*2\r\n$1\r\n0\r\n*0\r\n")
    shells.run(shell, scenario, old.address, read_from=ReadFrom.REPLICA)
    assert (len(old.received), new.received) == (1, [])


def test_lock_release_outlasts_a_failover(shell, old, monkeypatch):
    async def scenario(client: Any) -> None:
        async with client.lock("foo"):
            pass

    monkeypatch.setattr("pycluster.client.routing.redirects.backoff_ms", lambda step, rng: 0)
    failures = [b"-CLUSTERDOWN The cluster is down\r\n"] * (NORMAL_BUDGET.retries_max + 1)
    old.script = reply_sequence(b":1\r\n", *failures, b":1\r\n")
    shells.run(shell, scenario, old.address, retries_max=100)
    assert len(old.received) == len(failures) + 2


def test_write_with_a_lost_reply_does_not_follow_its_key_to_a_node_without_the_record(shell, old, new):
    async def scenario(client: Any) -> None:
        with pytest.raises(ConnectionLostError, match="has since migrated"):
            await client.incr("foo")

    replies = reply_sequence(None, f"-ASK 12182 {new.address}\r\n".encode())
    del old.handshake_replies[b"ONCE"]
    old.handshake_replies[b"CONFIG"] = b"*2\r\n$11\r\nconsistency\r\n$8\r\neventual\r\n"
    old.script = lambda args: b"*2\r\n:1700000000000\r\n:300000\r\n" if args == [b"ONCE"] else replies(args)
    shells.run(shell, scenario, old.address)
    assert new.received == []
