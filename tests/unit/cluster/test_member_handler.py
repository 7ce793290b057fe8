"""The supervisor adds nodes to a running bus and removes them."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from unit.cluster.bus_clients import join, next_of, next_view, receive, running_bus
from unit.cluster.plans import CLUSTER_ID, node_id, plan

from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.local import TopologyUpdate, encode
from pycluster.cluster.messages.membership import AddNodesRequest, MembershipReply, RemoveNodesRequest
from pycluster.cluster.plan import PlannedNode
from pycluster.cluster.view import Role
from pycluster.runtime.frames import FrameStream
from pycluster.shared_state.initial_state import create_state

pytestmark = pytest.mark.usefixtures("fake_node_process")

NEW_NODES = (
    PlannedNode(node_id=node_id(6), name="node-6", host="127.0.0.1", port=7006),
    PlannedNode(node_id=node_id(7), name="node-7", host="127.0.0.1", port=7007, replica_of=node_id(6)),
)


@pytest.fixture
async def spec(tmp_path: Path) -> AsyncIterator[BusSpec]:
    """A running bus with six nodes."""
    create_state(tmp_path, CLUSTER_ID, plan())
    spec = BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path, node_timeout_ms=60_000)
    async with running_bus(spec):
        yield spec


async def send_request(spec: BusSpec, message: object) -> str:
    """Send a membership request as the supervisor; return its error, or an empty string on success."""
    async with FrameStream(await trio.open_unix_socket(spec.directory / "bus.sock")) as frames:
        await frames.send(encode(message))
        reply = await receive(frames)
    assert isinstance(reply, MembershipReply)
    return reply.problem


async def test_added_and_removed_nodes_appear_in_view_updates(spec: BusSpec) -> None:
    old, before = await join(spec, 0)
    assert await send_request(spec, AddNodesRequest(nodes=NEW_NODES)) == ""
    view = await next_view(old)
    while len(view.nodes) < 8:
        view = await next_view(old)
    assert view.nodes[:6] == before.nodes
    primary, replica = view.nodes[6:]
    assert (primary.role, primary.slots, replica.role) == (Role.PRIMARY, (), Role.REPLICA)
    assert view.primary_of(replica) == primary
    new, _ = await join(spec, 6)
    assert await send_request(spec, RemoveNodesRequest(nodes=(node_id(6), node_id(7)))) == ""
    while not (update := await next_of(new, TopologyUpdate)).removed:
        pass
    assert set(update.removed) == {node_id(6), node_id(7)}
    assert await receive(new) is None


async def test_adding_and_removing_nodes_is_idempotent(spec: BusSpec) -> None:
    for _ in range(2):
        assert await send_request(spec, AddNodesRequest(nodes=NEW_NODES)) == ""
    for _ in range(2):
        assert await send_request(spec, RemoveNodesRequest(nodes=(node_id(6), node_id(7)))) == ""


async def test_primary_with_slots_or_remaining_replicas_cannot_be_removed(spec: BusSpec) -> None:
    assert (
        await send_request(spec, RemoveNodesRequest(nodes=(node_id(0),)))
        == "node-3 would be left without a primary"
    )
    assert (await send_request(spec, RemoveNodesRequest(nodes=(node_id(0), node_id(3))))).endswith(
        "still holds 0-5460"
    )
    assert await send_request(spec, AddNodesRequest(nodes=NEW_NODES[:1])) == ""
    _, view = await join(spec, 0)
    assert len(view.nodes) == 7
