"""Nodes of other shards are not woken while a shard recovers from the loss of its primary."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked
from unit.cluster.bus_clients import join, next_of, next_view, receive, running_bus, status
from unit.cluster.plans import ALL_RUN_IDS, node_id, planned_view, run_id

from pycluster.bus.runner import failover_priority
from pycluster.bus.runner.failover_priority import CLIENT_RETRY_S, DELAY_MAX_S, FailoverPriority
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.incarnations import NodeDirective, ReplicationState, ReplicationStateUpdate
from pycluster.cluster.messages.local import TopologyUpdate, encode
from pycluster.cluster.messages.published_view import changed_nodes
from pycluster.cluster.messages.pubsub import SubscriptionsBegin
from pycluster.cluster.view import Health, LinkState, Role
from pycluster.runtime.frames import FrameStream

PRIMARY, OTHER_PRIMARY, REPLICA = 0, 1, 3
LIVE: dict[str, Any] = {"health": Health.ONLINE, "link": LinkState.CONNECTED}


class Views:
    """Publishes the views of three shards with one replica each, in acknowledged mode."""

    def __init__(self) -> None:
        view = planned_view()
        self.view = attrs.evolve(view, nodes=tuple(attrs.evolve(node, **LIVE) for node in view.nodes))
        self.released_at: list[float] = []
        self.priority = FailoverPriority(1, lambda: self.released_at.append(trio.current_time()))

    def publish(self, changes: dict[int, dict[str, Any]]) -> None:
        before = self.view
        nodes = (attrs.evolve(node, **changes.get(index, {})) for index, node in enumerate(before.nodes))
        self.view = attrs.evolve(before, nodes=tuple(nodes))
        self.priority.handle_view(self.view, changed_nodes(before, self.view))

    def delayed(self) -> list[int]:
        return [
            index for index, node in enumerate(self.view.nodes) if self.priority.is_delayed(node.shard_id)
        ]


@pytest.fixture
async def views(nursery: trio.Nursery) -> Views:
    views = Views()
    nursery.start_soon(views.priority.run)
    return views


async def test_other_shards_wait_until_the_new_primary_can_acknowledge_writes(
    views: Views, autojump_clock: trio.abc.Clock
) -> None:
    slots = views.view.node(node_id(PRIMARY)).slots
    views.publish({PRIMARY: {"health": Health.FAIL}})
    views.publish(
        {PRIMARY: {"role": Role.REPLICA, "slots": ()}, REPLICA: {"role": Role.PRIMARY, "slots": slots}}
    )
    views.publish({PRIMARY: LIVE})
    await trio.sleep(2 * CLIENT_RETRY_S)
    assert views.delayed() == [1, 2, 4, 5]
    views.publish({PRIMARY: {"is_in_sync": True}})
    await views.priority.wait_turn(None)
    assert views.delayed() == []
    assert views.released_at == pytest.approx([3 * CLIENT_RETRY_S])


async def test_further_failures_do_not_extend_the_delay(views: Views, autojump_clock: trio.abc.Clock) -> None:
    views.publish({PRIMARY: {"link": LinkState.DISCONNECTED}})
    await trio.sleep(DELAY_MAX_S / 2)
    views.publish({OTHER_PRIMARY: {"health": Health.FAIL}})
    assert views.delayed() == [2, 5]
    await views.priority.wait_turn(None)
    assert views.delayed() == []
    assert views.released_at == pytest.approx([DELAY_MAX_S])


async def test_replica_failure_delays_no_updates(views: Views) -> None:
    views.publish({REPLICA: {"health": Health.FAIL}})
    assert views.delayed() == []


@pytest.fixture
def primary_process(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A dummy process whose standard input is a heartbeat page, from which the bus reads its final offset."""
    (page := tmp_path / "heartbeat").write_bytes(bytes(64))
    with page.open("rb") as file, subprocess.Popen(["sleep", "600"], stdin=file) as process:
        yield process
        process.kill()


@pytest.mark.usefixtures("fake_node_process")
async def test_bus_sends_nothing_to_other_shards_until_the_promotion(
    spec: BusSpec, primary_process: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failover_priority, "DELAY_MAX_S", 60)
    received: list[object] = []

    async def record(frames: FrameStream) -> None:
        while True:
            received.append(await receive(frames))

    async with running_bus(spec), trio.open_nursery() as tasks:
        primary, _ = await join(spec, PRIMARY, pid=primary_process.pid, heartbeat_page_fd=0)
        replica, _ = await join(spec, REPLICA)
        state = ReplicationState(
            replication_id="r" * 40, upstream_run_id=run_id(PRIMARY), up_to_date_replicas=ALL_RUN_IDS
        )
        await primary.send(encode(ReplicationStateUpdate(data=attrs.evolve(state, upstream_run_id=None))))
        await replica.send(encode(ReplicationStateUpdate(data=state)))
        while not (await next_view(replica)).node(node_id(REPLICA)).is_in_sync:
            pass
        other, _ = await join(spec, OTHER_PRIMARY)
        tasks.start_soon(record, other)

        primary_process.kill()
        fence = await next_of(replica, NodeDirective)
        await replica.send(encode(SubscriptionsBegin(link="replica.sock")))
        await status(spec)
        await wait_all_tasks_blocked()
        assert received == []

        fenced = attrs.evolve(state, fence_version=fence.fence_version)
        await replica.send(encode(ReplicationStateUpdate(data=fenced)))
        while not (updates := [each for each in received if isinstance(each, TopologyUpdate)]):
            await wait_all_tasks_blocked()
        roles = {node.node_id: node.role for node in updates[0].nodes}
        assert roles == {node_id(PRIMARY): Role.REPLICA, node_id(REPLICA): Role.PRIMARY}
        tasks.cancel_scope.cancel()
