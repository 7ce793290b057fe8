"""The order of findings, the suppression of symptoms, and the findings about other hosts."""

import os
from pathlib import Path
from unittest.mock import Mock

import attrs
import pytest
from unit.supervisor.diagnostics.test_cluster_checks import (
    CLUSTER_MAP,
    CONFIG,
    FIRST,
    STALL,
    VIEW,
    bus_with,
    cluster_with,
    reply_with,
    view_with,
)

from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy, format_findings
from pycluster.cluster.messages.local import ShardWait, decode, encode
from pycluster.cluster.messages.settings import SettingsReply
from pycluster.cluster.view import Health
from pycluster.supervisor.configuration.cgroups import CpuThrottling
from pycluster.supervisor.diagnostics.checks import delay_checks, host_checks, resource_checks
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.host_checks import check_hosts
from pycluster.supervisor.diagnostics.checks.process_checks import check_exits, check_processes
from pycluster.supervisor.diagnostics.checks.proxy_checks import check_proxy_ports
from pycluster.supervisor.diagnostics.checks.replication_checks import check_replication
from pycluster.supervisor.diagnostics.checks.resource_checks import (
    check_disk_and_certificate,
    check_resources,
)
from pycluster.supervisor.diagnostics.checks.setting_checks import check_settings_lag
from pycluster.supervisor.diagnostics.diagnosis import rank
from pycluster.supervisor.diagnostics.outage import BUS_DOWN, Outage
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.report import ClusterReport

PEER = CLUSTER_MAP.hosts[0]
SUSPENDED = Finding("silent", "7000", "suspended", Remedy("resume it", "kill"), explains=(FIRST.node_id,))


def local_findings(cluster: CheckContext, path: Path) -> list[Finding]:
    host = Mock(config=CONFIG, nodes={}, bus=None, bus_status=cluster.bus, unserved_proxy_ports=[])
    return rank(
        [*check_replication(cluster), *check_processes(host, cluster, None), *check_resources(cluster, path)]
    )


def witness_with(reply: FindingsReply, path: Path) -> Mock:
    host = Mock(config=CONFIG, directory=ClusterDirectory(path), hosts=[PEER], peers={PEER: reply})
    host.state.committed_map, host.versions.problems, host.node_settings = CLUSTER_MAP, {}, {}
    return host


def remote_findings(reply: FindingsReply, path: Path) -> list[Finding]:
    """Return the findings of a witness to which the first node does not respond."""
    cluster = cluster_with(0, None, config=attrs.evolve(CONFIG, nodes=()))
    return rank(check_hosts(witness_with(reply, path), cluster))


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        (cluster_with(bus=None), "bus: not responding (not running)"),
        (cluster_with(0, None), "7000: not responding (not running); affects reads and writes of 50 %"),
        (cluster_with(0, reply_with(rdb_last_bgsave_status="err")), "7000: could not save its RDB snapshot"),
        (cluster_with(2, reply_with(master_commands_not_run="2")), "7002: could not run 2 commands"),
        (
            cluster_with(0, reply_with(maxclients="9", application_clients="9")),
            "7000: refuses new connections",
        ),
    ],
)
def test_local_fault_has_one_finding(cluster: CheckContext, expected: str, tmp_path: Path) -> None:
    [finding] = local_findings(cluster, tmp_path)
    assert str(finding).startswith(expected)


def test_start_that_waits_for_the_disk_is_reported_for_that_process_only() -> None:
    report = Mock(spec=ClusterReport, stalled_starts=("proxy",))
    host = Mock(
        config=CONFIG, nodes={}, proxy=None, bus_status=None, report=report, unserved_proxy_ports=[6379]
    )
    node, proxy = check_processes(host, cluster_with(0, None), None)
    assert node.problem == "not responding (not running)"
    assert proxy.problem.startswith("its start waits for the disk")
    assert (proxy.command, proxy.affects) == ("", "clients of port 6379")


def test_disk_error_of_a_full_sync_suppresses_the_stall(tmp_path: Path) -> None:
    reply = reply_with(
        master_link_problem="cannot write the primary's snapshot", master_link_problem_since_seconds="9"
    )
    [finding] = local_findings(cluster_with(2, reply, bus=bus_with(stalls=(STALL,))), tmp_path)
    assert (finding.kind, finding.command) == ("disk", "")


def test_waiting_shard_follows_its_cause_and_has_the_same_remedy() -> None:
    cluster = cluster_with(bus=bus_with(waits=(ShardWait(slots=FIRST.slots, waits_for="7000"),)))
    cause, wait = rank([*check_replication(cluster), SUSPENDED])
    assert cause == attrs.evolve(SUSPENDED, affects=wait.affects)
    assert (wait.kind, wait.remedy) == ("waits", SUSPENDED.remedy)


def test_silent_bus_port_of_a_host_whose_nodes_respond_may_be_a_throttled_cpu(tmp_path: Path) -> None:
    host = witness_with(FindingsReply(problem="no reply", is_unreachable=True), tmp_path)
    host.versions.problems = {PEER.host_id: "timed out"}
    findings = check_hosts(host, cluster_with(config=attrs.evolve(CONFIG, nodes=())))
    [finding] = (each for each in findings if each.kind == "bus-port")
    assert "its CPU is throttled" in finding.remedy.action


def test_own_report_of_a_host_replaces_the_guess_from_outside(tmp_path: Path) -> None:
    [guess] = remote_findings(FindingsReply(waits=()), tmp_path)
    assert "firewalls" in guess.remedy.action
    reply = FindingsReply(findings=(SUSPENDED,), waits=())
    assert decode(encode(reply)) == reply
    [finding] = remote_findings(reply, tmp_path)
    assert (finding.problem, finding.command) == ("suspended", "")


@pytest.mark.parametrize("is_unreachable", [True, False], ids=["cut off", "earlier release"])
def test_missing_report_of_the_coordinator_is_reported(tmp_path: Path, is_unreachable: bool) -> None:
    findings = remote_findings(FindingsReply(problem="error", is_unreachable=is_unreachable), tmp_path)
    assert [each.is_note for each in findings if each.kind == "coordinator"] == [not is_unreachable]


def test_summary_omits_quoted_log_lines() -> None:
    finding = Finding("trouble", "7000", "crashing repeatedly: key user:7", Remedy("fix it"), "writes")
    assert finding.summary == "7000: crashing repeatedly; affects writes"


def test_dead_remote_supervisor_explains_its_dead_nodes_and_its_settings(tmp_path: Path) -> None:
    dead = Finding("supervisor", "supervisor", "not running", Remedy("start it"))
    host = witness_with(FindingsReply(findings=(dead,), waits=(), problem="no supervisor"), tmp_path)
    host.settings_replies = {PEER.host_id: SettingsReply(problem="no supervisor")}
    failed = Mock(record=attrs.evolve(FIRST, health=Health.FAIL))
    bus = bus_with(nodes=(failed,), waits=(ShardWait(slots=FIRST.slots, waits_for="7000"),))
    cluster = cluster_with(0, None, config=attrs.evolve(CONFIG, nodes=()), bus=bus)
    cause, wait = rank(
        [*check_hosts(host, cluster), *check_settings_lag(host, cluster), *check_replication(cluster)]
    )
    assert (cause.kind, cause.affects, cause.remedy) == ("supervisor", wait.affects, wait.remedy)
    assert [*format_findings([cause, wait])][1].endswith(f"remedy: as for {cause.where}")
    assert (dead.degrades, cause.degrades) == (True, False)


def test_lost_quorum_explains_the_missing_reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_checks, "find_outage", lambda _directory: BUS_DOWN)
    host = witness_with(FindingsReply(problem="refused", is_unreachable=True), tmp_path)
    errors = {each.node_id: "refused" for each in VIEW.nodes}
    cluster = cluster_with(config=attrs.evolve(CONFIG, nodes=()), replies={}, errors=errors)
    assert [each.kind for each in rank(check_hosts(host, cluster))] == ["quorum"]


@pytest.mark.parametrize("is_throttled", [True, False])
def test_cpu_quota_of_the_bus_replaces_the_advice_to_recover(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_throttled: bool
) -> None:
    samples = [CpuThrottling(105, 90 + 5 * is_throttled), CpuThrottling(100, 90)]
    monkeypatch.setattr(delay_checks, "cpu_throttling", lambda _pid: samples.pop())
    monkeypatch.setattr(delay_checks, "QUOTA_SAMPLE_S", 0)
    monkeypatch.setattr(host_checks, "find_outage", lambda _directory: Outage("No quorum. Run `recover`"))
    host = witness_with(FindingsReply(problem="timed out", is_unreachable=True), tmp_path)
    errors = {each.node_id: "timed out" for each in VIEW.nodes}
    cluster = cluster_with(config=attrs.evolve(CONFIG, nodes=()), replies={}, errors=errors)
    findings = rank(check_hosts(host, cluster))
    assert [each.kind for each in findings] == (["cpu-quota", "quorum"] if is_throttled else ["quorum"])
    assert ("recover" in "".join(format_findings(findings))) != is_throttled


def test_replica_affects_writes_if_its_shard_lacks_acknowledgements() -> None:
    cluster = cluster_with(bus=bus_with(waits=(ShardWait(slots=FIRST.slots, waits_for="replicas (NOACK)"),)))
    _first, primary, needed, spare = (each.node_id for each in VIEW.nodes)
    half = "of 50 % of the sharded keys"
    assert cluster.impact(needed) == f"writes {half}"
    assert cluster.impact(spare) == f"the redundancy {half}"
    assert cluster.impact(primary, needed) == f"reads and writes {half}, and writes {half}"


@pytest.mark.parametrize(
    ("error", "action"), [("NOMASTERLINK", "wait"), ("LOADING", "wait"), ("timed out", "allow")]
)
def test_firewall_is_not_blamed_if_the_primary_is_not_ready(error: str, action: str) -> None:
    reply = reply_with(master_link_problem=error, master_link_problem_since_seconds="9")
    [finding] = check_replication(cluster_with(2, reply, view=view_with(2, bus_port=17000)))
    assert finding.remedy.action.startswith(action)


@pytest.mark.parametrize("save", ["", "3600 1"])
def test_shared_client_limit_names_the_fullest_port_and_any_loss_by_its_remedy(save: str) -> None:
    stats = {port: {"connected_clients": count, "clients_max": 9} for port, count in ((6379, 1), (6380, 8))}
    [finding] = check_proxy_ports(
        cluster_with(config=attrs.evolve(CONFIG, settings={"save": save, "appendonly": "no"})), stats, 8
    )
    assert (finding.where, finding.degrades) == ("port 6380", True)
    assert ("loses all data" in finding.remedy.action) == (not save)


def test_full_disk_is_one_finding_that_affects_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resource_checks, "disk_problem", lambda _path: "no space left")
    symptoms = check_resources(cluster_with(0, reply_with(aof_last_write_status="err")), tmp_path)
    [finding] = rank([*symptoms, *check_disk_and_certificate(ClusterDirectory(tmp_path), CONFIG, str)])
    assert (finding.kind, finding.affects) == ("disk", "writes of 50 % of the sharded keys")


def test_read_only_folder_of_the_nodes_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "nodes").mkdir()
    stats = {tmp_path: os.statvfs(tmp_path), tmp_path / "nodes": Mock(f_flag=os.ST_RDONLY)}
    monkeypatch.setattr(os, "statvfs", stats.get)
    [finding] = check_disk_and_certificate(ClusterDirectory(tmp_path), CONFIG, str)
    assert "read-only file system; remedy: check and remount" in str(finding)


@pytest.mark.parametrize("reply", [None, reply_with()], ids=["down", "recovered"])
def test_crash_loop_affects_clients_only_while_the_node_is_down(
    reply: NodeInfo | None, tmp_path: Path
) -> None:
    cluster = cluster_with(0, reply)
    report = Mock(nodes=[Mock(node_id=FIRST.node_id, trouble="crashing repeatedly")], recent_exits={})
    [finding] = rank([*local_findings(cluster, tmp_path), *check_exits(cluster, report)])
    assert (finding.kind, bool(finding.affects)) == ("trouble", reply is None)
