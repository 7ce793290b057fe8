"""Connects to PostgreSQL and runs sessions, one after another, until the process is interrupted."""

from __future__ import annotations

import contextlib
import time
from typing import Any, Final, NoReturn

from pycluster.cdc.barriers import BarrierListener
from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import (
    ConfigurationError,
    FollowerError,
    NameInUseError,
    SchemaChangedError,
    SupersededError,
)
from pycluster.cdc.heartbeats import HeartbeatSender
from pycluster.cdc.options import FollowerOptions
from pycluster.cdc.pgoutput import ChangeDecoder
from pycluster.cdc.plan import Plan, describe
from pycluster.cdc.publication import has_permitted_changes, prepare_publication, read_plan
from pycluster.cdc.publisher import Publisher
from pycluster.cdc.replicas import Replica
from pycluster.cdc.server_watch import SERVER_IDENTITY_SQL, ServerWatch
from pycluster.cdc.session import CACHE_BUDGET, Session
from pycluster.cdc.status import StatusReporter
from pycluster.cdc.stream import ReplicationStream, WalHistory, connect_for_replication, identify_system
from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns.freshness.subscription import Subscription
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff

RETRY_DELAY_S: Final = 0.05
RETRY_DELAY_S_MAX: Final = 2.0
_DATABASE_SQL: Final = "SELECT oid, datname FROM pg_database WHERE datname = current_database()"


def check(options: FollowerOptions) -> Plan:
    """Check the database and the replicas without changing anything. Raises FollowerError."""
    with contextlib.ExitStack() as stack:
        control = stack.enter_context(_connect_to_primary(options))
        plan = read_plan(control, options.scope)
        if not plan.server_problems:
            _connect_to_servers(stack, control, options)
        return plan


class Follower:
    """A process's follower.

    Args:
        client: The client of the cache cluster.
        options: What to follow.
    """

    def __init__(self, client: Cluster[Any], options: FollowerOptions) -> None:
        self._options, self._driver = options, BlockingDriver(client)
        self._status = StatusReporter(client, options.database.name)
        self._barriers = BarrierListener(client, options.database.barriers)
        self._publisher: Publisher | None = None
        self._is_superseded = False

    def run(self) -> NoReturn:
        """Follow through any outage. Raises ConfigurationError only before the first heartbeat."""
        backoff = ExponentialBackoff(RETRY_DELAY_S, RETRY_DELAY_S_MAX)
        with self._status as status:
            while True:
                as_of_ms = status.as_of_ms
                try:
                    with contextlib.ExitStack() as stack:
                        self._start_session(stack).run()
                except (FollowerError, ClusterError) as exc:
                    if isinstance(exc, (ConfigurationError, NameInUseError)) and not self._started_ms:
                        raise ConfigurationError(str(exc)) from None
                    self._is_superseded = isinstance(exc, SupersededError)
                    if self._is_superseded:
                        status.set_state("standby", str(exc))
                    else:
                        status.set_state(
                            "starting" if isinstance(exc, SchemaChangedError) else "failed", str(exc)
                        )
                if status.as_of_ms != as_of_ms:
                    backoff.reset()
                time.sleep(backoff.next_delay())

    @property
    def _started_ms(self) -> int:
        return 0 if self._publisher is None else self._publisher.started_ms

    def _start_session(self, stack: contextlib.ExitStack) -> Session:
        options, is_starting = self._options, not self._started_ms
        control = stack.enter_context(_connect_to_primary(options))
        plan = prepare_publication(control, options.scope, strict=is_starting)
        self._status.describe_plan(plan)
        if plan.server_problems or (is_starting and plan.table_problems):
            raise ConfigurationError(describe(plan.problems))
        if has_permitted_changes(plan):
            raise SchemaChangedError(describe(plan.problems))
        if plan.problems and (not plan.tables or (is_starting and not options.scope.schemas)):
            raise ConfigurationError(describe(plan.problems))
        replication, history, replicas = _connect_to_servers(stack, control, options)
        database_oid, dbname = control.query(_DATABASE_SQL)[0]
        tables = tuple(plan.tables.values())
        source = f"{history.system}/{database_oid}"
        subscription = Subscription(
            options.database, source, history.timeline, tables, options.partitions, len(replicas), dbname
        )
        if self._is_superseded:  # a standby needs no slot until the other follower has stopped
            self._driver.run(Publisher(subscription, self._started_ms).begin_heartbeat(), hurry=CACHE_BUDGET)
        slot = f"pycluster_{clock.new_token()}"
        watch = stack.enter_context(ServerWatch(control, slot))

        def report_wait(pid: str) -> None:
            watch.check()
            for replica in replicas:
                replica.poll()  # an idle connection would time out
            if blockers := control.query("SELECT unnest(pg_blocking_pids($1))", pid):
                blocker = "a prepared transaction" if blockers[0] == ["0"] else f"process {blockers[0][0]}"
                self._status.set_state(
                    "starting", f"waiting for open transactions that have written: {blocker}"
                )

        stream = ReplicationStream(replication, slot, report_wait)
        self._publisher = Publisher(subscription, self._started_ms)
        return Session(
            control=control,
            stream=stream,
            replicas=replicas,
            heartbeats=HeartbeatSender(control, options.scope, plan),
            decoder=ChangeDecoder(plan.sources),
            publisher=self._publisher,
            driver=self._driver,
            barriers=self._barriers,
            watch=watch,
            status=self._status,
        )


def _connect_to_primary(options: FollowerOptions) -> Connection:
    return Connection(options.primary.updated(target_session_attrs="primary"))


def _connect_to_servers(
    stack: contextlib.ExitStack, control: Connection, options: FollowerOptions
) -> tuple[Connection, WalHistory, list[Replica]]:
    """Open the replication connections to the primary and to the replicas."""
    replication = stack.enter_context(connect_for_replication(control.pinned_dsn()))
    if replication.query(SERVER_IDENTITY_SQL) != control.query(SERVER_IDENTITY_SQL):
        raise FollowerError(
            "two connections to the primary have reached different servers; connect without a load balancer"
        )
    history = identify_system(replication)
    connections = (stack.enter_context(connect_for_replication(dsn)) for dsn in options.replicas)
    return replication, history, [Replica(connection, history) for connection in connections]
