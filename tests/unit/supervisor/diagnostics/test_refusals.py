"""A cluster is degraded while it refuses writes or connections, and healthy once the cause is gone."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.diagnostics.test_cluster_checks import VIEW, cluster_with, reply_with
from unit.supervisor.diagnostics.test_diagnosis import local_findings, remote_findings

from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy
from pycluster.cluster.messages.local import decode, encode
from pycluster.supervisor.diagnostics.checks.proxy_checks import check_proxy_ports
from pycluster.supervisor.diagnostics.diagnosis import rank
from pycluster.supervisor.metrics.stats.overview import NodeRow, Overview

MIB = 1 << 20
FULL, OVERSIZED = "is full and refuses writes with OOM", "has refused a write with OOM"


def after_oom_error(age_s: int, *, used_mib: int = 86, then_mib: int = 86, **fields: str) -> dict[str, str]:
    """Return the INFO of a primary with 100 MiB, which had `then_mib` of data at its last OOM error."""
    return {
        "role": "master",
        "maxmemory": str(100 * MIB),
        "maxmemory_policy": "noeviction",
        "used_memory": str(used_mib * MIB),
        "used_memory_dataset": str(used_mib * MIB),
        "last_oom_error": f"age={age_s},maxmemory={100 * MIB},dataset={then_mib * MIB}",
    } | fields


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        pytest.param(after_oom_error(0, then_mib=0), FULL, id="not measured yet"),
        pytest.param(after_oom_error(300), FULL, id="nothing has changed"),
        pytest.param(after_oom_error(3, used_mib=80), FULL, id="workers are draining it"),
        pytest.param(after_oom_error(30, used_mib=80), None, id="some keys deleted"),
        pytest.param(after_oom_error(0, used_mib=1), None, id="flushed"),
        pytest.param(after_oom_error(0, maxmemory=str(200 * MIB)), None, id="limit raised"),
        pytest.param(after_oom_error(600), None, id="long ago"),
        pytest.param(after_oom_error(0, role="slave"), None, id="demoted"),
        pytest.param(after_oom_error(3, used_mib=1, then_mib=1), OVERSIZED, id="huge value"),
        pytest.param(after_oom_error(30, used_mib=1, then_mib=1), None, id="earlier huge value"),
        pytest.param(
            after_oom_error(3, maxmemory_policy="allkeys-lru"), OVERSIZED, id="huge value in a cache"
        ),
        pytest.param(
            after_oom_error(30, used_mib=100, maxmemory_policy="allkeys-lru"), None, id="full cache"
        ),
    ],
)
def test_oom_error_degrades_while_its_cause_lasts(
    info: dict[str, str], expected: str | None, tmp_path: Path
) -> None:
    findings = local_findings(cluster_with(0, reply_with(VIEW.current_epoch, **info)), tmp_path)
    assert [(each.problem.partition(":")[0], each.degrades) for each in findings] == (
        [(expected, True)] if expected else []
    )


def test_warning_of_a_nearly_full_node_does_not_degrade(tmp_path: Path) -> None:
    reply = reply_with(VIEW.current_epoch, **after_oom_error(600, used_mib=92))
    [finding] = local_findings(cluster_with(0, reply), tmp_path)
    assert ("will refuse writes" in finding.problem, finding.degrades) == (True, False)


def test_full_node_degrades_the_other_hosts_and_top_too(tmp_path: Path) -> None:
    reply = reply_with(VIEW.current_epoch, **after_oom_error(30))
    sent = decode(
        encode(FindingsReply(findings=(*local_findings(cluster_with(0, reply), tmp_path),), waits=()))
    )
    assert isinstance(sent, FindingsReply)
    [finding] = (each for each in remote_findings(sent, tmp_path) if each.kind == "trouble")
    assert "86 % of maxmemory" in finding.summary
    healthy = Overview(cluster_id="c", rows=(NodeRow(name="7000", role="primary", shard="", slots=16384),))
    degraded = attrs.evolve(healthy, findings=(finding,))
    assert (healthy.state, degraded.state) == ("ok", "degraded")
    assert degraded.render_lines([], width=1_000, height=20)[-1] == finding.summary


def test_cause_of_refused_writes_degrades_in_place_of_its_symptom() -> None:
    cause = Finding("disk", "disk", "is full", Remedy("free space"), explains=("disk",))
    symptom = Finding("trouble", "7000", "cannot write", Remedy("retry"), symptom_of=("disk",), is_fault=True)
    assert [(each.kind, each.degrades) for each in rank([symptom, cause])] == [("disk", True)]


@pytest.mark.parametrize(
    ("good", "required", "commands"),
    [(1, 1, []), (0, 1, [""]), (1, 2, ["pycluster add-node --replica-of 7000"])],
)
def test_too_few_replicas_for_writes(good: int, required: int, commands: list[str], tmp_path: Path) -> None:
    reply = reply_with(role="master", min_slaves_good_slaves=str(good), min_slaves_to_write=str(required))
    findings = local_findings(cluster_with(0, reply), tmp_path)
    assert [each.command for each in findings if each.degrades and "NOREPLICAS" in each.problem] == commands


@pytest.mark.parametrize(("age_s", "expected"), [(2, ["7000", "port 6380"]), (10, [])])
def test_burst_of_refused_connections_is_reported_briefly(
    age_s: int, expected: list[str], tmp_path: Path
) -> None:
    cluster = cluster_with(0, reply_with(maxclients="10000", last_rejected_connection=f"age={age_s}"))
    stats = {6380: {"connected_clients": 1, "clients_max": 20_000, "rejection_age_s": age_s}}
    findings = [*local_findings(cluster, tmp_path), *check_proxy_ports(cluster, stats, 8)]
    assert [each.where for each in findings if each.kind == "client-limit" and each.degrades] == expected
