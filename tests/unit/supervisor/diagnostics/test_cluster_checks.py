"""`doctor`'s checks of hosts, nodes and slots in a running cluster."""

from typing import Any

import attrs
import pytest

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.fact_names import LOCAL_USER_PREFIX
from pycluster.cluster.messages.findings import Finding
from pycluster.cluster.messages.local import BusStatus, ReplicationStall, ShardWait
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, OpenSlot, SlotImport
from pycluster.runtime import clock
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.diagnostics.checks.cluster_checks import (
    check_open_slots,
    check_replies,
    check_shards,
    check_users,
)
from pycluster.supervisor.diagnostics.checks.context import CheckContext, Users
from pycluster.supervisor.diagnostics.checks.replication_checks import check_replication
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.monitoring.node_info import ClusterNodesEntry, NodeInfo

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


def view_with(index: int, **fields: Any) -> ClusterView:
    """Return the view with the given fields of one node changed."""
    return attrs.evolve(VIEW.with_node(attrs.evolve(VIEW.nodes[index], **fields)), version=1)


def reply_with(version: int = VIEW.current_epoch, **info: str) -> NodeInfo:
    """Return the reply of a node that agrees with `VIEW` about all slots."""
    roles = {
        node.node_id: ClusterNodesEntry(
            node_id=node.node_id,
            role=node.role.value,
            flags=frozenset(),
            slots=tuple((each.start, each.end) for each in node.slots),
        )
        for node in VIEW.nodes
    }
    return NodeInfo(info=info, cluster={"cluster_current_epoch": str(version)}, roles=roles)


def bus_with(version: int = VIEW.current_epoch, **fields: Any) -> BusStatus:
    return BusStatus(cluster_id=VIEW.cluster_id, pid=1, view_version=1, current_epoch=version, **fields)


def cluster_with(index: int | None = None, reply: NodeInfo | None = None, **fields: Any) -> CheckContext:
    """Return a healthy single-host cluster, optionally replacing or removing one node's reply."""
    replies = {
        node.node_id: each
        for at, node in enumerate(VIEW.nodes)
        if (each := reply if at == index else reply_with())
    }
    healthy = CheckContext(
        config=CONFIG, view=VIEW, format_cmd=format_command, bus=bus_with(), replies=replies
    )
    return attrs.evolve(healthy, **fields)


def cluster_with_users(majority: Users, second: Users) -> CheckContext:
    return cluster_with(users={node.node_id: majority for node in VIEW.nodes} | {SECOND.node_id: second})


STRAY = {SECOND.node_id: frozenset({SLOT})}


def kinds(findings: list[Finding]) -> list[tuple[str, str]]:
    """Return the kind and location of each finding."""
    return [(finding.kind, finding.where) for finding in findings]


def test_healthy_cluster_passes_all_checks() -> None:
    cluster = cluster_with()
    assert [*check_shards(cluster), *check_replies(cluster), *check_open_slots(cluster)] == []


def test_unassigned_slots_are_reported() -> None:
    [finding] = check_shards(cluster_with(view=view_with(0, slots=(SlotRange(10, 8191),))))
    assert str(finding) == (
        "slots 0-9: not assigned to any shard; affects reads and writes; remedy: repair the slots: "
        "`redis-cli --cluster fix 127.0.0.1:7000`"
    )


def test_primary_without_replica_is_reported_if_replicas_are_configured() -> None:
    view = attrs.evolve(VIEW, nodes=VIEW.nodes[:3])
    [finding] = check_shards(cluster_with(view=view))
    assert (finding.kind, finding.where) == ("no-copy", "7001")
    assert finding.command == "pycluster add-node --replica-of 7001"
    [finding] = check_shards(cluster_with(view=view, has_auto_placement=True))
    assert finding.command == "pycluster status"
    primaries_only = attrs.evolve(VIEW, nodes=VIEW.nodes[:2])
    assert (
        list(check_shards(cluster_with(view=primaries_only, config=attrs.evolve(CONFIG, replicas=0)))) == []
    )


def test_shard_on_single_host_is_reported_in_multi_host_cluster() -> None:
    ports = (17000, 17000, 17000, 17001)
    nodes = tuple(attrs.evolve(node, bus_port=port) for node, port in zip(VIEW.nodes, ports, strict=True))
    findings = list(check_shards(cluster_with(view=attrs.evolve(VIEW, nodes=nodes))))
    assert kinds(findings) == [("one-host", "7000")]


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        (cluster_with(bus=bus_with(VIEW.current_epoch - 1)), ("old-version", "bus")),
        (cluster_with(2, attrs.evolve(reply_with(1), roles={})), ("old-version", "7002")),
        (cluster_with(2, attrs.evolve(reply_with(), roles={})), ("slots", "7002")),
        (cluster_with(stray_slots=STRAY), ("stray-keys", "7001")),
    ],
)
def test_outdated_or_disagreeing_process_is_reported(
    cluster: CheckContext, expected: tuple[str, str]
) -> None:
    assert kinds(list(check_replies(cluster))) == [expected]


@pytest.mark.parametrize(("bus", "expected"), [(None, []), (bus_with(1), [("old-version", "bus")])])
def test_restart_is_not_suggested_for_a_node_that_is_outdated_because_of_its_bus(
    bus: BusStatus | None, expected: list[tuple[str, str]]
) -> None:
    assert kinds(list(check_replies(cluster_with(2, reply_with(1), bus=bus)))) == expected


def test_blocked_shard_missing_from_the_view_is_reported() -> None:
    cluster = cluster_with(bus=bus_with(waits=(ShardWait(slots=(SlotRange(0, 9),), waits_for="7002"),)))
    assert kinds(list(check_replication(cluster))) == [("waits", "slots 0-9")]


def test_suggested_fix_for_a_blocked_shard_matches_the_cause() -> None:
    def command(waits_for: str, silent: int | None = None, **fields: Any) -> str:
        bus = bus_with(waits=(ShardWait(slots=FIRST.slots, waits_for=waits_for),))
        [finding] = check_replication(cluster_with(silent, None, bus=bus, **fields))
        return finding.command

    noack = "replicas to acknowledge writes (NOACK)"
    two_acks = attrs.evolve(CONFIG, settings={"consistency": "acknowledged", "ack-replicas": "2"})
    assert command(noack, silent=2) == "pycluster restart 7002"
    assert command(noack, config=two_acks) == "pycluster add-node --replica-of 7000"
    assert command("a replica to catch up") == ""


STALL = ReplicationStall(slots=FIRST.slots, plain_port=0, problem="replication is blocked; check firewalls")
DISCONNECTED = reply_with(master_link_problem="no link", master_link_problem_since_seconds="9")


@pytest.mark.parametrize(
    ("cluster", "where"),
    [
        (cluster_with(bus=bus_with(stalls=(STALL,))), "slots 0-8191"),
        (cluster_with(2, DISCONNECTED), "7002"),
        (cluster_with(2, DISCONNECTED, bus=bus_with(stalls=(STALL,))), "7002"),
    ],
)
def test_stalled_replica_is_reported_once(cluster: CheckContext, where: str) -> None:
    [finding] = check_replication(cluster)
    assert (finding.kind, finding.where, finding.command) == ("replication", where, "pycluster restart 7002")


def test_cross_host_replication_stall_suggests_a_firewall_rule() -> None:
    view = view_with(2, host="10.0.0.2", bus_host="10.0.0.2", bus_port=17000)
    config = CONFIG.without_nodes([plan.node_id for plan in CONFIG.nodes[1:]])
    [finding] = check_replication(cluster_with(view=view, config=config, bus=bus_with(stalls=(STALL,))))
    assert str(finding) == (
        "slots 0-8191: replication is blocked; affects the redundancy of 50 % of the sharded keys; "
        "remedy: allow connections from 10.0.0.2 to 127.0.0.1:7000 in "
        "firewalls and routes; if they are allowed, run `pycluster restart 7002` on 10.0.0.2"
    )


def test_node_with_different_password_is_reported() -> None:
    majority, deviating = (
        frozenset({f"user default on #{digest} ~* +@all", "user ada off"}) for digest in "ab"
    )
    assert list(check_users(cluster_with_users(majority, majority), lambda _name: majority)) == []
    [finding] = check_users(cluster_with_users(majority, deviating), lambda _name: majority)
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
    cluster = cluster_with_users(majority, stored)
    [finding] = check_users(cluster, lambda _name: stored)
    assert finding.command == f"pycluster {command}"


def test_restart_is_not_suggested_for_a_user_of_another_hosts_options() -> None:
    majority = frozenset({"user default on #a ~* +@all"})
    config = CONFIG.with_cluster_wide_change({LOCAL_USER_PREFIX + "ada": ""})
    cluster = attrs.evolve(cluster_with_users(majority, majority | {"user ada on #b"}), config=config)
    [finding] = check_users(cluster, lambda _name: majority)
    assert finding.problem == "not all nodes have the same host-local users: ada"
    assert finding.command == "pycluster acl set ada RULE..."


def test_configured_user_missing_from_all_nodes_is_reported() -> None:
    running = frozenset({"user default on nopass ~* +@all"})
    cluster = cluster_with_users(running, running)
    [finding] = check_users(cluster, lambda _name: running | {"user ada off"})
    assert finding.problem == "configured users are missing: ada"
    assert finding.command == "pycluster restart --rolling"


def test_plain_port_node_without_version_is_not_reported_as_outdated() -> None:
    cluster = cluster_with(0, NodeInfo(info={}))
    assert list(check_replies(cluster)) == []


def test_migration_is_reported_as_stalled_if_source_is_unresponsive() -> None:
    slots = (SlotRange(0, 9),)
    view = view_with(
        1, imports=(SlotImport(import_id=1, pause_version=1, source=FIRST.shard_id, slots=slots),)
    )
    assert list(check_open_slots(cluster_with(view=view))) == []
    [finding] = check_open_slots(cluster_with(0, None, view=view))
    assert (finding.kind, finding.where) == ("import", "slots 0-9")
    assert "to 7001 is stalled: no response from 7000" in finding.problem
    # Keys that have already been imported are not stray.
    cluster = cluster_with(view=view, stray_slots=STRAY)
    assert list(check_replies(cluster)) == []


def test_slot_open_on_both_sides_has_no_auto_fix() -> None:
    view = view_with(0, open_slots=(OpenSlot(slot=SLOT, peer_id=SECOND.node_id, is_import=False),))
    importing = attrs.evolve(SECOND, open_slots=(OpenSlot(slot=SLOT, peer_id=FIRST.node_id, is_import=True),))
    findings = list(check_open_slots(cluster_with(view=view.with_node(importing))))
    assert kinds(findings) == [("open-slots", "7000, slot 5"), ("open-slots", "7001, slot 5")]
    assert [finding.auto_fix for finding in findings] == [None, None]


@pytest.mark.parametrize("other", [SECOND.node_id, "f" * 40], ids=["known node", "nobody"])
def test_migrating_slot_without_importer_has_auto_fix(other: str) -> None:
    view = view_with(0, open_slots=(OpenSlot(slot=SLOT, peer_id=other, is_import=False),))
    [finding] = check_open_slots(cluster_with(view=view))
    assert finding.auto_fix is not None
    assert (finding.auto_fix.shard_id, finding.auto_fix.slots) == (FIRST.shard_id, (SlotRange(SLOT, SLOT),))


def test_importing_slot_without_source_has_auto_fix_only_if_empty() -> None:
    view = view_with(1, open_slots=(OpenSlot(slot=SLOT, peer_id=FIRST.node_id, is_import=True),))
    [finding] = check_open_slots(cluster_with(view=view))
    assert finding.auto_fix is not None
    for cluster in (cluster_with(1, None, view=view), cluster_with(view=view, stray_slots=STRAY)):
        [finding] = check_open_slots(cluster)
        assert finding.auto_fix is None
