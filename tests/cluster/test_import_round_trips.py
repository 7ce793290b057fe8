"""The number of round trips for which `pycluster import` pauses its source."""

import socket
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import redis
import trio
from support.command_line import CommandLine
from trio.testing import wait_all_tasks_blocked

from pycluster.client import AsyncCluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.supervisor.testing.local_server import LocalServer
from pycluster.transfer.plain_port import PlainPortImportPlan, Server, import_into_plain_port
from pycluster.transfer.progress import PlainProgress
from pycluster.transfer.run import Import, ImportPlan

pytestmark = pytest.mark.extended

QUIET_S = 0.1
"""The time that the import's threads get to join a round."""
LIBRARY = "#!lua name=library\nredis.register_function('one', function() return 1 end)"
INDEXES = [("FT.CREATE", f"index{number}", "SCHEMA", "title", "TEXT") for number in range(5)]
SNAPSHOTS = {"save": "3600 1", "appendonly": "no"}


def has_runnable_thread() -> bool:
    """Return whether another thread awaits a core, and so may still send a request of this round."""
    for thread in {*threading.enumerate()} - {threading.current_thread()}:
        # The thread may not have started yet, or may just have exited.
        with suppress(FileNotFoundError, ProcessLookupError):
            if thread.native_id is None or ") R " in Path(f"/proc/{thread.native_id}/stat").read_text():
                return True
    return False


class LockStep(PlainProgress):
    """Relays connections. During the write pause, it forwards the requests in rounds, and counts those."""

    def __init__(self, tasks: trio.Nursery) -> None:
        super().__init__()
        self.rounds = 0
        self.addresses: dict[tuple[str, int], tuple[str, int]] = {}
        self._tasks = tasks
        self._is_paused = self._is_saving = False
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

    def report_from_thread(self, text: str) -> None:
        trio.from_thread.run_sync(self.report, text)

    def stop_counting(self) -> None:
        self._is_paused = False

    async def _release_rounds(self) -> None:
        while self._is_paused:
            await wait_all_tasks_blocked(QUIET_S)
            if has_runnable_thread():
                continue
            if self._next_round.statistics().tasks_waiting and not self._unanswered:
                # Repeated polls of a save measure the disk, not the network.
                self.rounds += not self._is_saving
                self._is_saving = False
                self._next_round.set()
                self._next_round = trio.Event()

    async def _relay(self, address: tuple[str, int], client: trio.SocketStream) -> None:
        async def forward_replies() -> None:
            with suppress(trio.BrokenResourceError):
                async for data in node:
                    self._unanswered.discard(node)
                    self._is_saving |= b"rdb_bgsave_in_progress:1" in data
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
    shards: int, consistency: str
) -> None:
    with (
        LocalCluster(nodes=2 * shards, replicas=1, settings={"consistency": consistency}) as origin,
        LocalCluster(nodes=4, replicas=1, settings=SNAPSHOTS) as cluster,
    ):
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
                await source.execute_all("FUNCTION", "LOAD", LIBRARY)
                for command in INDEXES:
                    await source.execute(*command)
                plan = ImportPlan(replace=True, cut_over=True, pause_ms=60_000)
                result = await Import(source, target, plan, relay, trio.Event()).run()
                relay.stop_counting()
                await source.execute_all("CLIENT", "UNPAUSE")
                assert len(await target.execute("FT._LIST")) == len(INDEXES)
                assert await target.execute("FCALL", "one", 1, "key") == 1
            tasks.cancel_scope.cancel()
    assert result.compared_values >= 100
    print(f"import: {relay.rounds} round trips")
    assert 0 < relay.rounds <= 15


async def test_import_into_a_redis_port_pauses_for_at_most_15_round_trips(command_line: CommandLine) -> None:
    port = find_free_port_range(5)
    layout = ("--nodes", "2", "--replicas", "1", "--port", str(port + 1), "--redis-port", str(port))
    command_line.succeed("up", "--detach", *layout, "--save", SNAPSHOTS["save"], "--appendonly", "no")
    config = command_line.config
    nodes = [each.port for each in config.nodes if each.plain_port]
    with LocalServer() as origin, redis.Redis.from_url(origin.url) as client:
        for command in (("SET", "key", "value"), ("FUNCTION", "LOAD", LIBRARY), *INDEXES):
            client.execute_command(*command)
        async with trio.open_nursery() as tasks:
            relay = LockStep(tasks)
            for each in (origin.address[1], *nodes):
                await relay.add(("127.0.0.1", each))
            server = partial(Server, host="127.0.0.1", address_remap=relay.addresses.__getitem__)
            source, target = server(port=origin.address[1]), server(port=nodes[0], secret=config.secret)
            plan = PlainPortImportPlan(port=port, replace=False, cut_over=True, pause_ms=60_000)
            report = relay.report_from_thread
            keys = await trio.to_thread.run_sync(import_into_plain_port, source, target, plan, report)
            tasks.cancel_scope.cancel()
        client.client_unpause()
    assert keys == {0: 1}
    print(f"import --redis-port: {relay.rounds} round trips")
    assert 0 < relay.rounds <= 15
