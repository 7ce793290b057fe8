"""Blocking commands never wait for a connection, which would use up the time for which they block."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from client_servers.scripted import OK, ScriptedServer, slots_reply
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import DeadlineExceededError
from pycluster.runtime import clock

CONSUMERS = 5
CONSUME = {
    "blpop": lambda client: client.blpop("jobs", 60),
    "blmove": lambda client: client.blmove("jobs", "jobs", 60),
    "xreadgroup": lambda client: client.xreadgroup("group", "consumer", {"jobs": ">"}, block=60_000),
    "pipeline": lambda client: client.pipeline().set("k", 1).blpop("jobs", 60).execute(),
}


@pytest.fixture
def server():
    """A node that answers blocking commands only once those of all consumers have arrived."""

    def reply(command):
        if command[0] not in (b"BLPOP", b"BLMOVE", b"XREADGROUP"):
            return OK
        barrier.wait()
        return b"_\r\n"

    barrier = threading.Barrier(CONSUMERS, timeout=20)
    with ScriptedServer(reply) as server:
        server.slots = slots_reply(server.address)
        yield server


def expect_idle_connections_to_be_limited(server):
    wait_until(lambda: sum(sock.fileno() >= 0 for sock in server._open) == 2, "one connection in each pool")


@pytest.mark.parametrize("name", CONSUME)
def test_more_threads_block_than_the_pool_has_connections(server, name):
    with Cluster(*server.address, pool_size_max=1) as client, ThreadPoolExecutor(CONSUMERS) as threads:
        list(threads.map(CONSUME[name], [client] * CONSUMERS))
        expect_idle_connections_to_be_limited(server)


@pytest.mark.parametrize("name", CONSUME)
def test_more_tasks_block_than_the_pool_has_connections(server, name):
    async def main():
        async with AsyncCluster(*server.address, pool_size_max=1) as client:
            await asyncio.gather(*[CONSUME[name](client) for _ in range(CONSUMERS)])
            expect_idle_connections_to_be_limited(server)

    asyncio.run(main())


def test_blocking_command_is_not_sent_after_an_earlier_stage_has_used_up_its_time(server, monkeypatch):
    def flush_slowly(_command):
        offset_ms[0] += 100_000
        return OK

    def consume(client):
        return client.pipeline().flushall().blpop("jobs", 600).execute(raise_on_error=False)

    async def main():
        async with AsyncCluster(*server.address, timeout_s=60) as client:
            return await consume(client)

    offset_ms, monotonic_ms = [0], clock.monotonic_ms
    monkeypatch.setattr(clock, "monotonic_ms", lambda: monotonic_ms() + offset_ms[0])
    server.script = flush_slowly
    with Cluster(*server.address, timeout_s=60) as client:
        blocking_results = consume(client)
    offset_ms[0] = 0
    for _, error in (blocking_results, asyncio.run(main())):
        assert isinstance(error, DeadlineExceededError)
        assert not error.maybe_executed
    assert all(command[0] != b"BLPOP" for command in server.received)
