"""The followers' reports, which any client can write, and the state that follows from them."""

import json
from typing import Any

import pytest

from pycluster.runtime.secret_settings import redact_args
from pycluster.supervisor.duties.follower_lag import DATABASES_MAX, summarize
from pycluster.supervisor.duties.follower_reports import DETAIL_CHARS_MAX, FollowerReport, parse_report

NOW_MS = 1_000_000


def report(**changes: Any) -> FollowerReport:
    fields = {"database": "shop", "host": "a", "pid": 1, "state": "following", "detail": ""}
    counts = {"reported_ms": NOW_MS, "as_of_ms": NOW_MS - 200, "changed_rows": 0, "generations": 0}
    return parse_report(json.dumps(fields | counts | changes), NOW_MS)


@pytest.mark.parametrize(
    ("reports", "state", "lag_s"),
    [
        ([], "down", None),
        ([report()], "ok", 0.2),
        ([report(as_of_ms=NOW_MS - 9_000)], "lagging", 9.0),
        ([report(state="stopped")], "down", 0.2),
        ([report(state="failed", as_of_ms=0)], "down", None),
        ([report(reported_ms=NOW_MS - 9_000, as_of_ms=NOW_MS - 9_000)], "down", 9.0),
        ([report(reported_ms=1, as_of_ms=1), report()], "ok", 0.2),
    ],
)
def test_most_recent_follower_decides_the_state(reports, state, lag_s):
    [database] = summarize(reports, 0, "shop")
    assert (database.state, database.lag_s) == (state, lag_s)


@pytest.mark.parametrize(
    "changes",
    [
        {"as_of_ms": 2 * NOW_MS},
        {"as_of_ms": float("nan")},
        {"pid": -1},
        {"state": []},
        {"host": "x" * 20_000},
    ],
)
def test_invalid_report_is_rejected(changes):
    with pytest.raises(ValueError, match=r"invalid|too long"):
        report(**changes)


def test_text_is_shortened_and_printable():
    detail = report(detail="\ud800\n\x1b" + "x" * 5_000).detail
    assert (len(detail), detail.isprintable()) == (DETAIL_CHARS_MAX, True)


def test_number_of_databases_is_limited_without_dropping_the_supervised_one():
    names = [each.name for each in summarize([report(database=str(n)) for n in range(99)], 0, "shop")]
    assert (len(names), "shop" in names) == (DATABASES_MAX, True)


def test_connection_strings_are_removed_from_the_supervisors_command_line():
    args = [
        b"up",
        b"--follow",
        b"host=db password=x",
        b"--follow-replica=password=x",
        b"--follow-table",
        b"t",
    ]
    assert b" ".join(redact_args(args)) == b"up --follow *** --follow-replica=*** --follow-table t"
