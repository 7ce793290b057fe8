"""`doctor`'s checks of hosts, nodes and slots in a running cluster."""

from typing import Any

import attrs
import pytest

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.local import ReplicationStall, ShardWait
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, OpenSlot, SlotImport
from pycluster.runtime import clock
from pycluster.supervisor.diagnostics.cluster_checks import (
    CheckContext,
    ClusterProbe,
    NodeProbe,
    check_open_slots,
    check_replies,
    check_shards,
    check_users,
)
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.replication_checks import check_replication
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.provisioning.up_options import UpOptions
from pycluster.supervisor.report.node_replies import NodeReply

CONFIG = UpOptions(nodes=4, replicas=1, port=7000).new_config()
HOST = clock.new_node_id()
CLUSTER_MAP = initial_cluster_map(
    CONFIG.cluster_id, to_planned_nodes(CONFIG, CONFIG.nodes), HOST, new_id=clock.new_node_id
)
VIEW = build_view(CLUSTER_MAP, {}, version=1)
FIRST, SECOND = VIEW.nodes[:2]
SLOT = 5
"""A slot owned by the first node."""


def format_command(command: str) -> str:
    """Format a command line as it is shown when `--dir` is not needed."""
    return f"pycluster {command}"


def context_of(view: ClusterView = VIEW) -> CheckContext:
    """Return the check context for a cluster whose nodes are all on this host."""
    return CheckContext(
        view=view, names={plan.node_id: plan.name for plan in CONFIG.nodes}, wants_replicas=True
    )


def view_with(index: int, **fields: Any) -> ClusterView:
    """Return the view with the given fields of one node changed."""
    return attrs.evolve(VIEW.with_node(attrs.evolve(VIEW.nodes[index], **fields)), version=1)


HEALTHY = NodeProbe(version=VIEW.current_epoch, slots={node.node_id: node.slots for node in VIEW.nodes})


def probe_with(index: int | None = None, node_probe: NodeProbe | None = None, **fields: Any) -> ClusterProbe:
    """Return the probe results of a healthy cluster, optionally replacing one node's result."""
    nodes = {node.node_id: HEALTHY for node in VIEW.nodes}
    others = {} if index is None else {VIEW.nodes[index].node_id: node_probe}
    return ClusterProbe(**{"bus_version": VIEW.current_epoch, "nodes": {**nodes, **others}, **fields})


def kinds(findings: list[Finding]) -> list[tuple[str, str]]:
    """Return the kind and location of each finding."""
    return [(finding.kind, finding.where) for finding in findings]


def test_healthy_cluster_passes_all_checks() -> None:
    cluster, probe = context_of(), probe_with()
    assert [
        *check_shards(cluster, format_command),
        *check_replies(cluster, probe, format_command),
        *check_open_slots(cluster, probe, format_command),
    ] == []


def test_unassigned_slots_are_reported() -> None:
    [finding] = check_shards(context_of(view_with(0, slots=(SlotRange(10, 8191),))), format_command)
    assert str(finding) == (
        "slots 0-9: not assigned to any shard; remedy: repair the slots: `redis-cli --cluster fix "
        "127.0.0.1:7000`"
    )


def test_primary_without_replica_is_reported_if_replicas_are_configured() -> None:
    view = attrs.evolve(VIEW, nodes=VIEW.nodes[:3])
    [finding] = check_shards(context_of(view), format_command)
    assert (finding.kind, finding.where) == ("no-copy", "7001")
    assert finding.command == "pycluster add-node --replica-of 7001"
    primaries_only = attrs.evolve(VIEW, nodes=VIEW.nodes[:2])
    assert (
        list(check_shards(attrs.evolve(context_of(primaries_only), wants_replicas=False), format_command))
        == []
    )


def test_shard_on_single_host_is_reported_in_multi_host_cluster() -> None:
    ports = (17000, 17000, 17000, 17001)
    nodes = tuple(attrs.evolve(node, bus_port=port) for node, port in zip(VIEW.nodes, ports, strict=True))
    findings = list(check_shards(context_of(attrs.evolve(VIEW, nodes=nodes)), format_command))
    assert kinds(findings) == [("one-host", "7000")]


@pytest.mark.parametrize(
    ("probe", "expected"),
    [
        (probe_with(bus_version=None), ("silent", "bus")),
        (probe_with(bus_version=VIEW.current_epoch - 1), ("old-version", "bus")),
        (probe_with(2, None), ("silent", "7002")),
        (probe_with(2, attrs.evolve(HEALTHY, version=1, slots={})), ("old-version", "7002")),
        (probe_with(2, attrs.evolve(HEALTHY, slots={})), ("slots", "7002")),
        (probe_with(1, attrs.evolve(HEALTHY, stray=frozenset({SLOT}))), ("stray-keys", "7001")),
    ],
)
def test_unresponsive_outdated_or_disagreeing_process_is_reported(
    probe: ClusterProbe, expected: tuple[str, str]
) -> None:
    assert kinds(list(check_replies(context_of(), probe, format_command))) == [expected]


def test_blocked_shard_missing_from_the_view_is_reported() -> None:
    probe = probe_with(waits=[ShardWait(slots=(SlotRange(0, 9),), waits_for="7002")])
    assert kinds(list(check_replication(context_of(), probe, format_command))) == [("waits", "slots 0-9")]


def test_suggested_fix_for_a_blocked_shard_matches_the_cause() -> None:
    def command(cluster: CheckContext, waits_for: str, silent: int | None = None) -> str:
        probe = probe_with(silent, None, waits=[ShardWait(slots=FIRST.slots, waits_for=waits_for)])
        [finding] = check_replication(cluster, probe, format_command)
        return finding.command

    noack = "replicas to acknowledge writes (NOACK)"
    assert command(context_of(), noack, silent=2) == "pycluster restart 7002"
    assert (
        command(attrs.evolve(context_of(), ack_replicas=2), noack) == "pycluster add-node --replica-of 7000"
    )
    assert command(context_of(), "a replica to catch up") == ""


STALL = ReplicationStall(slots=FIRST.slots, plain_port=0, problem="replication is blocked; check firewalls")
DISCONNECTED = attrs.evolve(
    HEALTHY, reply=NodeReply(state_ok=True, myself="", roles={}, link_problem="no link")
)


@pytest.mark.parametrize(
    ("probe", "where"),
    [
        (probe_with(stalls=[STALL]), "slots 0-8191"),
        (probe_with(2, DISCONNECTED), "7002"),
        (probe_with(2, DISCONNECTED, stalls=[STALL]), "slots 0-8191"),
    ],
)
def test_stalled_replica_is_reported_once(probe: ClusterProbe, where: str) -> None:
    [finding] = check_replication(context_of(), probe, format_command)
    assert (finding.kind, finding.where, finding.command) == ("replication", where, "pycluster restart 7002")


def test_cross_host_replication_stall_suggests_a_firewall_rule() -> None:
    view = view_with(2, host="10.0.0.2", bus_host="10.0.0.2", bus_port=17000)
    cluster = CheckContext(view=view, names={FIRST.node_id: "7000"}, wants_replicas=True)
    [finding] = check_replication(cluster, probe_with(stalls=[STALL]), format_command)
    assert str(finding) == (
        "slots 0-8191: replication is blocked; remedy: allow connections from 10.0.0.2 to 127.0.0.1:7000 in "
        "firewalls and routes; if they are allowed, run `pycluster restart 7002` on 10.0.0.2"
    )


def test_node_with_different_password_is_reported() -> None:
    majority, deviating = (
        frozenset({f"user default on #{digest} ~* +@all", "user ada off"}) for digest in "ab"
    )
    nodes = {node.node_id: attrs.evolve(HEALTHY, users=majority) for node in VIEW.nodes}
    probe = ClusterProbe(bus_version=VIEW.current_epoch, nodes=nodes)
    assert list(check_users(context_of(), probe, format_command, lambda _name: majority)) == []
    nodes[SECOND.node_id] = attrs.evolve(HEALTHY, users=deviating)
    [finding] = check_users(context_of(), probe, format_command, lambda _name: majority)
    assert (finding.kind, finding.where, finding.command) == ("users", "7001", "pycluster restart 7001")
    assert "of default differ from those on most nodes" in finding.problem


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("user default on #b ~* +@all", "acl set default RULE..."),
        ("user default on #a ~a* +@all", "acl set default RULE..."),
        ("user ada on #a ~* +@all", "acl delete ada"),
    ],
)
def test_restart_is_not_suggested_if_it_would_restore_outdated_users(line: str, command: str) -> None:
    """Most nodes were changed at runtime, but the stored startup settings were not."""
    majority, stored = frozenset({"user default on #a ~* +@all"}), frozenset({line})
    nodes = {node.node_id: attrs.evolve(HEALTHY, users=majority) for node in VIEW.nodes}
    nodes[SECOND.node_id] = attrs.evolve(HEALTHY, users=stored)
    probe = ClusterProbe(bus_version=VIEW.current_epoch, nodes=nodes)
    [finding] = check_users(context_of(), probe, format_command, lambda _name: stored)
    assert finding.command == f"pycluster {command}"


def test_configured_user_missing_from_all_nodes_is_reported() -> None:
    running = frozenset({"user default on nopass ~* +@all"})
    nodes = {node.node_id: attrs.evolve(HEALTHY, users=running) for node in VIEW.nodes}
    probe = ClusterProbe(bus_version=VIEW.current_epoch, nodes=nodes)
    [finding] = check_users(context_of(), probe, format_command, lambda _name: running | {"user ada off"})
    assert finding.problem == "configured users are missing: ada"
    assert finding.command == "pycluster restart --rolling"


def test_plain_port_node_without_version_is_not_reported_as_outdated() -> None:
    probe = probe_with(0, NodeProbe(version=0, slots={}))
    assert list(check_replies(context_of(), probe, format_command)) == []


def test_migration_is_reported_as_stalled_if_source_is_unresponsive() -> None:
    slots = (SlotRange(0, 9),)
    view = view_with(
        1, imports=(SlotImport(import_id=1, pause_version=1, source=FIRST.shard_id, slots=slots),)
    )
    assert list(check_open_slots(context_of(view), probe_with(), format_command)) == []
    [finding] = check_open_slots(context_of(view), probe_with(0, None), format_command)
    assert (finding.kind, finding.where) == ("import", "slots 0-9")
    assert "to 7001 is stalled: no response from 7000" in finding.problem
    # Keys that have already been imported are not stray.
    probe = probe_with(1, attrs.evolve(HEALTHY, stray=frozenset({SLOT})))
    assert list(check_replies(context_of(view), probe, format_command)) == []


def test_slot_open_on_both_sides_has_no_auto_fix() -> None:
    view = view_with(0, open_slots=(OpenSlot(slot=SLOT, peer_id=SECOND.node_id, is_import=False),))
    importing = attrs.evolve(SECOND, open_slots=(OpenSlot(slot=SLOT, peer_id=FIRST.node_id, is_import=True),))
    findings = list(check_open_slots(context_of(view.with_node(importing)), probe_with(), format_command))
    assert kinds(findings) == [("open-slots", "7000, slot 5"), ("open-slots", "7001, slot 5")]
    assert [finding.auto_fix for finding in findings] == [None, None]


@pytest.mark.parametrize("other", [SECOND.node_id, "f" * 40], ids=["known node", "nobody"])
def test_migrating_slot_without_importer_has_auto_fix(other: str) -> None:
    view = view_with(0, open_slots=(OpenSlot(slot=SLOT, peer_id=other, is_import=False),))
    [finding] = check_open_slots(context_of(view), probe_with(), format_command)
    assert finding.auto_fix is not None
    assert (finding.auto_fix.shard_id, finding.auto_fix.slots) == (FIRST.shard_id, (SlotRange(SLOT, SLOT),))


def test_importing_slot_without_source_has_auto_fix_only_if_empty() -> None:
    view = view_with(1, open_slots=(OpenSlot(slot=SLOT, peer_id=FIRST.node_id, is_import=True),))
    [finding] = check_open_slots(context_of(view), probe_with(), format_command)
    assert finding.auto_fix is not None
    with_keys = attrs.evolve(HEALTHY, stray=frozenset({SLOT}))
    for node_probe in (None, with_keys):
        [finding] = check_open_slots(context_of(view), probe_with(1, node_probe), format_command)
        assert finding.auto_fix is None
