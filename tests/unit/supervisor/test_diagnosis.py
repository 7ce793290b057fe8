"""The order of findings, the suppression of symptoms, and the findings about other hosts."""

from pathlib import Path
from unittest.mock import Mock

import attrs
import pytest
from unit.supervisor.test_cluster_checks import (
    CLUSTER_MAP,
    CONFIG,
    FIRST,
    STALL,
    bus_with,
    cluster_with,
    reply_with,
)

from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy
from pycluster.cluster.messages.local import ShardWait, decode, encode
from pycluster.supervisor.diagnostics.context import CheckContext
from pycluster.supervisor.diagnostics.diagnosis import rank
from pycluster.supervisor.diagnostics.host_checks import check_hosts
from pycluster.supervisor.diagnostics.process_checks import check_processes
from pycluster.supervisor.diagnostics.replication_checks import check_replication
from pycluster.supervisor.diagnostics.resource_checks import check_resources
from pycluster.supervisor.directory.layout import ClusterDirectory

PEER = CLUSTER_MAP.hosts[0]
SUSPENDED = Finding("silent", "7000", "suspended", Remedy("resume it", "kill"), explains=(FIRST.node_id,))


def local_findings(cluster: CheckContext, path: Path) -> list[Finding]:
    host = Mock(config=CONFIG, nodes={}, bus=None, bus_status=cluster.bus, unserved_proxy_ports=[])
    return rank(
        [*check_replication(cluster), *check_processes(host, cluster, None), *check_resources(cluster, path)]
    )


def remote_findings(reply: FindingsReply, path: Path) -> list[Finding]:
    """Return the findings of a witness to which the first node does not respond."""
    host = Mock(config=CONFIG, directory=ClusterDirectory(path), hosts=[PEER], peers={PEER: reply})
    host.saved.committed_map = CLUSTER_MAP
    return rank(check_hosts(host, cluster_with(0, None, config=attrs.evolve(CONFIG, nodes=()))))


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


def test_disk_error_of_a_full_sync_suppresses_the_stall(tmp_path: Path) -> None:
    reply = reply_with(
        master_link_problem="cannot write the primary's snapshot", master_link_problem_since_seconds="9"
    )
    [finding] = local_findings(cluster_with(2, reply, bus=bus_with(stalls=(STALL,))), tmp_path)
    assert (finding.kind, finding.command) == ("disk", "")


def test_waiting_shard_follows_its_cause_and_has_the_same_remedy() -> None:
    cluster = cluster_with(bus=bus_with(waits=(ShardWait(slots=FIRST.slots, waits_for="7000"),)))
    cause, wait = rank([*check_replication(cluster), SUSPENDED])
    assert (cause, wait.kind, wait.remedy) == (SUSPENDED, "waits", SUSPENDED.remedy)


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
