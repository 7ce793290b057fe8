"""The cluster report that `status` prints."""

import json
import os
from pathlib import Path
from typing import Any

import attrs
import pytest

from pycluster.cli.commands.status import (
    status_text,
)
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.monitoring.meters import UsageMeter
from pycluster.supervisor.monitoring.node_info import ClusterNodesEntry, NodeInfo
from pycluster.supervisor.monitoring.report.report import (
    CUT_OFF,
    SERVING,
    SILENT,
    STOPPED,
    ClusterReport,
    ProcessReport,
)
from pycluster.supervisor.monitoring.report_builder import build_report

CONFIG = ClusterConfig.new(host="127.0.0.1", port=7000, nodes=2, replicas=1, settings={}, log_format="text")
PRIMARY, REPLICA = (plan.node_id for plan in CONFIG.nodes)
ROLES = {
    PRIMARY: ClusterNodesEntry(
        node_id=PRIMARY, role="primary", primary_id=None, slots=((0, 16383),), flags=frozenset({"master"})
    ),
    REPLICA: ClusterNodesEntry(
        node_id=REPLICA, role="replica", primary_id=PRIMARY, slots=(), flags=frozenset({"slave"})
    ),
}


def _report(
    states: dict[str, str], node_replies: dict[str, NodeInfo], config: ClusterConfig = CONFIG
) -> ClusterReport:
    processes = {node_id: ProcessReport(pid=1, state=state) for node_id, state in states.items()}
    bus = ProcessReport(pid=2, state=SERVING, usage=UsageMeter().read(os.getpid()))
    return build_report(
        Path("/data"), config, supervisor_pid=1, bus=bus, processes=processes, node_replies=node_replies
    )


def _node_reply(myself: str, roles: dict[str, ClusterNodesEntry], **info: str) -> NodeInfo:
    return NodeInfo(
        info={"role": "master" if roles[myself].role == "primary" else "slave", **info}, roles=roles
    )


@pytest.mark.parametrize(
    ("states", "state"),
    [
        ((SERVING, SERVING), "ok"),
        ((SERVING, SILENT), "degraded"),
        ((STOPPED, SERVING), "degraded"),
        ((STOPPED, STOPPED), "down"),
    ],
)
def test_cluster_state_is_derived_from_node_states(states: tuple[str, str], state: str) -> None:
    report = _report(
        dict(zip((PRIMARY, REPLICA), states, strict=True)), {PRIMARY: _node_reply(PRIMARY, ROLES)}
    )
    assert report.state == state


@pytest.mark.parametrize("missing", [{"supervisor_pid": None}, {"supervisor_answers": False}])
def test_cluster_without_responsive_supervisor_is_degraded(missing: dict[str, Any]) -> None:
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    assert attrs.evolve(report, **missing).state == "degraded"


def test_cluster_with_unreachable_host_is_degraded() -> None:
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    assert attrs.evolve(report, hosts_away=("10.0.0.3:17000",)).state == "degraded"


def test_cluster_with_unassigned_slot_is_degraded() -> None:
    roles = {**ROLES, PRIMARY: attrs.evolve(ROLES[PRIMARY], slots=((0, 16382),))}
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, {PRIMARY: _node_reply(PRIMARY, roles)})
    assert report.state == "degraded"


@pytest.mark.parametrize("state", [SERVING, STOPPED, CUT_OFF])
def test_state_of_host_without_nodes_follows_its_bus(state: str) -> None:
    bus = ProcessReport(pid=2, state=state)
    witness = attrs.evolve(_report({PRIMARY: SERVING, REPLICA: SERVING}, {}), nodes=(), bus=bus)
    assert witness.state == ("ok" if state == SERVING else "down")
    assert "port" not in status_text(witness, up="pycluster up")


@pytest.mark.parametrize(
    ("flags", "is_connected", "state"),
    [("slave", True, "serving"), ("slave,fail?", True, "failed"), ("slave", False, "silent")],
)
def test_remote_node_state_comes_from_local_nodes(flags: str, is_connected: bool, state: str) -> None:
    remote_role = attrs.evolve(
        ROLES[REPLICA], flags=frozenset(flags.split(",")), is_connected=is_connected, address="10.0.0.2:7001"
    )
    local_config = CONFIG.without_nodes([REPLICA])
    (node,) = _report(
        {PRIMARY: SERVING}, {PRIMARY: _node_reply(PRIMARY, {**ROLES, REPLICA: remote_role})}, local_config
    ).elsewhere
    assert (node.name, node.primary, node.state) == ("10.0.0.2:7001", "7000", state)


def test_self_reported_role_overrides_role_reported_by_other_nodes() -> None:
    promoted = {**ROLES, REPLICA: attrs.evolve(ROLES[REPLICA], role="primary", primary_id=None)}
    node_replies = {PRIMARY: _node_reply(PRIMARY, ROLES), REPLICA: _node_reply(REPLICA, promoted)}
    assert _report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies).nodes[1].role == "primary"


def test_role_of_unresponsive_node_comes_from_other_nodes() -> None:
    report = _report({PRIMARY: SERVING, REPLICA: STOPPED}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    assert (report.nodes[1].role, report.nodes[1].primary) == ("replica", "7000")


def test_replica_lag_is_offset_difference_to_primary() -> None:
    node_replies = {
        PRIMARY: _node_reply(PRIMARY, ROLES, master_repl_offset="50"),
        REPLICA: _node_reply(REPLICA, ROLES, master_repl_offset="42", master_link_status="up"),
    }
    primary, replica = _report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies).nodes
    assert (primary.link, primary.offset, primary.lag_bytes) == (None, 50, None)
    assert (replica.link, replica.offset, replica.lag_bytes) == ("up", 42, 8)
    text = status_text(_report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies), up="pycluster up")
    assert text.splitlines()[-3].split()[5:7] == ["link", "lag"]
    assert text.splitlines()[-1].split()[7:10] == ["up", "8", "B"]


def test_report_round_trips_through_json() -> None:
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    assert ClusterReport.from_plain(json.loads(json.dumps(report.to_plain()))) == report


def test_status_text_has_one_line_per_node() -> None:
    report = _report({PRIMARY: SERVING, REPLICA: STOPPED}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    text = status_text(report, up="pycluster up")
    assert [line.split()[0] for line in text.splitlines()[-2:]] == ["7000", "7001"]
    assert "is degraded" in text


def test_findings_are_listed_below_node_table() -> None:
    report = _report({PRIMARY: SERVING, REPLICA: STOPPED}, {PRIMARY: _node_reply(PRIMARY, ROLES)})
    text = status_text(
        report, up="up", findings=[Finding("disk", "7000", "full", Remedy("free space"), "writes")]
    )
    assert text.endswith("\n\n7000: full; affects writes; remedy: free space")


def test_node_refusing_writes_is_listed_and_degrades_cluster() -> None:
    node_replies = {node_id: _node_reply(node_id, ROLES) for node_id in (PRIMARY, REPLICA)}
    node_replies[PRIMARY] = _node_reply(
        PRIMARY, ROLES, maxmemory="1048576", used_memory="1048576", maxmemory_policy="noeviction"
    )
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies)
    assert report.state == "degraded"
    assert report.nodes[0].memory_problem == (
        "refuses writes with OOM: maxmemory (1.0 MiB) is reached and the policy is noeviction"
    )


def test_primary_without_maxmemory_reports_the_host_that_is_out_of_memory() -> None:
    def primary(**fields: str) -> tuple[str, str]:
        replies = {PRIMARY: _node_reply(PRIMARY, ROLES, **fields), REPLICA: _node_reply(REPLICA, ROLES)}
        node = _report({PRIMARY: SERVING, REPLICA: SERVING}, replies).nodes[0]
        return node.memory_problem, node.memory_warning

    assert primary() == ("", "")
    assert primary(host_memory="refusing_jobs", host_memory_replica="b:7001") == (
        "refuses new jobs with OOM: it has no maxmemory, and the host of its replica b:7001 is out of memory",
        "",
    )
    assert primary(host_memory="low") == (
        "",
        "is close to refusing writes with OOM: it has no maxmemory, and its host is low on memory",
    )


def test_stalled_replica_is_listed_and_degrades_cluster() -> None:
    node_replies = {node_id: _node_reply(node_id, ROLES) for node_id in (PRIMARY, REPLICA)}
    states = {PRIMARY: SERVING, REPLICA: SERVING}
    assert _report(states, node_replies).state == "ok"
    node_replies[REPLICA] = _node_reply(
        REPLICA, ROLES, master_link_problem="closed", master_link_problem_since_seconds="5"
    )
    report = _report(states, node_replies)
    assert report.state == "degraded"
    assert report.nodes[1].link_problem == "has made no replication progress for 5 s: closed"


def test_failed_replicated_commands_are_reported() -> None:
    node_replies = {node_id: _node_reply(node_id, ROLES) for node_id in (PRIMARY, REPLICA)}
    node_replies[REPLICA] = _node_reply(REPLICA, ROLES, master_commands_not_run="2")
    assert _report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies).nodes[1].trouble == (
        "could not run 2 commands replicated from its primary; see its log for details"
    )


def test_exited_process_has_no_resource_usage() -> None:
    assert UsageMeter().read(2**22 + 1) is None


def test_node_being_removed_is_omitted() -> None:
    leaving = CONFIG.with_nodes([attrs.evolve(CONFIG.nodes[1], is_leaving=True)])
    assert [node.node_id for node in _report({PRIMARY: SERVING}, {}, leaving).nodes] == [PRIMARY]


def test_status_reports_an_import_into_a_port() -> None:
    node_replies = {node_id: _node_reply(node_id, ROLES) for node_id in (PRIMARY, REPLICA)}
    report = _report({PRIMARY: SERVING, REPLICA: SERVING}, node_replies)
    primary, replica = (attrs.evolve(node, plain_port=6379, slots=()) for node in report.nodes)
    for node, count in ((primary, 0), (attrs.evolve(primary, role="replica", link="up"), 1)):
        text = status_text(attrs.evolve(report, nodes=(node, replica)), up="pycluster up")
        assert text.count("port 6379 is read-only while an import is in progress") == count
