"""A slow disk or a throttled CPU is reported with its delay, before its symptoms, on every host."""

import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import attrs
import pytest
from unit.supervisor.diagnostics.test_cluster_checks import CONFIG, FIRST, VIEW, bus_with, cluster_with, kinds

from pycluster.bus.requests.query_handler import HostQueryHandler
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.delays import DelayedNode, Delays
from pycluster.cluster.messages.findings import Finding, FindingsReply, FindingsRequest
from pycluster.cluster.messages.local import ShardWait
from pycluster.supervisor.configuration.cgroups import CpuThrottling
from pycluster.supervisor.diagnostics.checks import delay_checks
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.delay_checks import check_cpu_quota, check_delays
from pycluster.supervisor.diagnostics.checks.process_checks import check_processes
from pycluster.supervisor.diagnostics.checks.replication_checks import check_replication
from pycluster.supervisor.diagnostics.diagnosis import rank

WAITS = (ShardWait(slots=FIRST.slots, waits_for="7000"),)


def delayed(delays: Delays, *, is_silent: bool = False, **fields: Any) -> CheckContext:
    """Return a cluster whose first node has these delays."""
    bus = bus_with(delayed=(DelayedNode(node_id=FIRST.node_id, name="7000", delays=delays),), **fields)
    return cluster_with(0 if is_silent else None, bus=bus)


def findings_of(cluster: CheckContext, *, is_suspended: bool = False) -> list[Finding]:
    node = Mock(**{"identity.is_suspended.return_value": is_suspended})
    host = Mock(config=CONFIG, nodes={FIRST.node_id: node}, bus_status=cluster.bus, unserved_proxy_ports=[])
    symptoms = (*check_replication(cluster), *check_processes(host, cluster, None))
    return rank([*symptoms, *check_delays(cluster, {}), *check_cpu_quota(host, cluster)])


@pytest.fixture(autouse=True)
def without_quota(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delay_checks, "cpu_throttling", lambda _pid: CpuThrottling(0, 0))


def test_stalled_disk_precedes_the_outage_and_replaces_the_advice_to_restart() -> None:
    delays = Delays(write_stall_ms=12_000, disk_latency_ms=13_000)
    cause, outage = findings_of(delayed(delays, is_silent=True, waits=WAITS))
    assert cause.summary == (
        "disk: is slow (writes to 7000 have waited for 12 s, and a write or fsync of 7000 has taken 13 s); "
        "affects writes of 50 % of the sharded keys"
    )
    assert (outage.kind, outage.remedy) == ("waits", cause.remedy)
    assert cause.degrades


@pytest.mark.parametrize("delays", [Delays(disk_latency_ms=1_500), Delays(cpu_delay_ms=900)])
def test_other_hosts_report_the_same_problem(delays: Delays) -> None:
    local = delayed(delays)
    view = attrs.evolve(VIEW, nodes=tuple(attrs.evolve(each, bus_host="one") for each in VIEW.nodes))
    remote = attrs.evolve(local, view=view, config=attrs.evolve(CONFIG, nodes=()))
    [here], [there] = check_delays(local, {}), check_delays(remote, {})
    assert not here.is_note
    assert not here.degrades
    assert there == attrs.evolve(here, where=f"{here.where} on one")


async def test_slow_disk_of_a_witness_is_reported(tmp_path: Path) -> None:
    witness = HostRecord(host_id="b" * 40, bus_host="two", bus_port=17000)
    handler = HostQueryHandler(
        witness.host_id, tmp_path, Mock(), Mock(), has_supervisor=False, get_state_write_ms=lambda: 1_500
    )
    reply = await handler.handle(FindingsRequest(host_id=witness.host_id), None)
    assert isinstance(reply, FindingsReply)
    [finding] = check_delays(cluster_with(), {witness: reply})
    assert (
        finding.summary == "disk on two: is slow (saving the cluster map has taken 1.5 s); affects failovers"
    )


def test_busy_machine_has_no_problem() -> None:
    assert findings_of(delayed(Delays(disk_latency_ms=500, state_write_ms=500, cpu_delay_ms=800))) == []
    assert [each.is_note for each in findings_of(delayed(Delays(disk_latency_ms=1_000)))] == [True]


def test_suspended_node_is_not_reported_as_throttled() -> None:
    [finding] = findings_of(delayed(Delays(cpu_delay_ms=1_000), is_silent=True), is_suspended=True)
    assert finding.problem == "not responding (suspended)"


@pytest.mark.parametrize(
    ("delay_ms", "throttled_periods", "expected"),
    [(600, 5, ["cpu-quota"]), (900, 5, ["cpu-quota"]), (900, 0, ["slow-cpu"]), (600, 1, [])],
)
def test_quota_is_the_cause_only_if_it_throttles(
    delay_ms: int, throttled_periods: int, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    samples = [CpuThrottling(105, 90 + throttled_periods), CpuThrottling(100, 90)]
    monkeypatch.setattr(delay_checks, "cpu_throttling", lambda _pid: samples.pop())
    monkeypatch.setattr(time, "sleep", lambda _seconds: None)
    findings = findings_of(delayed(Delays(cpu_delay_ms=delay_ms)))
    assert kinds(findings) == [(kind, "CPU") for kind in expected]
    assert all(f"delays 7000 by {delay_ms} ms per second" in each.summary for each in findings)
