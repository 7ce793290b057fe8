"""Output of `up` when stdout is not a terminal."""

from functools import partial
from pathlib import Path

import attrs
import pytest
from unit.supervisor.monitoring.test_table import PRIMARY

from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage
from pycluster.supervisor.changes.checks.open_files import ClientCapacity
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.diagnostics.hosts import lease_problem
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.report.connection_help import Credentials, connection_instructions
from pycluster.supervisor.monitoring.report.report import ClusterReport, ProcessReport
from pycluster.supervisor.runner.children import Child, ChildEvent
from pycluster.supervisor.runner.display import DisplayOptions, PlainDisplay, describe_event

DISPLAY_OPTIONS = DisplayOptions(started_ms=0, status_command="look", stop_command="stop", is_foreground=True)
REPORT = ClusterReport(
    cluster_id="c",
    directory=str(Path()),
    host="127.0.0.1",
    port=7000,
    supervisor_pid=1,
    bus=ProcessReport(pid=2, state="serving"),
    nodes=(),
)


@pytest.mark.parametrize(
    ("event", "line"),
    [
        (ChildEvent.STARTED, ""),
        (ChildEvent.LOADING, "7000 is loading its data\n"),
        (ChildEvent.EXITED, "7000 exited (exit status unknown)\n"),
        (ChildEvent.FAILED, "7000 could not be started\n"),
    ],
)
def test_events_that_keep_a_node_from_serving_are_printed(
    capsys: pytest.CaptureFixture[str], event: ChildEvent, line: str
) -> None:
    child = Child(name="7000", plan=NodePlan(node_id="n", port=7000))
    PlainDisplay(DISPLAY_OPTIONS).show_event(child, event, lambda: REPORT)
    assert capsys.readouterr().out == line


@pytest.mark.parametrize(
    ("status", "text"), [(None, "exited for its restart"), (1, "exited (exit status 1)")]
)
def test_planned_exit_shows_its_status_only_if_it_is_known(status: int | None, text: str) -> None:
    child = Child(name="bus", plan=None, restart_requested=True, exit_status=status)
    assert describe_event(child, ChildEvent.EXITED) == f"bus {text}"


@pytest.mark.parametrize(("maxclients", "is_reported"), [(896, True), (10_000, False)])
def test_reduced_maxclients_is_reported(
    capsys: pytest.CaptureFixture[str], maxclients: int, is_reported: bool
) -> None:
    report = attrs.evolve(REPORT, nodes=(attrs.evolve(PRIMARY, maxclients=maxclients),))
    PlainDisplay(attrs.evolve(DISPLAY_OPTIONS, maxclients=10_000)).show_ready(report)
    assert ("896 clients instead of 10000" in capsys.readouterr().out) is is_reported


def test_capacity_that_several_ports_share_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    forwarders = [ClientCapacity("the proxy", 150, ports_count=2), ClientCapacity("the relay", 150)]
    PlainDisplay(attrs.evolve(DISPLAY_OPTIONS, maxclients=100)).show_ready(REPORT, forwarders=forwarders)
    restrictions = [line for line in capsys.readouterr().out.splitlines() if "restricts" in line]
    assert restrictions == ["the open file limit restricts the proxy to 150 clients over all its ports"]


def test_host_without_nodes_prints_no_connection_instructions(capsys: pytest.CaptureFixture[str]) -> None:
    PlainDisplay(DISPLAY_OPTIONS).show_ready(REPORT)
    output = capsys.readouterr().out
    assert "this host has no nodes" in output
    assert "redis-cli" not in output


def test_host_waiting_for_lease_reports_the_awaited_hosts(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    directory = ClusterDirectory(tmp_path)
    assert lease_problem(directory) == "", "a single host needs no lease"
    page = LeasePage(tmp_path / PAGE_FILE_NAME)
    page.set_error_message("host 12345678 decides")
    page.write(None)
    assert lease_problem(directory) == "", "the only voter needs no lease"
    page.write(1)
    awaited = lease_problem(directory)
    page.close()
    report = attrs.evolve(REPORT, nodes=(PRIMARY,))
    PlainDisplay(DISPLAY_OPTIONS).show_ready(report, awaited_hosts=awaited)
    output = capsys.readouterr().out
    assert (
        "this host is up and will serve once the other hosts are reachable\nhost 12345678 decides\n" in output
    )


def test_table_columns_fit_remote_primary_names(
    capsys: pytest.CaptureFixture[str],
) -> None:
    replica = attrs.evolve(PRIMARY, name="7000", role="replica", primary="10.0.0.1:7000", slots=())
    child = Child(name="7000", plan=NodePlan(node_id="n", port=7000))
    PlainDisplay(DISPLAY_OPTIONS).show_event(
        child, ChildEvent.SERVING, lambda: attrs.evolve(REPORT, nodes=(replica,))
    )
    titles, row = capsys.readouterr().out.splitlines()
    assert titles.index("state") == row.index(replica.state)


def test_column_widths_account_for_later_rows(
    capsys: pytest.CaptureFixture[str],
) -> None:
    slots = ((0, 5), (10, 15), (20, 25), (30, 35), (40, 45), (50, 55))
    primaries = [attrs.evolve(PRIMARY, name="7000"), attrs.evolve(PRIMARY, name="7001", slots=slots)]
    display = PlainDisplay(DISPLAY_OPTIONS)
    for each in primaries:
        child = Child(name=each.name, plan=NodePlan(node_id=each.name, port=int(each.name)))
        display.show_event(child, ChildEvent.SERVING, partial(attrs.evolve, REPORT, nodes=tuple(primaries)))
    titles, *rows = capsys.readouterr().out.splitlines()
    assert {titles.index("state")} == {row.index(PRIMARY.state) for row in rows}


def test_rows_are_sorted_regardless_of_startup_order(capsys: pytest.CaptureFixture[str]) -> None:
    nodes = tuple(attrs.evolve(PRIMARY, name=str(port)) for port in range(7000, 7004))
    report, display = attrs.evolve(REPORT, nodes=nodes), PlainDisplay(DISPLAY_OPTIONS)
    # 7002 never serves, which must not hide 7003.
    for port in (7003, 7001, 7000):
        child = Child(name=str(port), plan=NodePlan(node_id=str(port), port=port))
        display.show_event(child, ChildEvent.SERVING, lambda: report)
    display.show_ready(report)
    rows = capsys.readouterr().out.partition("\n\n")[0].splitlines()
    assert [row.split()[0] for row in rows] == ["port", "7000", "7001", "7003"]


def test_connection_instructions_prompt_for_password() -> None:
    report = attrs.evolve(REPORT, nodes=(PRIMARY,))
    output = connection_instructions(report, Credentials(needs_password=True), "pycluster cli --dir data")
    own_cli, redis_cli, python = output.splitlines()
    assert own_cli == "connect   pycluster cli --dir data"
    assert redis_cli.endswith("redis-cli -c -p 7000 --askpass")
    assert python.strip() == (
        "from getpass import getpass; from pycluster.client import Cluster; "
        'cluster = Cluster("127.0.0.1", 7000, password=getpass())'
    )


def test_connection_instructions_include_tls_options() -> None:
    report = attrs.evolve(REPORT, nodes=(PRIMARY, attrs.evolve(PRIMARY, plain_port=6379)))
    files = {"cacert": "/etc/ca.crt", "cert": "/etc/own.crt", "key": "/etc/own.key"}
    output = connection_instructions(report, Credentials(tls_files=files, metrics_port=9121), "pycluster cli")
    _own_cli, redis_cli, python, redis_py, plain, metrics, remote_note = output.splitlines()
    assert redis_cli.endswith("-p 7000 --tls --cacert /etc/ca.crt --cert /etc/own.crt --key /etc/own.key")
    assert python.endswith(
        "7000, ssl=True, ssl_ca_certs='/etc/ca.crt', ssl_certfile='/etc/own.crt', ssl_keyfile='/etc/own.key')"
    )
    assert redis_py.strip().startswith("from redis import RedisCluster; ")
    assert redis_py.endswith(
        "ssl_ca_certs='/etc/ca.crt', ssl_certfile='/etc/own.crt', ssl_keyfile='/etc/own.key')"
    )
    assert plain.split() == ["plain", "rediss://127.0.0.1:6379/0"]
    assert metrics.split() == ["metrics", "https://127.0.0.1:9121/metrics"]
    assert "a copy of /etc/ca.crt" in remote_note
