"""MULTI/EXEC transactions and WATCH, which are limited to one slot."""

import gc
import threading
import weakref
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import OK, ScriptedServer, reply_sequence
from client_servers.valkey import ValkeyCluster

from pycluster.client import Address, Cluster, Transaction, UsageError, WatchError, key_slot
from pycluster.client.errors import (
    AskError,
    ConnectionFailedError,
    DeadlineExceededError,
    PipelineError,
    ResponseError,
    WrongTypeError,
)


def test_transaction_returns_typed_results_and_can_be_reset(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        await client.delete("{t}n", "{t}h")
        async with client.pipeline(transaction=True) as pipe:
            count = await pipe.incr("{t}n")
            await pipe.hset("{t}h", mapping={"f": 1})
            await pipe.mget("{t}n", "{t}none")
            assert await pipe.execute() == [1, 1, [b"1", None]]
            assert count.result() == 1
            assert await pipe.execute() == []
            await pipe.incr("{t}n")
            await pipe.reset()
            assert await pipe.execute() == []
        queue = client.pipeline()
        queue.incr("{t}n")
        await queue.reset()
        assert await queue.execute() == []

    shells.run(shell, scenario, address)


@pytest.mark.parametrize("transaction", [False, True])
def test_handle_of_a_discarded_command_retains_no_other_command(
    transaction: bool, shell: str, address: tuple[str, int]
) -> None:
    class Value(str):
        """A string that can be referenced weakly."""

    async def scenario(client: Any) -> None:
        value = Value("large")
        reference = weakref.ref(value)
        async with client.pipeline(transaction=transaction) as pipe:
            handle = await pipe.incr("{d}n")
            await pipe.set("{d}large", value)
        del value
        gc.collect()
        assert reference() is None
        assert "INCR" in repr(handle)

    shells.run(shell, scenario, address)


def test_modified_watched_key_aborts_the_transaction(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        await client.set("{w}a", 1)
        async with client.pipeline(transaction=True) as pipe:
            await pipe.watch("{w}a")
            assert await pipe.get("{w}a") == b"1"
            await client.set("{w}a", 2)
            pipe.multi()
            await pipe.set("{w}a", 3)
            with pytest.raises(WatchError):
                await pipe.execute()
            await pipe.set("{w}a", 4)
            assert await pipe.execute() == [True]
        assert await client.get("{w}a") == b"4"

    shells.run(shell, scenario, address)


def test_transaction_without_queued_commands_detects_a_conflict(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        async def total(pipe: Any) -> int:
            first = int(await pipe.get("{b}1"))
            if first:
                other.mset({"{b}1": 0, "{b}2": 100})
            return first + int(await pipe.get("{b}2"))

        assert await client.transaction(total, "{b}1", "{b}2", value_from_callable=True) == 100

    with Cluster(*address) as other:
        other.mset({"{b}1": 50, "{b}2": 50})
        shells.run(shell, scenario, address)


def test_transaction_accepts_empty_key_lists_and_returns_errors_on_request(shell, address):
    async def scenario(client: Any) -> None:
        async with client.pipeline(transaction=True) as pipe:
            await pipe.delete()
            await pipe.set("{e}s", "text")
            await pipe.mget([])
            await pipe.lpush("{e}s", 1)
            with pytest.raises(UsageError, match="DBSIZE in a transaction: it runs on all shards"):
                await pipe.dbsize()
            *results, error = await pipe.execute(raise_on_error=False)
        assert results == [0, True, []]
        assert isinstance(error, WrongTypeError)

    shells.run(shell, scenario, address)


def test_transaction_errors_show_which_commands_were_executed(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        await client.delete("{f}s", "{f}n")
        async with client.pipeline(transaction=True) as pipe:
            await pipe.set("{f}s", "text")
            await pipe.lpush("{f}s", 1)
            await pipe.incr("{f}n")
            with pytest.raises(PipelineError) as caught:
                await pipe.execute()
            assert isinstance(caught.value.error, WrongTypeError)
            assert caught.value.results[2] == 1
            await pipe.set("{f}s", "other")
            await pipe.queue("GET")
            with pytest.raises(ResponseError, match="wrong number of arguments"):
                await pipe.execute()
            assert await client.get("{f}s") == b"text"
            with pytest.raises(UsageError, match="one slot"):
                await pipe.mget("{f}s", "elsewhere")

    shells.run(shell, scenario, address)


def test_transaction_is_retried_on_watch_conflicts(address: tuple[str, int]) -> None:
    def add(client: Cluster[bytes]) -> None:
        def add_one(pipe: Transaction[bytes]) -> None:
            value = int(pipe.get("counted") or 0)
            pipe.multi()
            pipe.set("counted", value + 1)

        for _ in range(25):
            client.transaction(add_one, "counted", watch_delay=0)

    with Cluster(*address, timeout_s=30) as client:
        client.delete("counted")
        threads = [threading.Thread(target=add, args=(client,)) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert client.get("counted") == b"100"


def test_transaction_follows_moved_redirects(shell: str, valkey_cluster: ValkeyCluster) -> None:
    async def scenario(client: Any) -> None:
        async def add_one(pipe: Any) -> None:
            value = int(await pipe.get("moved") or 0)
            pipe.multi()
            await pipe.set("moved", value + 1)

        await client.set("moved", 1)
        slot = key_slot(b"moved")
        router = (client._wrapped if shell == "blocking" else client)._executor.router
        right = router.slots.primary(slot)
        wrong = next(one for one in client.primaries if one != right)
        router.slots.apply_moved(slot, Address(*wrong))
        assert await client.transaction(add_one, "moved") == [True]
        router.slots.apply_moved(slot, Address(*wrong))
        async with client.pipeline(transaction=True) as pipe:
            await pipe.incr("moved")
            assert await pipe.execute() == [3]

    shells.run(shell, scenario, valkey_cluster.address)


def test_pool_timeout_in_a_transaction_is_reported_as_not_executed(
    shell: str, address: tuple[str, int]
) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline(transaction=True) as holder, client.pipeline(transaction=True) as other:
            await holder.watch("{p}a")
            shells.set_timeout(client, 0.1)
            with pytest.raises(DeadlineExceededError) as caught:
                await other.watch("{p}a")
            assert not caught.value.maybe_executed
            shells.set_timeout(client, shells.TIMEOUT_S)

    shells.run(shell, scenario, address, pool_size_max=1)


def test_watch_follows_ask_only_for_the_watched_keys(shell: str, valkey_cluster: ValkeyCluster) -> None:
    async def add_one(pipe: Any) -> None:
        value = int(await pipe.get("{ask}new") or 0)
        pipe.multi()
        await pipe.set("{ask}new", value + 1)

    async def scenario(client: Any) -> None:
        await client.delete("{ask}new")
        await client.set("{ask}old", 5)
        valkey_cluster.begin_migration(slot, source, target)
        for _ in range(2):
            assert await client.transaction(add_one, "{ask}new") == [True]
        async with client.pipeline(transaction=True) as pipe:
            await pipe.watch("{ask}new")
            with pytest.raises(AskError):
                await pipe.get("{ask}old")
            pipe.multi()
            await pipe.incr("{ask}old")
            with pytest.raises(AskError):
                await pipe.execute()
            await pipe.watch("{ask}new")
            assert await client.incr("{ask}new") == 3
            with pytest.raises(WatchError):
                await pipe.execute()
        assert await client.get("{ask}old") == b"5"

    slot = key_slot(b"ask")
    source = valkey_cluster.owner(slot)
    target = valkey_cluster.other_primary(source)
    try:
        shells.run(shell, scenario, valkey_cluster.address)
    finally:
        valkey_cluster.migrate_keys(slot, source, target)
        valkey_cluster.finish_migration(slot, source, target)
        valkey_cluster.begin_migration(slot, target, source)
        valkey_cluster.migrate_keys(slot, target, source)
        valkey_cluster.finish_migration(slot, target, source)


def test_transaction_does_not_run_unwatched_after_its_connection_failed(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline(transaction=True) as pipe:
            await pipe.watch("k")
            with pytest.raises(ConnectionFailedError):
                await pipe.get("k")
            pipe.multi()
            await pipe.set("k", 1)
            with pytest.raises(WatchError):
                await pipe.execute()

    with ScriptedServer(reply_sequence(OK, None)) as server:
        shells.run(shell, scenario, server.address)
    assert [command[0] for command in server.received] == [b"WATCH", b"GET"]


def test_multi_does_not_discard_queued_commands(valkey_cluster: ValkeyCluster) -> None:
    with Cluster(*valkey_cluster.address) as client, client.pipeline(transaction=True) as pipe:
        pipe.set("queued", 1)
        with pytest.raises(UsageError, match="before the first command"):
            pipe.multi()
        assert pipe.execute() == [True]
