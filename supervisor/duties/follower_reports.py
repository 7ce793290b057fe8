"""Reads the reports that all followers write to the hash `cdc:followers`.

Any client can write to the hash, so its size is limited and every field is validated.
"""

import contextlib
import json
from typing import TYPE_CHECKING, Any

import attrs

from pycluster.cluster.slots import key_slot
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.probe import execute, query_blocking
from pycluster.supervisor.monitoring.sample import NodeState, locate_node

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap

REPORTS_KEY = "cdc:followers"
REPORTS_MAX = 500
REPORT_CHARS_MAX = 16_384
NAME_CHARS_MAX = 63
DETAIL_CHARS_MAX = 1_000
LINES_MAX = 10
CLOCK_SKEW_MS_MAX = 60_000
"""A report with a time that is further in the future is invalid. It would hide its database's lag."""
SILENT_AFTER_S = 5.0
"""A follower reports once a second."""

STARTING, FOLLOWING, STANDBY, FAILED, STOPPED = "starting", "following", "standby", "failed", "stopped"
_OPTIONAL_FIELDS: dict[str, Any] = {"skipped": [], "skipped_count": 0, "repairs": {}}


@attrs.frozen(kw_only=True)
class FollowerReport:
    """The last report of one follower process.

    Attributes:
        detail: Why the follower is not following, or is not following some tables.
        age_s: The time since the report.
        lag_s: The age of the latest heartbeat that the follower has applied; None before the first.
        skipped: The first reasons why tables of the followed schemas are not followed.
        skipped_count: The number of all such reasons.
        repairs: The SQL for each table whose updates fail because of the follower's publication.
    """

    database: str
    host: str
    pid: int
    state: str
    detail: str
    age_s: float
    lag_s: float | None
    changed_rows: int
    generations: int
    skipped: tuple[str, ...] = ()
    skipped_count: int = 0
    repairs: dict[str, str] = attrs.Factory(dict)

    @property
    def notes(self) -> list[str]:
        """The lines about the tables that a working follower does not follow."""
        lines = [self.detail] if self.detail else []
        lines += [f"skipped: {each}" for each in self.skipped]
        if (more := self.skipped_count - len(self.skipped)) > 0:
            lines.append(f"skipped: {more} more; see the follower's log")
        return lines

    @property
    def is_alive(self) -> bool:
        """Whether the process is still reporting."""
        return self.state != STOPPED and self.age_s < SILENT_AFTER_S


def report_holders(config: ClusterConfig, cluster_map: ClusterMap) -> list[NodeState[Any]]:
    """Return the `key_holders` of the hash."""
    return key_holders(config, cluster_map, REPORTS_KEY)


def key_holders(config: ClusterConfig, cluster_map: ClusterMap, key: str) -> list[NodeState[Any]]:
    """Return the primary that owns `key` in each keyspace: the sharded one and those of single ports."""
    slot = key_slot(key.encode())
    return [
        locate_node(config, cluster_map.addressed_member(shard.primary_id), shard.plain_port)
        for shard in cluster_map.shards
        if shard.plain_port or any(each.start <= slot <= each.end for each in shard.slots)
    ]


def read_reports(node: NodeState[Any]) -> list[FollowerReport]:
    """Return the valid reports on a node of `report_holders`. Blocks. Raises `ProbeError`."""
    return query_blocking(node.target, _REPORTS_QUERY) if query_blocking(node.target, EXISTS_QUERY) else []


def delete_reports(node: NodeState[Any], host: str, pid: int) -> None:
    """Delete the reports of a process that has exited. Blocks. Raises `ProbeError`."""
    for field, text in query_blocking(node.target, Query([_SCAN_COMMAND], _parse_fields)):
        with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):  # not a report
            fields = json.loads(text)
            if (fields["host"], fields["pid"]) == (host, pid):
                execute(node.target, [("HDEL", REPORTS_KEY, field)])


def _parse_fields(replies: Replies) -> list[tuple[str, str]]:
    [page] = replies.values()
    if not isinstance(page, list):
        raise ProbeError(f"{page!s:.200}")
    return [*zip(page[1][::2], page[1][1::2], strict=True)]


def _parse_exists(replies: Replies) -> bool:
    [size] = replies.values()
    if isinstance(size, Exception):
        raise ProbeError(str(size))
    return size is not None


def _parse_reports(replies: Replies) -> list[FollowerReport]:
    time, page = replies.values()
    if not (isinstance(time, list) and isinstance(page, list)):
        raise ProbeError(f"{page!s:.200}")
    now_ms = int(time[0]) * 1_000 + int(time[1]) // 1_000
    reports = []
    for text in page[1][1 : 2 * REPORTS_MAX : 2]:
        with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):  # not a report
            reports.append(parse_report(text, now_ms))
    return reports


def parse_report(text: str, now_ms: int) -> FollowerReport:
    """Parse one value of the hash. Raises `ValueError`, `KeyError`, `TypeError` or `RecursionError`."""
    if len(text) > REPORT_CHARS_MAX:
        raise ValueError("the report is too long")
    fields = _OPTIONAL_FIELDS | json.loads(text)

    def number(name: str, limit: int = 2**63) -> int:
        if type(fields[name]) is not int or not 0 <= fields[name] <= limit:
            raise ValueError(f"invalid {name}")
        return int(fields[name])

    def age_s(name: str) -> float:
        return max(now_ms - number(name, now_ms + CLOCK_SKEW_MS_MAX), 0) / 1_000

    if fields["state"] not in (STARTING, FOLLOWING, STANDBY, FAILED, STOPPED) or not fields["database"]:
        raise ValueError("invalid state or database")
    if not isinstance(fields["repairs"], dict) or not isinstance(fields["skipped"], list):
        raise TypeError("invalid repairs or skipped")
    repairs = [*fields["repairs"].items()][:LINES_MAX]
    return FollowerReport(
        database=_printable(fields["database"], NAME_CHARS_MAX),
        host=_printable(fields["host"], 255),
        pid=number("pid"),
        state=fields["state"],
        detail=_printable(fields["detail"], DETAIL_CHARS_MAX),
        age_s=age_s("reported_ms"),
        lag_s=age_s("as_of_ms") if fields["as_of_ms"] else None,
        changed_rows=number("changed_rows"),
        generations=number("generations"),
        skipped=tuple(_printable(each, DETAIL_CHARS_MAX) for each in fields["skipped"][:LINES_MAX]),
        skipped_count=number("skipped_count"),
        repairs={_printable(table, 255): _printable(sql, DETAIL_CHARS_MAX) for table, sql in repairs},
    )


def _printable(text: object, chars_max: int) -> str:
    if not isinstance(text, str):
        raise TypeError("a field is not a string")
    return "".join(each if each.isprintable() else " " for each in text[:chars_max])


EXISTS_QUERY = Query([("MEMORY", "USAGE", REPORTS_KEY)], _parse_exists)
"""Whether the hash exists. Unlike `EXISTS`, it does not count as a keyspace miss."""
_SCAN_COMMAND = ("HSCAN", REPORTS_KEY, "0", "COUNT", str(REPORTS_MAX))
_REPORTS_QUERY = Query([("TIME",), _SCAN_COMMAND], _parse_reports)
