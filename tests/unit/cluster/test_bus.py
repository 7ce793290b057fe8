"""The bus over real sockets: which messages each node receives, and when."""

import os
import signal
import subprocess
from collections.abc import Iterator

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.bus_clients import (
    NODE_PIDS,
    STATS,
    VIEWS,
    connect,
    join,
    next_of,
    next_view,
    receive,
    running_bus,
    status,
)
from unit.cluster.plans import ALL_RUN_IDS, CLUSTER_ID, hello, incarnation_of, node_id, plan, run_id

from pycluster.bus.runner import redirect_priority
from pycluster.bus.spec import BusSpec
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    ExportReport,
    NodeDirective,
    ReplicationState,
    ReplicationStateUpdate,
    SwitchoverReply,
    SwitchoverRequest,
)
from pycluster.cluster.messages.local import NodeExited, encode
from pycluster.cluster.messages.requests import RequestDone, TransferSlots
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, Health, LinkState, Role
from pycluster.runtime.frames import FrameStream
from pycluster.shared_state.initial_state import STATE_FILE_NAME, create_state
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, read_page
from pycluster.shared_state.state_file import load

pytestmark = pytest.mark.usefixtures("fake_node_process")


async def test_welcome_message_shows_the_node_as_online(spec: BusSpec) -> None:
    async with running_bus(spec):
        _, view = await join(spec, 0)
        assert view.node(node_id(0)).health is Health.ONLINE
        assert view.slots_assigned_count == 16_384


async def test_view_changes_are_broadcast_to_connected_nodes(spec: BusSpec) -> None:
    async with running_bus(spec):
        first, view = await join(spec, 0)
        await join(spec, 1)
        later = await next_view(first)
        assert later.version > view.version
        assert later.node(node_id(1)).health is Health.ONLINE


async def test_exit_reported_by_the_supervisor_is_broadcast_immediately(spec: BusSpec) -> None:
    async with running_bus(spec):
        node, _ = await join(spec, 0)
        supervisor = await connect(spec)
        await supervisor.send(encode(NodeExited(node_id=node_id(1), run_id=run_id(1), exit_status=-9)))
        assert (await next_view(node)).node(node_id(1)).health is Health.FAIL


async def test_lost_connection_marks_the_link_disconnected(spec: BusSpec) -> None:
    async with running_bus(spec):
        node, _ = await join(spec, 0)
        other, _ = await join(spec, 1)
        assert (await next_view(node)).node(node_id(1)).link is LinkState.CONNECTED
        await other.aclose()
        record = (await next_view(node)).node(node_id(1))
        assert (record.link, record.health) == (LinkState.DISCONNECTED, Health.ONLINE)


async def test_silent_node_becomes_pfail_after_the_node_timeout(spec: BusSpec) -> None:
    async with running_bus(attrs.evolve(spec, node_timeout_ms=50)):
        node, view = await join(spec, 0)
        while view.node(node_id(1)).health is not Health.PFAIL:
            view = await next_view(node)
        assert view.node(node_id(0)).health is Health.ONLINE


async def test_nodes_require_a_lease_when_other_hosts_are_voters(spec: BusSpec) -> None:
    state_file, state = load(spec.directory / STATE_FILE_NAME)
    assert isinstance(state, PersistentState)
    cluster_map, other = state.committed_map, HostRecord(host_id="b" * 40)
    voters = (state.host_id, other.host_id)
    shared = attrs.evolve(
        cluster_map, hosts=(*cluster_map.hosts, other), voters=voters, previous_voters=voters
    )
    state_file.save(attrs.evolve(state, acceptor_state=attrs.evolve(state.acceptor_state, accepted=shared)))
    # The bus has no port for other hosts, as if an old cluster.json had been restored.
    async with running_bus(spec):
        assert read_page(spec.directory)[0] is not None
        linked, _ = await join(spec, 0)
        # A node reconnects to map the page that replaces a deleted one.
        page = (spec.directory / PAGE_FILE_NAME).resolve()
        page.unlink()
        await join(spec, 1)
        assert page.exists()
        while await receive(linked) is not None:
            pass
        # Without the lease page, a node would assume a single-host cluster that needs no lease.
        (spec.directory / PAGE_FILE_NAME).unlink()
        node = await connect(spec)
        await node.send(encode(hello(1, 1, NODE_PIDS[0])))
        assert await receive(node) is None
    page.unlink()


@pytest.fixture
def other_process() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["sleep", "600"]) as process:
        yield process
        process.kill()


async def test_stopped_primary_is_killed_and_its_replica_is_promoted(
    spec: BusSpec, other_process: subprocess.Popen[bytes]
) -> None:
    async with running_bus(attrs.evolve(spec, node_timeout_ms=50)):
        primary = await connect(spec)
        await primary.send(encode(hello(0, 1, other_process.pid)))
        await primary.send(
            encode(ReplicationStateUpdate(data=ReplicationState(up_to_date_replicas=ALL_RUN_IDS)))
        )
        replica, _ = await join(spec, 3)
        await replica.send(encode(ReplicationStateUpdate(data=ReplicationState(upstream_run_id=run_id(0)))))
        while not (view := await next_view(replica)).node(node_id(3)).is_in_sync:
            pass
        other_process.send_signal(signal.SIGSTOP)
        directive = await next_of(replica, NodeDirective)
        assert (directive.incarnation, directive.fence_version) == (
            incarnation_of(3),
            view.node(node_id(3)).entry_version,
        )
        assert other_process.wait() == -signal.SIGKILL
        await replica.send(
            encode(ReplicationStateUpdate(data=ReplicationState(fence_version=directive.fence_version)))
        )
        while (record := (await next_view(replica)).node(node_id(3))).role is not Role.PRIMARY:
            pass
        assert record.run_id == run_id(3)


async def test_only_one_of_two_concurrent_switchover_requests_succeeds(spec: BusSpec) -> None:
    create_state(spec.directory, CLUSTER_ID, plan(3, 2))
    async with running_bus(spec):
        primary, _ = await join(spec, 0)
        await primary.send(
            encode(ReplicationStateUpdate(data=ReplicationState(up_to_date_replicas=ALL_RUN_IDS)))
        )
        replicas = [(await join(spec, index))[0] for index in (1, 2)]
        for replica in replicas:
            await replica.send(
                encode(ReplicationStateUpdate(data=ReplicationState(upstream_run_id=run_id(0))))
            )
        while not all(node.record.is_in_sync for node in (await status(spec)).nodes[1:]):
            pass
        for replica in replicas:
            await replica.send(encode(SwitchoverRequest(request_id=7, promote_self=True)))
        version = (await next_of(primary, NodeDirective)).pause_version
        await primary.send(
            encode(
                ReplicationStateUpdate(
                    data=ReplicationState(up_to_date_replicas=ALL_RUN_IDS, pause_version=version, offset=5)
                )
            )
        )
        await next_of(replicas[0], NodeDirective)
        await replicas[0].send(
            encode(ReplicationStateUpdate(data=ReplicationState(fence_version=version, offset=5)))
        )
        replies = [await next_of(replica, SwitchoverReply) for replica in replicas]
        assert [reply.problem for reply in replies] == ["", "another replica was promoted"]
        # Each reply follows the view that names the new primary.
        assert {VIEWS[replica].view.node(node_id(1)).role for replica in replicas} == {Role.PRIMARY}


async def test_new_incarnation_replaces_the_old_connection(spec: BusSpec) -> None:
    async with running_bus(spec):
        older, _ = await join(spec, 0)
        newer, _ = await join(spec, 0, run=2)
        while await receive(older) is not None:
            pass
        await newer.send(encode(STATS))
        assert (await status(spec)).nodes[0].record.link is LinkState.CONNECTED


async def test_bus_status_includes_the_stats_reported_by_nodes(spec: BusSpec) -> None:
    async with running_bus(spec):
        frames, _ = await join(spec, 2)
        await frames.send(encode(STATS))
        while (report := (await status(spec)).nodes[2]).status is None:
            pass
        assert (report.status, report.pid) == (STATS, NODE_PIDS[0])
        assert (await status(spec)).pid == os.getpid()


async def test_slot_move_reaches_source_and_target_before_other_nodes(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(redirect_priority, "BROADCAST_DELAY_MAX_S", 60)
    moved = (SlotRange(0, 99),)
    async with running_bus(spec), trio.open_nursery() as tasks:
        source, target, other = [(await join(spec, index))[0] for index in range(3)]

        async def report_export(frames: FrameStream, **export: object) -> None:
            report = ExportReport(**export) if export else None  # type: ignore[arg-type]
            await frames.send(encode(ReplicationStateUpdate(data=ReplicationState(export=report))))

        def owner_of_moved(frames: FrameStream) -> str:
            """Return the owner of the moved slots in this connection's view."""
            owner = VIEWS[frames].view.owner_of(0)
            return "" if owner is None else owner.node_id

        for frames in (source, target, other):
            await report_export(frames)
        view = VIEWS[other].view
        while not all(view.node(node_id(index)).run_id for index in (0, 1)):
            view = await next_view(other)
        requester = await connect(spec)
        shards = [view.node(node_id(index)).shard_id for index in (0, 1)]
        transfer = Transfer(source=shards[0], target=shards[1], slots=moved)
        await requester.send(encode(TransferSlots(request_id=1, transfers=(transfer,))))
        number = (await next_of(source, ExportDirective)).import_id
        # This message type is never sent, so the task keeps applying view updates until the test ends.
        tasks.start_soon(next_of, other, ClusterView)
        await report_export(source, import_id=number)
        pause = (await next_of(source, ExportDirective)).pause_version
        await report_export(source, import_id=number, pause_version=pause, is_caught_up=True)
        for frames in (source, target):
            while owner_of_moved(frames) != node_id(1):
                await next_view(frames)
        await trio.testing.wait_all_tasks_blocked()
        assert VIEWS[other].view.node(node_id(1)).imports
        await report_export(source)
        assert not (await next_of(requester, RequestDone)).problem
        await trio.testing.wait_all_tasks_blocked()
        assert owner_of_moved(other) == node_id(1)
        tasks.cancel_scope.cancel()
