"""The number of round trips for which `pycluster import` pauses its source."""

import socket
from contextlib import suppress
from functools import partial

import pytest
import redis
import trio
from trio.testing import wait_all_tasks_blocked

from pycluster.client import AsyncCluster
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.progress import PlainProgress
from pycluster.transfer.run import Import, ImportPlan

QUIET_S = 0.1
"""The time that the import's threads get to join a round."""


class LockStep(PlainProgress):
    """Relays connections. During the write pause, it forwards the requests in rounds, and counts those."""

    def __init__(self, tasks: trio.Nursery) -> None:
        super().__init__()
        self.rounds = 0
        self.addresses: dict[tuple[str, int], tuple[str, int]] = {}
        self._tasks = tasks
        self._is_paused = False
        self._next_round = trio.Event()
        self._unanswered: set[trio.SocketStream] = set()

    async def add(self, address: tuple[str, int]) -> None:
        [listener] = await trio.open_tcp_listeners(0, host="127.0.0.1")
        self.addresses[address] = listener.socket.getsockname()
        self._tasks.start_soon(trio.serve_listeners, partial(self._relay, address), [listener])

    def report(self, text: str) -> None:
        if text.startswith("pausing writes"):
            self._is_paused = True
            self._tasks.start_soon(self._release_rounds)
        elif text.startswith("verified"):
            self._is_paused = False

    async def _release_rounds(self) -> None:
        while self._is_paused:
            await wait_all_tasks_blocked(QUIET_S)
            if self._next_round.statistics().tasks_waiting and not self._unanswered:
                self.rounds += 1
                self._next_round.set()
                self._next_round = trio.Event()

    async def _relay(self, address: tuple[str, int], client: trio.SocketStream) -> None:
        async def forward_replies() -> None:
            with suppress(trio.BrokenResourceError):
                async for data in node:
                    self._unanswered.discard(node)
                    await client.send_all(data)

        async with await trio.open_tcp_stream(*address) as node, trio.open_nursery() as tasks:
            tasks.start_soon(forward_replies)
            with suppress(trio.BrokenResourceError, ConnectionError):
                while await client.socket.recv(1, socket.MSG_PEEK):
                    if self._is_paused:
                        await self._next_round.wait()
                    data = await client.receive_some()
                    self._unanswered.add(node)
                    await node.send_all(data)
            self._unanswered.discard(node)
            tasks.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("shards", "consistency"), [(3, "eventual"), pytest.param(6, "acknowledged", marks=pytest.mark.extended)]
)
async def test_source_is_paused_for_at_most_15_round_trips_to_either_side(
    cluster: LocalCluster, shards: int, consistency: str
) -> None:
    with LocalCluster(nodes=2 * shards, replicas=1, settings={"consistency": consistency}) as origin:
        async with trio.open_nursery() as tasks:
            relay = LockStep(tasks)
            for side in (origin, cluster):
                with redis.Redis(*side.address) as node:
                    for name in node.execute_command("CLUSTER NODES"):
                        await relay.add(("127.0.0.1", int(name.rpartition(":")[2])))
            remap = relay.addresses.__getitem__
            async with (
                AsyncCluster(*origin.address, address_remap=remap) as source,
                AsyncCluster(*cluster.address, address_remap=remap) as target,
            ):
                for number in range(100):
                    await source.set(f"key:{number}", number)
                plan = ImportPlan(replace=True, pause_ms=60_000)
                result = await Import(source, target, plan, relay, trio.Event()).run()
                await target.execute_all("FLUSHALL")
            tasks.cancel_scope.cancel()
    assert result.compared_values >= 100
    assert 0 < relay.rounds <= 15
