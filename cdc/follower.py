"""Connects to PostgreSQL and runs sessions, one after another, until the process is interrupted."""

import contextlib
import time
from typing import Any, Final, NoReturn

from pycluster.cdc.barriers import BarrierListener
from pycluster.cdc.errors import (
    ConfigurationError,
    FollowerError,
    NameInUseError,
    SchemaChangedError,
    SupersededError,
)
from pycluster.cdc.heartbeats import HeartbeatSender
from pycluster.cdc.maintainer import PublicationMaintainer
from pycluster.cdc.options import FollowerOptions
from pycluster.cdc.pgoutput import ChangeDecoder
from pycluster.cdc.plan import Plan, describe
from pycluster.cdc.publication import (
    has_permitted_changes,
    prepare_publication,
    read_plan,
    repair_publication,
)
from pycluster.cdc.publisher import Publisher
from pycluster.cdc.server_watch import ServerWatch
from pycluster.cdc.servers import connect_to_primary, connect_to_servers
from pycluster.cdc.session import CACHE_BUDGET, Session
from pycluster.cdc.status import StatusReporter
from pycluster.cdc.stream import ReplicationStream, describe_blocker
from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.freshness.subscription import Subscription
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff

RETRY_DELAY_S: Final = 0.05
RETRY_DELAY_S_MAX: Final = 2.0
REPAIR_INTERVAL_S: Final = 2
"""How often the catalog is read while the first slot waits, and no heartbeat can detect DDL."""
_DATABASE_SQL: Final = "SELECT oid, datname FROM pg_database WHERE datname = current_database()"


def check(options: FollowerOptions) -> Plan:
    """Check the database and the replicas without changing anything. Raises FollowerError."""
    with contextlib.ExitStack() as stack:
        control, listed = connect_to_primary(options)
        plan = read_plan(stack.enter_context(control), options.scope)
        if not plan.server_problems:
            connect_to_servers(stack, control, listed)
        return plan


class Follower:
    """A process's follower.

    Args:
        client: The client of the cache cluster.
        options: The arguments of `pycluster follow`.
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
        control, listed = connect_to_primary(options)
        plan = prepare_publication(stack.enter_context(control), options.scope, strict=is_starting)
        self._status.describe_plan(plan)
        if not plan.is_usable:
            raise _refusal(plan, is_starting=is_starting)
        servers = connect_to_servers(stack, control, listed)
        database_oid, dbname = control.query(_DATABASE_SQL)[0]
        subscription = Subscription(
            options.database,
            f"{servers.history.system}/{database_oid}",
            servers.history.timeline,
            plan.subscribed_tables,
            options.partitions,
            tuple(sorted({replica.identity for replica in servers.replicas})),
            dbname,
        )
        if self._is_superseded:  # a standby needs no slot until the other follower has stopped
            claim = Publisher(subscription, self._started_ms, servers.identity).begin_heartbeat()
            self._driver.run(claim, hurry=CACHE_BUDGET)
        slot_prefix = f"pycluster_{clock.new_token()}"
        watch = stack.enter_context(ServerWatch(control, slot_prefix))
        repaired_s = time.monotonic()

        def while_waiting(pid: str) -> None:
            nonlocal repaired_s
            watch.check()
            for replica in servers.replicas:
                replica.poll()  # an idle connection would time out
            if time.monotonic() > repaired_s + REPAIR_INTERVAL_S:
                self._status.describe_plan(repair_publication(control, options.scope))
                repaired_s = time.monotonic()
            if blocker := describe_blocker(control, pid):
                self._status.set_state(
                    "starting", f"waiting for open transactions that have written: {blocker}"
                )

        stream = ReplicationStream(servers.replication, slot_prefix, while_waiting)
        self._publisher = Publisher(subscription, self._started_ms, servers.identity)
        session = Session(
            control=control,
            stream=stream,
            replicas=servers.replicas,
            heartbeats=HeartbeatSender(control, options.scope, plan),
            maintainer=stack.enter_context(PublicationMaintainer(control, options.scope, plan, slot_prefix)),
            decoder=ChangeDecoder(plan.sources),
            publisher=self._publisher,
            driver=self._driver,
            barriers=self._barriers,
            watch=watch,
            status=self._status,
        )
        return stack.enter_context(contextlib.closing(session))


def _refusal(plan: Plan, *, is_starting: bool) -> FollowerError:
    """Return the error for a plan that is not usable."""
    message = describe(plan.problems)
    if plan.repairs:  # a follower that exited would no longer report the failing updates
        return FollowerError(message)
    if has_permitted_changes(plan) and not plan.server_problems and not (is_starting and plan.table_problems):
        return SchemaChangedError(message)  # a table is locked
    return ConfigurationError(message)
