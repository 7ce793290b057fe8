"""Rendering of the node table."""

import attrs

from pycluster.supervisor.monitoring.report.report import SERVING, NodeReport
from pycluster.supervisor.monitoring.report.table import (
    COLUMNS,
    REPLICATION_COLUMNS,
    USAGE_COLUMNS,
    table_lines,
)

PRIMARY = NodeReport(
    name="7000",
    node_id="a" * 40,
    host="127.0.0.1",
    port=7000,
    role="primary",
    primary=None,
    slots=((0, 16383),),
    pid=12,
    state=SERVING,
    restarts=0,
    cpu_percent=0.25,
    memory_bytes=15 * 2**20,
    uptime_s=3_700.0,
)
REPLICA = attrs.evolve(PRIMARY, name="7001", port=7001, role="replica", primary="7000", slots=())


def test_rows_show_all_columns() -> None:
    lines = table_lines([PRIMARY, REPLICA], (*COLUMNS, *USAGE_COLUMNS), width=None)
    assert lines == [
        "port  role             slots    pid  state    cpu    memory    restarts  uptime",
        "7000  primary          0-16383  12   serving  0.2 %  15.0 MiB  0         1h 1m",
        "7001  replica of 7000  -        12   serving  0.2 %  15.0 MiB  0         1h 1m",
    ]


def test_narrow_table_drops_least_important_columns() -> None:
    columns = (*COLUMNS, *REPLICATION_COLUMNS, *USAGE_COLUMNS)
    titles = [table_lines([PRIMARY, REPLICA], columns, width=width)[0].split() for width in (70, 50, 10)]
    assert titles == [
        ["port", "role", "slots", "state", "link", "lag", "memory", "restarts"],
        ["port", "role", "slots", "state", "link", "lag"],
        ["port", "role", "state"],
    ]


def test_stopped_node_shows_dashes() -> None:
    stopped = attrs.evolve(
        PRIMARY, role=None, slots=(), pid=None, state="stopped", cpu_percent=None, memory_bytes=None
    )
    (_titles, line) = table_lines([stopped], (*COLUMNS, *USAGE_COLUMNS[:2]), width=None)
    assert line.split() == ["7000", "-", "-", "-", "stopped", "-", "-"]


def test_scattered_slots_are_shown_as_a_count() -> None:
    scattered = attrs.evolve(PRIMARY, slots=tuple((start, start + 9) for start in range(0, 10_000, 100)))
    assert "1000 in 100 ranges" in table_lines([scattered], COLUMNS, width=None)[1]


def test_duration_precision_depends_on_magnitude() -> None:
    for seconds, text in ((5, "5s"), (65, "1m 5s"), (3_600, "1h 0m"), (90_000, "1d 1h")):
        row = table_lines([attrs.evolve(PRIMARY, uptime_s=seconds)], USAGE_COLUMNS, width=None)[1]
        assert row.endswith(f"  {text}")
