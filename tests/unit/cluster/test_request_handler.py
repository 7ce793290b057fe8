"""Requests to the bus from nodes and the command line, and their replies."""

import errno
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.bus_clients import connect, join, next_of, next_view, running_bus
from unit.cluster.plans import CLUSTER_ID, node_id, plan, shard_ids

from pycluster.bus import connections
from pycluster.bus.requests import request_handler
from pycluster.bus.requests.request_handler import Request
from pycluster.bus.runner.runner import HostRunner
from pycluster.bus.spec import BusSpec
from pycluster.cluster.consensus.persistent_state import initial_cluster_map, initial_state
from pycluster.cluster.controller.migration import CANCELLED_ERROR
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.map.slot_changes import AssignSlots, UnassignSlots
from pycluster.cluster.messages.incarnations import ExportDirective, ReplicationState, ReplicationStateUpdate
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    ChangeSlots,
    ForgetNode,
    RequestDone,
    TransferProgress,
    TransferSlots,
)
from pycluster.cluster.slots import SlotRange
from pycluster.runtime.frames import FrameStream
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import StateFile

pytestmark = pytest.mark.usefixtures("fake_node_process")

CLUSTER_MAP = initial_cluster_map(CLUSTER_ID, plan(3, 0), "a" * 40, new_id=shard_ids())
FIRST, SECOND, _ = (shard.shard_id for shard in CLUSTER_MAP.shards)
MOVED = (SlotRange(0, 9),)
TRANSFER = TransferSlots(request_id=7, transfers=(Transfer(source=FIRST, target=SECOND, slots=MOVED),))


@pytest.fixture
async def spec(tmp_path: Path, no_fsync: None) -> AsyncIterator[BusSpec]:
    """A running bus with three primaries."""
    StateFile(tmp_path / STATE_FILE_NAME).save(initial_state(CLUSTER_MAP, "a" * 40))
    spec = BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path, node_timeout_ms=60_000)
    async with running_bus(spec):
        yield spec


async def send_request(frames: FrameStream, request: Request) -> str:
    """Send a request; return its error, or an empty string on success."""
    await frames.send(encode(request))
    done = await next_of(frames, RequestDone)
    assert done.request_id == request.request_id
    return done.problem


async def connect_primaries(spec: BusSpec) -> list[FrameStream]:
    """Connect all nodes and wait until each is the primary of its shard."""
    nodes = [(await join(spec, index))[0] for index in range(3)]
    for frames in nodes:
        await frames.send(encode(ReplicationStateUpdate(data=ReplicationState())))
    while any(node.run_id is None for node in (await next_view(nodes[0])).nodes):
        pass
    return nodes


async def test_slots_are_reassigned_in_one_cluster_map_version(spec: BusSpec) -> None:
    node, _ = await join(spec, 0)
    change = ChangeSlots(
        request_id=1,
        unassign=(UnassignSlots(slots=MOVED),),
        assign=(AssignSlots(shard_id=SECOND, slots=MOVED),),
    )
    assert await send_request(await connect(spec), change) == ""
    view = await next_view(node)
    while view.slots_assigned_count < 16_384 or view.nodes[1].slot_count == 5462:
        view = await next_view(node)
    assert [str(each.slots[0]) for each in view.nodes[:2]] == ["10-5460", "0-9"]


async def test_partly_invalid_slot_change_has_no_effect(spec: BusSpec) -> None:
    node, before = await join(spec, 0)
    partly_invalid = ChangeSlots(
        request_id=2,
        unassign=(UnassignSlots(slots=MOVED),),
        assign=(AssignSlots(shard_id=SECOND, slots=(SlotRange(9, 10),)),),
    )
    assert await send_request(node, partly_invalid) == "Slot 10 is already busy"
    assert (await join(spec, 1))[1].nodes[0].slots == before.nodes[0].slots


async def test_commit_timeout_error_names_the_full_disk(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    def save(_file: StateFile, _state: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    node, _ = await join(spec, 0)
    monkeypatch.setattr(StateFile, "save", save)
    monkeypatch.setattr(request_handler, "COMMIT_TIMEOUT_S", 1.0)
    problem = await send_request(node, ChangeSlots(request_id=3, unassign=(UnassignSlots(slots=MOVED),)))
    path = spec.directory / STATE_FILE_NAME
    assert problem == f"the cluster could not decide: cannot write {path}: No space left on device"


async def test_migration_request_reports_progress_and_can_be_cancelled(spec: BusSpec) -> None:
    source, *_others = await connect_primaries(spec)
    requester = await connect(spec)
    await requester.send(encode(TRANSFER))
    directive = await next_of(source, ExportDirective)
    assert (directive.slots, directive.target) == (MOVED, node_id(1))
    assert not (await next_of(requester, TransferProgress)).states[0].has_moved
    await requester.send(encode(CancelTransfer(request_id=TRANSFER.request_id)))
    assert (await next_of(requester, RequestDone)).problem == CANCELLED_ERROR
    while any(node.imports for node in (await next_view(source)).nodes):
        pass


async def test_migration_that_is_cancelled_during_an_election_does_not_start(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_elected = trio.Event()

    async def wait_until_coordinator(_runner: HostRunner) -> bool:
        await is_elected.wait()
        return True

    _nodes = await connect_primaries(spec)
    monkeypatch.setattr(HostRunner, "wait_until_coordinator", wait_until_coordinator)
    requester = await connect(spec)
    await requester.send(encode(TRANSFER))
    await requester.send(encode(CancelTransfer(request_id=TRANSFER.request_id)))
    # This request needs no coordinator, so its reply shows that the bus has read the cancellation.
    assert "Unknown node" in await send_request(requester, ForgetNode(request_id=8, node_id="f" * 40))
    is_elected.set()
    assert (await next_of(requester, RequestDone)).problem == CANCELLED_ERROR


async def test_migration_is_cancelled_when_the_requester_disconnects(spec: BusSpec) -> None:
    source, *_others = await connect_primaries(spec)
    async with await connect(spec) as requester:
        await requester.send(encode(TRANSFER))
        await next_of(source, ExportDirective)
    view = await next_view(source)
    while any(node.imports for node in view.nodes):
        view = await next_view(source)
    assert view.nodes[0].slots == (SlotRange(0, 5460),)


async def test_duplicate_request_id_closes_the_connection(spec: BusSpec) -> None:
    _nodes = await connect_primaries(spec)
    requester = await connect(spec)
    with trio.fail_after(WAIT_TIMEOUT_S):
        for _ in range(2):
            await requester.send(encode(TRANSFER))
        while await requester.receive() is not None:
            pass


async def test_change_that_this_host_has_not_saved_is_not_confirmed(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host that is not the sole voter learns of a commit before it has saved the map."""
    monkeypatch.setattr(HostRunner, "_saved_version", property(lambda _: 0, lambda *_: None), raising=False)
    monkeypatch.setattr(connections, "COMMIT_TIMEOUT_S", 0.05)
    change = ChangeSlots(request_id=4, unassign=(UnassignSlots(slots=MOVED),))
    assert await send_request(await connect(spec), change) == (
        "the change is committed, but this host has not applied it yet: "
        f"writing {spec.directory / STATE_FILE_NAME} is slow"
    )
