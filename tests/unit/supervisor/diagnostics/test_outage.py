"""A host without a lease, or that was removed, never reports that it is healthy or that its nodes serve."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import attrs
import pytest
import trio
from unit.cluster.plans import planned_cluster_map
from unit.supervisor.diagnostics.test_fault_tolerance import zoned_map
from unit.supervisor.monitoring.test_table import PRIMARY
from unit.supervisor.runner.test_display import DISPLAY_OPTIONS, REPORT

from pycluster.bus.runner.shared_lease import lease_expired_message
from pycluster.cli.commands.status import status_text
from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.runtime import clock, polling
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage
from pycluster.supervisor.changes.check import check_membership
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.diagnostics import hosts
from pycluster.supervisor.diagnostics.outage import BUS_DOWN, REMOVAL, RENEWAL_GRACE_MS, Outage, find_outage
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.metrics.stats.overview import NodeRow, Overview, with_outage
from pycluster.supervisor.monitoring.sample import Sample, all_nodes
from pycluster.supervisor.runner import startup_monitor
from pycluster.supervisor.runner.children import Child, ChildEvent
from pycluster.supervisor.runner.display import PlainDisplay

CONFIG = UpOptions(nodes=1, replicas=0, hosts=HostOptions(bus_port=17000)).new_config()
HEALTHY = attrs.evolve(
    REPORT,
    nodes=(attrs.evolve(PRIMARY, name="7000", slots=((0, 16383),)),),
    elsewhere=(attrs.evolve(PRIMARY, name="10.0.0.2:7000", role="replica", slots=()),),
)
NO_QUORUM = Outage("no quorum")


@pytest.fixture
def expired_lease(tmp_path: Path) -> Iterator[LeasePage]:
    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.set_error_message(NO_QUORUM.reason)
    yield page
    page.close()


def startup_monitor_of(path: Path) -> startup_monitor.StartupMonitor:
    bus = Child(name="bus", plan=None)
    tree = Mock(directory=ClusterDirectory(path), config=CONFIG, bus=bus, nodes=())
    return startup_monitor.StartupMonitor(tree, Mock())


@pytest.mark.parametrize(("outage", "state"), [(NO_QUORUM, "cut off"), (REMOVAL, "removed")])
def test_status_and_top_report_a_host_with_an_outage_as_down(outage: Outage, state: str) -> None:
    report = outage.applied_to(HEALTHY)
    assert (HEALTHY.state, report.state) == ("ok", "down")
    assert [node.state for node in report.all_nodes] == [state, "unknown"]
    assert outage.reason in status_text(report, up="up")
    witness = outage.applied_to(attrs.evolve(HEALTHY, nodes=()))
    assert (witness.state, witness.bus.state) == ("down", state)

    rows = (NodeRow(name="7000", role="primary", shard="", slots=16384), NodeRow(name="x", role="", shard=""))
    healthy = Overview(cluster_id="c", rows=rows)
    overview = with_outage(healthy, Sample(config=CONFIG, nodes=tuple(all_nodes(CONFIG, None))), outage)
    assert (healthy.state, overview.state) == ("ok", "down")
    assert [row.state for row in overview.rows] == [state, "ok"]
    assert overview.render_lines(["event"] * 9, width=200, height=9)[-1] == outage.reason


@pytest.mark.parametrize(
    ("expiry_ms", "renewal_ms", "outage", "waited_ms"),
    [
        (9_500, 10_400, None, 400),
        (9_500, 99_000, NO_QUORUM, RENEWAL_GRACE_MS - 500),
        (1_000, 99_000, NO_QUORUM, 0),
        (0, 10_400, None, 400),
        (0, 99_000, NO_QUORUM, RENEWAL_GRACE_MS),
    ],
)
def test_only_a_recently_expired_lease_is_awaited(
    tmp_path, monkeypatch, expired_lease, expiry_ms, renewal_ms, outage, waited_ms
):
    time = SimpleNamespace(now_ms=10_000)

    def sleep(seconds: float) -> None:
        time.now_ms += round(seconds * 1_000)
        if time.now_ms >= renewal_ms:
            expired_lease.write(time.now_ms + 1_000)

    expired_lease.write(expiry_ms)
    monkeypatch.setattr(polling, "time", SimpleNamespace(sleep=sleep))
    for name in ("boottime_ms", "monotonic_ms"):
        monkeypatch.setattr(clock, name, lambda: time.now_ms)
    assert find_outage(ClusterDirectory(tmp_path)) == outage
    assert time.now_ms == 10_000 + waited_ms


def test_advice_names_the_hosts_once_they_explain_the_loss_of_the_quorum() -> None:
    cluster_map = zoned_map("abc", nodes=3, in_sync=(1, 2))
    outage = Outage(lease_expired_message(cluster_map, "0" * 40, None))
    host = Mock(config=CONFIG, state=Mock(committed_map=cluster_map))
    host.bus.is_suspended.return_value = False
    host.versions.problems = {"1" * 40: "unreachable"}
    assert outage.with_recover_command(host, str) == outage
    host.versions.problems["2" * 40] = "unreachable"
    assert outage.with_recover_command(host, str).reason.endswith("`recover --lost 11111111 --lost 22222222`")
    assert REMOVAL.with_recover_command(host, str) == REMOVAL


@pytest.mark.parametrize("bus", [None, Mock(is_suspended=lambda: True)], ids=["stopped", "suspended"])
def test_other_hosts_are_not_blamed_if_the_local_bus_is_down(tmp_path: Path, bus: Mock | None) -> None:
    outage = Outage(lease_expired_message(zoned_map("abc", nodes=3, in_sync=(1, 2)), "0" * 40, None))
    assert outage.with_recover_command(Mock(bus=bus, directory=ClusterDirectory(tmp_path)), str) == BUS_DOWN


def test_expired_lease_without_a_message_is_an_outage(tmp_path: Path, expired_lease: LeasePage) -> None:
    expired_lease.set_error_message("")
    assert find_outage(ClusterDirectory(tmp_path), waits_for_renewal=False) is not None


@pytest.mark.parametrize(("is_granted", "awaited"), [(True, ""), (False, NO_QUORUM.reason)])
def test_start_waits_for_a_lease(tmp_path, monkeypatch, expired_lease, is_granted, awaited):
    def find_and_renew(*args, **kwargs):
        outage = find_outage(*args, **kwargs)
        expired_lease.write(2**62 if is_granted else 0)
        return outage

    monkeypatch.setattr(startup_monitor, "find_outage", find_and_renew)
    monkeypatch.setattr(startup_monitor, "HOST_DISCOVERY_GRACE_S", 600 if is_granted else 0)
    monitor = startup_monitor_of(tmp_path)
    trio.run(monitor.wait_for_lease)
    assert monitor.awaited_hosts == awaited


def test_start_prints_no_serving_node_without_a_lease(tmp_path, capsys, expired_lease):
    monitor, display = startup_monitor_of(tmp_path), PlainDisplay(DISPLAY_OPTIONS)
    child = Child(name="7000", plan=CONFIG.nodes[0])
    display.show_event(child, ChildEvent.SERVING, lambda: monitor.progress_report(HEALTHY))
    display.show_ready(NO_QUORUM.applied_to(HEALTHY), awaited_hosts=NO_QUORUM.reason)
    output = capsys.readouterr().out
    assert ("cut off" in output, "serving" in output) == (True, False)


def test_removed_host_does_not_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state = initial_state(planned_cluster_map(), "f" * 40)
    monkeypatch.setattr(hosts, "load_persistent_state", lambda _directory: state)
    with pytest.raises(SupervisorError, match="has been removed from the cluster and serves no data; delete"):
        check_membership(ClusterDirectory(tmp_path), CONFIG)
    with pytest.raises(StartError, match="has been removed"):
        trio.run(startup_monitor_of(tmp_path).wait_for_lease)
