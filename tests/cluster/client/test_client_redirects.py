"""Slot migrations, failovers and restarts, against real Valkey servers."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import anyio
import anyio.lowlevel
import pytest
from client_servers import shells
from client_servers.valkey import Server, StandaloneValkey, ValkeyCluster, send_command
from support.accelerator import both_implementations
from support.waiting import wait_until

from pycluster.client import Cluster, key_slot
from pycluster.client.errors import ConnectionLostError


@contextmanager
def migrating(cluster: ValkeyCluster, slot: int) -> Iterator[tuple[Server, Server]]:
    """Start migrating a slot and yield its source and target. On exit, move the slot back."""
    source = cluster.owner(slot)
    target = cluster.other_primary(source)
    cluster.begin_migration(slot, source, target)
    try:
        yield source, target
    finally:
        if cluster.owner(slot) is source:
            cluster.migrate_keys(slot, source, target)
            cluster.finish_migration(slot, source, target)
        cluster.begin_migration(slot, target, source)
        cluster.migrate_keys(slot, target, source)
        cluster.finish_migration(slot, target, source)


def test_migrating_slot_is_served_by_both_source_and_target(
    shell: str, valkey_cluster: ValkeyCluster
) -> None:
    async def scenario(client: Any) -> None:
        tag = f"{{ask:{shell}}}"
        slot = key_slot(tag.encode())
        await client.set(f"{tag}old", "at the source")
        with migrating(valkey_cluster, slot) as (source, target):
            await client.set(f"{tag}new", "at the target")
            assert send_command(target.address, "CLUSTER", "COUNTKEYSINSLOT", slot) == 1
            assert send_command(source.address, "CLUSTER", "COUNTKEYSINSLOT", slot) == 1
            assert await client.get(f"{tag}old") == b"at the source"
            assert await client.get(f"{tag}new") == b"at the target"
            async with client.pipeline() as pipe:
                pipe.get(f"{tag}old")
                pipe.get(f"{tag}new")
                pipe.set(f"{tag}newer", 1)
                pipe.get("elsewhere")
                assert (await pipe.execute())[:3] == [b"at the source", b"at the target", True]
            valkey_cluster.migrate_keys(slot, source, target)
            assert await client.get(f"{tag}old") == b"at the source"
            valkey_cluster.finish_migration(slot, source, target)
            assert await client.get(f"{tag}old") == b"at the source"
            async with client.pipeline() as pipe:
                pipe.incr(f"{tag}newer")
                pipe.incr(f"{tag}newer")
                assert await pipe.execute() == [2, 3]
        assert await client.delete(f"{tag}old", f"{tag}new", f"{tag}newer") == 3

    shells.run(shell, scenario, valkey_cluster.address)


@both_implementations
def test_multi_key_command_is_retried_on_tryagain_during_migration(
    shell: str, valkey_cluster: ValkeyCluster
) -> None:
    async def scenario(client: Any) -> None:
        tag = f"{{tryagain:{shell}}}"
        slot = key_slot(tag.encode())
        await client.set(f"{tag}a", 1)
        with migrating(valkey_cluster, slot) as (source, target):
            await client.set(f"{tag}b", 2)

            def finish() -> None:
                valkey_cluster.migrate_keys(slot, source, target)
                valkey_cluster.finish_migration(slot, source, target)

            # The server replies TRYAGAIN until the timer thread has migrated the remaining key.
            timer = threading.Timer(0.1, finish)
            timer.start()
            assert await client.execute("MGET", f"{tag}a", f"{tag}b") == [b"1", b"2"]
            timer.join()
        await client.delete(f"{tag}a", f"{tag}b")

    shells.run(shell, scenario, valkey_cluster.address, retries_max=1_000)


def test_client_follows_a_failover_to_the_promoted_replica(shell: str, valkey_cluster: ValkeyCluster) -> None:
    async def scenario(client: Any) -> None:
        await client.connect()
        (replica,) = client.replicas
        # Only the first third of the slots has a replica.
        key = next(f"failover:{number}" for number in range(100) if key_slot(b"failover:%d" % number) < 5_000)
        slot = key_slot(key.encode())
        await client.set(key, "before")
        wait_until(
            lambda: send_command(replica, "CLUSTER", "FAILOVER") == b"OK",
            "the replica to accept CLUSTER FAILOVER",
        )
        wait_until(lambda: valkey_cluster.owner(slot).address == replica, "the failover")
        assert await client.get(key) == b"before"
        assert await client.incr(f"{{{key}}}n") >= 1
        assert replica in client.primaries

    shells.run(shell, scenario, valkey_cluster.address)
    valkey_cluster.wait_until_converged()


def test_read_reconnects_transparently_after_a_server_restart(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("n") == 1
        standalone.restart()
        assert await client.get("n") is None
        assert await client.incr("n") == 1

    with StandaloneValkey() as standalone:
        shells.run(shell, scenario, standalone.address)


def test_client_retries_through_a_brief_server_outage(shell: str) -> None:
    async def scenario(client: Any) -> None:
        await client.set("k", "v")
        standalone.server.stop()
        timer = threading.Timer(0.3, standalone.restart)
        timer.start()
        assert await client.set("k", "w") is True
        timer.join()

    with StandaloneValkey() as standalone:
        shells.run(shell, scenario, standalone.address, retries_max=1_000)


def test_threads_sharing_a_client_lose_no_writes_during_slot_migration(valkey_cluster: ValkeyCluster) -> None:
    tag = "{threads}"
    slot, counts = key_slot(b"threads"), [0] * 8
    with Cluster(*valkey_cluster.address, pool_size_max=3, timeout_s=20) as client:
        client.delete(f"{tag}n")
        stop = threading.Event()

        def work(number: int) -> None:
            while not stop.is_set():
                client.incr(f"{tag}n")
                counts[number] += 1

        threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
        for thread in threads:
            thread.start()
        try:
            with migrating(valkey_cluster, slot):
                pass
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        assert client.getdel(f"{tag}n") == str(sum(counts)).encode()
    assert min(counts) > 0


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_tasks_sharing_a_client_lose_no_writes_during_slot_migration(
    valkey_cluster: ValkeyCluster, backend: str
) -> None:
    from pycluster.client import AsyncCluster

    async def main() -> None:
        key, done = "{tasks}n", 0

        async def work() -> None:
            nonlocal done
            for _ in range(60):
                await client.incr(key)
                done += 1

        async with AsyncCluster(*valkey_cluster.address, pool_size_max=3, timeout_s=20) as client:
            await client.delete(key)
            async with anyio.create_task_group() as group:
                for _ in range(8):
                    group.start_soon(work)
                with migrating(valkey_cluster, key_slot(b"tasks")):
                    await anyio.lowlevel.checkpoint()
            assert await client.getdel(key) == str(done).encode() == b"480"

    anyio.run(main, backend=backend)


def test_in_flight_write_raises_connection_lost_if_the_server_dies() -> None:
    with StandaloneValkey() as standalone, Cluster(*standalone.address) as client:
        client.set("k", 1)
        failed: list[Exception] = []

        def block() -> None:
            try:
                client.execute("BLPOP", "list", 0, timeout_s=10)
            except Exception as exc:
                failed.append(exc)

        thread = threading.Thread(target=block)
        thread.start()
        wait_until(
            lambda: b"blocked_clients:1" in send_command(standalone.address, "INFO", "clients"),
            "BLPOP to block",
        )
        standalone.restart()
        thread.join()
        assert [type(exc) for exc in failed] == [ConnectionLostError]
