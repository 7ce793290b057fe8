"""The state and lag of each followed database, for `status`, `doctor` and the metrics."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Any

import attrs

from pycluster.supervisor.duties.follower_reports import (
    FOLLOWING,
    FollowerReport,
    read_reports,
    report_holders,
)
from pycluster.supervisor.duties.follower_settings import FollowerSettings, configuration_error
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import map_concurrently
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.sample import NodeState
from pycluster.supervisor.wording import pluralize

LAG_WARNING_S = 5.0
DATABASES_MAX = 50
"""The limit for each keyspace, which also bounds the number of time series."""

OK, LAGGING, DOWN, UNKNOWN = "ok", "lagging", "down", "unknown"


@attrs.frozen(kw_only=True)
class FollowedDatabase:
    """A database that has followers, or had them until they stopped.

    Attributes:
        port: The Redis or plain port whose keyspace the followers use; 0 for the sharded keyspace.
        state: `ok`, `lagging`, `down` if no follower is following, or `unknown` if the reports are
            unreadable.
        lag_s: The age of the latest applied heartbeat; None if there has been none.
        problem: Why the database is down or its state is unknown.
        is_supervised: Whether this host's supervisor runs one of the followers.
        configuration_error: The message with which the supervised follower refuses to start.
    """

    name: str
    port: int = 0
    state: str
    lag_s: float | None = None
    problem: str = ""
    is_supervised: bool = False
    configuration_error: str = ""
    followers: tuple[FollowerReport, ...] = ()

    @property
    def label(self) -> str:
        """The name for messages."""
        return f"database {self.name}" + (f" at port {self.port}" if self.port else "")

    @property
    def following_count(self) -> int:
        """The number of followers that are applying changes."""
        return sum(each.is_alive and each.state == FOLLOWING for each in self.followers)

    @property
    def active(self) -> FollowerReport | None:
        """The latest report of a follower that is applying changes."""
        return next((each for each in self.followers if each.is_alive and each.state == FOLLOWING), None)

    @property
    def repairs(self) -> dict[str, str]:
        """The SQL for each table whose updates fail, from the latest live follower that reports any."""
        return next((each.repairs for each in self.followers if each.is_alive and each.repairs), {})

    @property
    def summary(self) -> str:
        """The state and the lag as a phrase."""
        lag = "" if self.lag_s is None else f", lag {self.lag_s:.1f} s"
        if self.state == UNKNOWN:
            return f"lag unknown: {self.problem}"
        if self.state == DOWN:
            since = "" if self.lag_s is None else f" for {self.lag_s:.1f} s"
            return f"not followed{since}, so cached calls run their loaders: {self.problem}"
        followed = f"{pluralize(self.following_count, 'follower')}{lag}"
        return followed if self.state == OK else f"{followed}, so calls with a lower max_lag bypass the cache"

    def lines(self) -> Iterator[str]:
        """Yield the lines for `status`."""
        yield f"{self.label}: {self.summary}"
        for table, sql in self.repairs.items():
            yield f"  UPDATE and DELETE on {table} fail; run in PostgreSQL: {sql}"
        yield from (f"  {line}" for line in (self.active.notes if self.active else ()))
        if self.configuration_error:
            yield "this host's follower cannot start:"
            yield from (f"  {line}" for line in self.configuration_error.splitlines())


def followed_databases(host: HostState, silent: Collection[str] = ()) -> list[FollowedDatabase]:
    """Return the databases with reports or a supervised follower, skipping `silent` node ids. Blocks."""
    error = configuration_error(host.directory)
    try:
        settings = FollowerSettings.load(host.directory)
        supervised = settings.name if settings else None
    except SupervisorError as exc:
        supervised, error = host.directory.follower_settings_file.name, str(exc)

    def read(node: NodeState[Any]) -> list[FollowedDatabase]:
        port = node.plan.plain_port
        expected = None if port else supervised
        try:
            return summarize(read_reports(node), port, expected)
        except ProbeError as exc:
            problem = f"cannot read the followers' reports from {node.name}: {exc}"
            return [FollowedDatabase(name=expected, state=UNKNOWN, problem=problem)] if expected else []

    holders = report_holders(host.config, host.saved.committed_map) if host.saved else []
    holders = [each for each in holders if each.plan.node_id not in silent]
    found = [database for databases in map_concurrently(read, holders) for database in databases]
    return [
        attrs.evolve(each, is_supervised=True, configuration_error=error)
        if (each.name, each.port) == (supervised, 0)
        else each
        for each in found
    ]


def summarize(reports: Sequence[FollowerReport], port: int, expected: str | None) -> list[FollowedDatabase]:
    """Group the reports of one keyspace. The database `expected` is included even without a report."""
    groups: defaultdict[str, list[FollowerReport]] = defaultdict(list, {expected: []} if expected else {})
    for report in sorted(reports, key=lambda each: each.age_s):
        groups[report.database].append(report)
    return [_summarize_one(name, port, groups[name]) for name in sorted([*groups][:DATABASES_MAX])]


def _summarize_one(name: str, port: int, reports: list[FollowerReport]) -> FollowedDatabase:
    lag_s = min((each.lag_s for each in reports if each.lag_s is not None), default=None)
    database = FollowedDatabase(name=name, port=port, state=OK, lag_s=lag_s, followers=tuple(reports))
    if database.following_count:
        is_current = lag_s is not None and lag_s <= LAG_WARNING_S
        return database if is_current else attrs.evolve(database, state=LAGGING)
    if not reports:
        return attrs.evolve(database, state=DOWN, problem="no follower has reported")
    latest = next((each for each in reports if each.is_alive), reports[0])
    age = "" if latest.is_alive else f" {latest.age_s:.0f} s ago"
    problem = f"pid {latest.pid} on {latest.host} reported `{latest.state}`{age}"
    return attrs.evolve(database, state=DOWN, problem=": ".join(filter(None, (problem, latest.detail))))
