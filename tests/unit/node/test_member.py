"""`Member`: how each view is applied to the engine, and the cluster state that the node reports."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import attrs
import pytest
from unit.cluster.plans import hello, node_id, planned_view, run_id
from unit.node.fake_engine import FakeEngine
from unit.node.specs import node_spec

from pycluster.cluster.messages.local import MessageError, TopologyUpdate, decode
from pycluster.cluster.messages.published_view import PublishedView
from pycluster.cluster.slots import to_bitmap
from pycluster.cluster.topology import EMPTY_TOPOLOGY, NO_PRIMARY_YET_ERROR, build_topology
from pycluster.cluster.view import ClusterView, Health, LinkState, Role
from pycluster.node.commands.cluster_replies import LinkCounters
from pycluster.node.member.member import FULL_COVERAGE_SETTING, SERVE_STALE_SETTING, Member
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.runtime.frames import HEADER_BYTES, decode_body
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage

COUNTERS = LinkCounters()
STANDING_BY = PrimaryAddress("", 0)


class FakeReplication:
    """Records each primary that it is told to replicate from; None means that it became primary."""

    def __init__(self) -> None:
        self.primaries: list[PrimaryAddress | None] = []

    def replicate_from(self, primary: PrimaryAddress) -> None:
        self.primaries.append(primary)

    def become_primary(self) -> None:
        self.primaries.append(None)

    def stand_by(self) -> None:
        self.primaries.append(STANDING_BY)


class FakeShardState:
    """A fake shard state that records the calls that it receives, in order."""

    def __init__(self, *, is_fenced: bool = False) -> None:
        self.is_fenced = is_fenced
        self.entries: list[tuple[int, str | None]] = []
        self.pauses_ended: list[int] = []
        self.roles: list[tuple[str, bool]] = []
        self.in_sync_sets: list[list[str]] = []

    def apply_shard_entry(
        self, entry_version: int, primary_run_id: str | None, in_sync_set: Sequence[str]
    ) -> None:
        self.entries.append((entry_version, primary_run_id))
        self.in_sync_sets.append(list(in_sync_set))

    def apply_record(self, record: object, *, is_primary: bool) -> None: ...

    def handle_role(self, shard_id: str, *, is_primary: bool) -> None:
        self.roles.append((shard_id, is_primary))

    def end_pause(self, entry_version: int) -> None:
        self.pauses_ended.append(entry_version)


def served_view() -> ClusterView:
    """Return the planned view with the first incarnation of each primary promoted."""
    view = planned_view()
    for index in range(3):
        view = view.with_node(attrs.evolve(view.nodes[index], run_id=run_id(index)))
    return view


def test_member_without_a_view_serves_nothing_and_lists_only_itself() -> None:
    engine = FakeEngine()
    state = Member(node_spec(), 1, engine, FakeReplication(), FakeShardState()).cluster_state(COUNTERS)
    assert engine.topologies == [EMPTY_TOPOLOGY]
    assert (state.has_view, state.serving) == (False, False)
    assert state.replies.nodes("") == f"{node_id(0)} 127.0.0.1:7000@0 myself,master - 0 0 0 connected\n"
    assert state.replies.slots("") == []


def test_member_serves_after_its_first_view() -> None:
    engine = FakeEngine()
    member = Member(node_spec(), 1, engine, FakeReplication(), FakeShardState())
    member.apply(served_view())
    assert engine.topologies[1:] == [build_topology(served_view(), node_id(0))]
    state = member.cluster_state(COUNTERS)
    assert (state.has_view, state.serving) == (True, True)
    assert state.replies.view == served_view()


def test_replica_redirects_reads_until_it_has_synced_with_its_current_shard(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    engine, view, link = FakeEngine(), served_view(), {"link": "loading"}
    monkeypatch.setattr(FakeEngine, "replication", lambda _self: link)
    member = Member(node_spec(3), 1, engine, FakeReplication(), FakeShardState())
    moved = view.with_node(attrs.evolve(view.nodes[3], shard_id=view.nodes[1].shard_id))
    for each in (view, moved):
        member.apply(each)
        member.handle_link_change()
        assert (engine.topologies[-1].mine, engine.topologies[-1].importing) == (None, None)
        for state in ("up", "down"):
            link["link"] = state
            member.handle_link_change()
            member.apply(each)
            assert engine.topologies[-1] == build_topology(each, node_id(3))


def test_view_without_routing_changes_does_not_update_the_engine() -> None:
    engine = FakeEngine()
    member = Member(node_spec(), 1, engine, FakeReplication(), FakeShardState())
    member.apply(served_view())
    view = served_view()
    member.apply(view.with_node(attrs.evolve(view.nodes[4], health=Health.FAIL)))
    assert len(engine.topologies) == 2
    assert ",fail " in member.cluster_state(COUNTERS).replies.nodes("")


def test_incremental_updates_have_the_same_effect_as_full_views() -> None:
    before, after = served_view(), served_view()
    engines, replications = [FakeEngine(), FakeEngine()], [FakeReplication(), FakeReplication()]
    members = [
        Member(node_spec(3), 1, engine, replication, FakeShardState())
        for engine, replication in zip(engines, replications, strict=True)
    ]
    for member in members:
        member.apply(before)
    # A primary fails, and then this node, its replica, is promoted.
    failed = attrs.evolve(before.nodes[0], health=Health.FAIL, link=LinkState.DISCONNECTED)
    demoted = attrs.evolve(failed, role=Role.REPLICA, slots=(), run_id=None, config_epoch=0)
    promoted = attrs.evolve(before.nodes[3], role=Role.PRIMARY, slots=failed.slots, run_id=run_id(3))
    for nodes in [(failed,), (demoted, promoted)]:
        changed = {node.node_id: node for node in nodes}
        before, after = (
            after,
            attrs.evolve(
                after,
                version=after.version + 1,
                nodes=tuple(changed.get(node.node_id, node) for node in after.nodes),
            ),
        )
        frame = PublishedView(after).update_frame_since(before)
        update = decode(decode_body(frame[HEADER_BYTES:]))
        assert isinstance(update, TopologyUpdate)
        assert update.nodes == nodes
        members[0].apply(after)
        members[1].update(update)
        assert members[1].cluster_state(COUNTERS).replies.view == after
    assert engines[1].topologies == engines[0].topologies
    assert replications[1].primaries == replications[0].primaries
    assert replications[1].primaries[-1] is None


@pytest.mark.parametrize(
    "change",
    [
        {"since_version": 5},
        {"version": 0},
        {"nodes": (attrs.evolve(served_view().nodes[0], node_id="f" * 40),)},
        {"nodes": (attrs.evolve(served_view().nodes[0], slots=served_view().nodes[1].slots),)},
    ],
)
def test_inconsistent_update_is_rejected_without_effect(change: dict[str, Any]) -> None:
    view = served_view()
    member = Member(node_spec(3), 1, FakeEngine(), FakeReplication(), FakeShardState())
    member.apply(view)
    update = TopologyUpdate(
        since_version=view.version, version=view.version + 1, current_epoch=view.current_epoch, nodes=()
    )
    with pytest.raises(MessageError):
        member.update(attrs.evolve(update, **change))
    assert member.cluster_state(COUNTERS).replies.view == view


@pytest.mark.parametrize(
    ("settings", "serving"),
    [({}, True), ({FULL_COVERAGE_SETTING: "no"}, True), ({FULL_COVERAGE_SETTING: "yes"}, False)],
)
def test_full_coverage_setting_decides_whether_the_node_serves(
    settings: dict[str, str], serving: bool
) -> None:
    engine = FakeEngine()
    member = Member(node_spec(settings=settings), 1, engine, FakeReplication(), FakeShardState())
    view = served_view()
    member.apply(view.with_node(attrs.evolve(view.nodes[1], health=Health.FAIL)))
    assert member.cluster_state(COUNTERS).serving is serving
    assert (engine.topologies[-1].down_reason is None) is serving


def test_removed_node_redirects_clients_to_the_remaining_nodes() -> None:
    full_view = served_view()
    remaining_view = attrs.evolve(full_view, version=full_view.version + 1, nodes=full_view.nodes[:3])
    for is_update in (False, True):
        engine, replication = FakeEngine(), FakeReplication()
        member = Member(node_spec(3), 1, engine, replication, FakeShardState())
        member.apply(full_view)
        if is_update:
            update = decode(
                decode_body(PublishedView(remaining_view).update_frame_since(full_view)[HEADER_BYTES:])
            )
            assert isinstance(update, TopologyUpdate)
            member.update(update)
        else:
            member.apply(remaining_view)
        # A replica's topology hides the keys without deleting them.
        assert engine.topologies[-1] == attrs.evolve(
            build_topology(remaining_view, node_id(3)), replica=True, importing=to_bitmap(())
        )
        assert (engine.topologies[-1].mine, engine.topologies[-1].down_reason) == (None, None)
        assert replication.primaries[-1] is None
        lines = member.cluster_state(COUNTERS).replies.nodes("").splitlines()
        assert [line.split()[2] for line in lines] == ["master", "master", "master", "myself,master"]


@pytest.mark.parametrize("plain_port", [0, 6379])
def test_node_serves_data_only_while_it_is_in_the_view(plain_port: int) -> None:
    view = served_view()
    absent = attrs.evolve(view, nodes=view.nodes[:3])
    own = attrs.evolve(view.nodes[3], shard_id="9" * 40, role=Role.PRIMARY, plain_port=plain_port)
    present = attrs.evolve(
        view, version=view.version + 1, nodes=(*absent.nodes, attrs.evolve(own, run_id=run_id(3)))
    )
    engine, replication = FakeEngine(), FakeReplication()
    member = Member(node_spec(3, plain_port=plain_port), 1, engine, replication, FakeShardState())
    member.apply(absent)
    if plain_port:
        assert (replication.primaries[-1], engine.settings[SERVE_STALE_SETTING]) == (STANDING_BY, "no")
    update = decode(decode_body(PublishedView(present).update_frame_since(absent)[HEADER_BYTES:]))
    assert isinstance(update, TopologyUpdate)
    member.update(update)
    assert (replication.primaries[-1], engine.settings[SERVE_STALE_SETTING]) == (None, "yes")
    assert engine.topologies[-1] == build_topology(present, node_id(3))


def test_lease_page_is_reopened_on_each_bus_connection(tmp_path: Path) -> None:
    engine = FakeEngine()
    member = Member(node_spec(0, tmp_path), 1, engine, FakeReplication(), FakeShardState())
    member.apply(served_view())
    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.write(7)
    member.apply(served_view())
    page.close()
    assert engine.leases == [None, (7).to_bytes(8, sys.byteorder)]


def test_replica_follows_address_changes_of_its_primary() -> None:
    replication = FakeReplication()
    member = Member(node_spec(3), 1, FakeEngine(), replication, FakeShardState())
    view = served_view()
    member.apply(view)
    for host in ("10.0.0.1", "0.0.0.0", "::"):
        view = view.with_node(attrs.evolve(view.nodes[0], host=host, port=8000))
        member.apply(view)
    assert replication.primaries == [
        PrimaryAddress("127.0.0.1", 7000),
        PrimaryAddress("10.0.0.1", 8000),
        PrimaryAddress("127.0.0.1", 8000),
        PrimaryAddress("::1", 8000),
    ]


def test_primary_opens_no_upstream_replication_link() -> None:
    replication = FakeReplication()
    Member(node_spec(0), 1, FakeEngine(), replication, FakeShardState()).apply(served_view())
    assert replication.primaries == [None]


def test_node_becomes_primary_only_when_the_view_names_its_run_id() -> None:
    engine, replication, shard_state = FakeEngine(), FakeReplication(), FakeShardState()
    member = Member(node_spec(0), 1, engine, replication, shard_state)
    member.apply(planned_view())
    assert (engine.topologies[-1].down_reason, replication.primaries) == (NO_PRIMARY_YET_ERROR, [STANDING_BY])
    assert not member.cluster_state(COUNTERS).serving
    member.apply(served_view())
    assert (engine.topologies[-1].down_reason, replication.primaries) == (None, [STANDING_BY, None])
    assert shard_state.entries == [(1, None), (1, run_id(0))]


def test_replica_stands_by_while_its_shard_has_no_primary() -> None:
    replication = FakeReplication()
    Member(node_spec(3), 1, FakeEngine(), replication, FakeShardState()).apply(planned_view())
    assert replication.primaries == [STANDING_BY]


def test_fenced_replica_does_not_resume_replication() -> None:
    replication, shard_state = FakeReplication(), FakeShardState(is_fenced=True)
    Member(node_spec(3), 1, FakeEngine(), replication, shard_state).apply(served_view())
    assert replication.primaries == []
    assert shard_state.pauses_ended == [1]


def test_primary_reports_the_offsets_of_its_replicas() -> None:
    member = Member(node_spec(0), 1, FakeEngine(), FakeReplication(), FakeShardState())
    member.apply(served_view())
    assert member.cluster_state(COUNTERS).offsets() == {node_id(0): 42, node_id(3): 40}


def test_hello_and_stats_messages_describe_the_node_process() -> None:
    member = Member(node_spec(1), 1001, FakeEngine(), FakeReplication(), FakeShardState())
    assert member.hello == attrs.evolve(hello(1, pid=1001), heartbeat_page_fd=3)
    status = member.status
    assert (status.keys_count, status.memory_used_bytes, status.clients_count) == (7, 1000, 3)


def test_clusterdown_reason_includes_what_the_shard_is_waiting_for() -> None:
    engine, view = FakeEngine(), planned_view()
    member = Member(node_spec(0), 1, engine, FakeReplication(), FakeShardState())
    member.apply(view.with_node(attrs.evolve(view.nodes[0], waits_for="the offsets of 7003")))
    reason = "The cluster is down: this shard is waiting for the offsets of 7003"
    assert engine.topologies[-1].down_reason == reason
