"""Reacts to DDL in the background: updates the publication, and creates the slot of the next stream.

Both steps can block on the application's transactions, so the current stream keeps running meanwhile.
"""

import contextlib
import logging
import threading
from typing import Final, Self

import attrs

from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import FollowerError, SchemaChangedError
from pycluster.cdc.options import Scope
from pycluster.cdc.plan import Plan
from pycluster.cdc.publication import has_permitted_changes, prepare_publication
from pycluster.cdc.servers import require_server
from pycluster.cdc.stream import ReplicationStream, connect_for_replication, describe_blocker
from pycluster.client.patterns.freshness.subscription import SERVER_IDENTITY_SQL

log = logging.getLogger(__name__)

RETRY_DELAY_S: Final = 1


@attrs.frozen
class NextStream:
    """A stream that has not started yet, and the plan from before its slot was created."""

    stream: ReplicationStream
    plan: Plan


class PublicationMaintainer:
    """A thread that runs inside the `with` block. It has connections only while it has work.

    Args:
        control: The established connection to the primary. Only the constructor uses it.
        scope: The tables and schemas.
        plan: The plan of the current stream.
        slot_prefix: The start of the names of the session's slots.

    Attributes:
        plan: The plan after the latest update of the publication.
        blocker: The transaction that the next stream waits for, or an empty string.
    """

    def __init__(self, control: Connection, scope: Scope, plan: Plan, slot_prefix: str) -> None:
        self.plan = self._stream_plan = plan
        self.blocker = ""
        self._dsn, self._identity = control.pinned_dsn(), control.query(SERVER_IDENTITY_SQL)
        self._scope, self._slot_prefix = scope, slot_prefix
        self._next: NextStream | None = None
        self._restart_reason = ""
        self._woken, self._taken, self._is_stopped = threading.Event(), threading.Semaphore(0), False

    def __enter__(self) -> Self:
        threading.Thread(target=self._run, name="maintainer", daemon=True).start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._is_stopped = True
        self._woken.set()
        self._taken.release()

    def wake(self) -> None:
        """Request an update, because the catalog has changed."""
        self._woken.set()

    def take(self, received_lsn: int) -> NextStream | None:
        """Return the next stream once it can continue at `received_lsn`. The caller must close it.

        Raises:
            SchemaChangedError: the follower needs a new session instead.
        """
        if self._restart_reason:
            raise SchemaChangedError(self._restart_reason)
        if (ready := self._next) is None or received_lsn < ready.stream.first_lsn:
            return None
        self._next, self._stream_plan = None, ready.plan
        self._taken.release()
        return ready

    def _run(self) -> None:
        has_failed = False
        while not self._restart_reason:
            self._woken.wait(RETRY_DELAY_S if has_failed or has_permitted_changes(self.plan) else None)
            self._woken.clear()
            if self._is_stopped:
                return
            try:
                with Connection(self._dsn) as control:
                    require_server(control, self._identity)
                    self._update(control)
                has_failed = False
            except FollowerError as exc:
                if not has_failed and not self._is_stopped:
                    log.warning("cannot update the publication: %s", exc)
                has_failed = True

    def _update(self, control: Connection) -> None:
        self.plan = plan = prepare_publication(control, self._scope, strict=False)
        current = self._stream_plan
        if has_permitted_changes(plan) and not (plan.is_usable and current.names <= plan.names):
            return  # a table is locked, and a subscription without it would discard all cached values
        if not plan.is_usable:
            self._restart_reason = "no table can be followed any more"
        elif (
            not current.names == plan.names == plan.covered_by(current)
            or plan.catalog.tenant_relations != current.catalog.tenant_relations
        ):
            try:
                self._create_stream(control, plan)
            except FollowerError as exc:  # the server may have no second slot or WAL sender
                self._restart_reason = f"cannot create a second slot, so caching pauses: {exc}"

    def _create_stream(self, control: Connection, plan: Plan) -> None:
        """Create a slot, and wait until the session has taken its stream or has ended."""

        def while_waiting(pid: str) -> None:
            if self._is_stopped:
                raise FollowerError("the session has ended")
            self.blocker = describe_blocker(control, pid)
            if self._woken.is_set() or has_permitted_changes(self.plan):
                self._woken.clear()
                self.plan = prepare_publication(control, self._scope, strict=False)

        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(connect_for_replication(self._dsn))
            require_server(connection, self._identity)
            self._next = NextStream(ReplicationStream(connection, self._slot_prefix, while_waiting), plan)
            self.blocker = ""
            self._taken.acquire()
            if self._next is None:
                stack.pop_all()
