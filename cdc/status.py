"""Writes a follower's state to the cache cluster, where `status`, `doctor` and the metrics read it."""

import itertools
import json
import logging
import os
import re
import socket
import threading
from collections.abc import Iterator
from typing import Any, Final, Literal, Self

from pycluster.cdc.errors import ConfigurationError
from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns.freshness.subscription import DatabaseKeys
from pycluster.runtime import clock
lazy from pycluster.cdc.plan import Plan

log = logging.getLogger(__name__)

FOLLOWERS_KEY: Final = "cdc:followers"
REPORT_INTERVAL_S: Final = 1
EXPIRY_MS: Final = 60_000
ALIVE_MS: Final = 5_000
"""A follower that has reported within this time, and has not stopped, counts as running."""
STOP_TIMEOUT_S: Final = 2
DETAIL_CHARS_MAX: Final = 2_000
TABLES_MAX: Final = 10
"""The number of skipped tables, and of failing tables, that a report lists. The log has all of them."""

type State = Literal["starting", "following", "standby", "failed", "stopped"]


class StatusReporter:
    """A thread that reports inside the `with` block, also while the follower waits for PostgreSQL.

    Attributes:
        as_of_ms: The latest reference time that all leases have reached, or 0.
        changed_rows: The number of row changes since the process started.
        generations: The number of times that a partition's dependent values were discarded.
    """

    def __init__(self, client: Cluster[Any], name: str) -> None:
        self.as_of_ms = self.changed_rows = self.generations = 0
        self._client, self._name, self._field = client, name, f"{name}/{clock.new_token()}"
        self._state: tuple[State, str] = ("starting", "")
        self._plan: Plan | None = None
        self._plan_fields: dict[str, object] = {}
        self._changed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="status", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.set_state("stopped", str(exc_info[1]) if isinstance(exc_info[1], ConfigurationError) else "")
        self._thread.join(STOP_TIMEOUT_S)

    def set_state(self, state: State, detail: str = "") -> None:
        """Report a state, and log it if it is new. `detail` must not contain secrets."""
        if (state, detail) != self._state:
            self._state = (state, detail)
            self._changed.set()
            if state != "stopped":
                level = logging.WARNING if detail else logging.INFO
                log.log(level, "%s: %s%s", self._name, state, detail and f": {' '.join(detail.splitlines())}")

    def describe_plan(self, plan: Plan) -> None:
        """Report the tables that are skipped or whose updates fail, and log each new problem."""
        if plan is self._plan:
            return
        known = {*self._plan.skipped, *self._plan.repairs.values()} if self._plan else set()
        self._plan = plan
        for prefix, problems in (("skipped: ", plan.skipped), ("", plan.repairs.values())):
            for problem in problems:
                if problem not in known:
                    log.warning("%s: %s%s", self._name, prefix, problem.summary)
        repairs = itertools.islice(plan.repairs.items(), TABLES_MAX)
        self._plan_fields = {
            "skipped": [one.summary[:500] for one in plan.skipped[:TABLES_MAX]],
            "skipped_count": len(plan.skipped),
            "repairs": {table: " ".join(problem.statements) for table, problem in repairs},
        }
        self._changed.set()

    def _run(self) -> None:
        has_failed = False
        while True:
            self._changed.clear()
            state, detail = self._state
            try:
                self._report(state, detail)
                has_failed = False
            except ClusterError as exc:
                if not has_failed:
                    log.warning("cannot report the follower's status: %s", exc)
                has_failed = True
            if state == "stopped":
                return
            self._changed.wait(REPORT_INTERVAL_S)

    def _report(self, state: State, detail: str) -> None:
        as_of_ms, now_ms = self.as_of_ms, _now_ms(self._client)
        fields = {
            "database": self._name,
            "host": socket.gethostname(),
            "pid": os.getpid(),
            "state": state,
            "detail": " ".join(detail.splitlines())[:DETAIL_CHARS_MAX],
            "reported_ms": now_ms,
            "as_of_ms": as_of_ms,
            "changed_rows": self.changed_rows,
            "generations": self.generations,
            **self._plan_fields,
        }
        text = json.dumps(fields, ensure_ascii=False).encode(errors="replace")
        self._client.execute("HSET", FOLLOWERS_KEY, self._field, text, repeatable=True)
        for field, _state, reported_ms in _read_reports(self._client, self._name):
            if reported_ms < now_ms - EXPIRY_MS:
                self._client.execute("HDEL", FOLLOWERS_KEY, field, repeatable=True)


def forget(client: Cluster[Any], database: DatabaseKeys) -> int:
    """Remove a database's reports and keys, and return their number.

    Raises:
        ConfigurationError: a follower of the database is running.
        ClusterError: the cluster is unavailable.
    """
    reports, now_ms = list(_read_reports(client, database.name)), _now_ms(client)
    if any(state != "stopped" and at_ms > now_ms - ALIVE_MS for _field, state, at_ms in reports):
        raise ConfigurationError(
            f"a follower of {database.name} has run within the last {ALIVE_MS // 1_000} s; stop it first"
        )
    count: int = client.unlink(database.subscription, database.holder, database.primary, database.barriers)
    is_own = re.compile(rb"cdc:\{[^}]*\}:" + re.escape(database.name.encode()) + b":").match
    keys = filter(is_own, client.scan_iter("cdc:{*", count=1_000))
    while some := list(itertools.islice(keys, 1_000)):
        count += client.unlink(*some)
    return count + sum(client.execute("HDEL", FOLLOWERS_KEY, field) for field, _state, _at_ms in reports)


def _read_reports(client: Cluster[Any], name: str) -> Iterator[tuple[bytes, str, int]]:
    """Yield the field, the state and the time of each report of a database."""
    for field, value in client.hgetall(FOLLOWERS_KEY).items():
        if field.startswith(f"{name}/".encode()):
            try:
                report = json.loads(value)
                yield field, report["state"], int(report["reported_ms"])
            except ValueError, LookupError, TypeError:
                yield field, "stopped", 0  # an unreadable report counts as expired


def _now_ms(client: Cluster[Any]) -> int:
    seconds, microseconds = client.execute("TIME")
    return int(seconds) * 1_000 + int(microseconds) // 1_000
