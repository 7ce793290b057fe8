"""``FAILOVER``: a primary and one of its replicas swap roles without losing writes.

The primary pauses writes until a replica has caught up. It then connects to that replica with
``PSYNC ... FAILOVER``, which promotes the replica. Because their offsets are equal, the old primary and all
other replicas only need a partial resync. Writes continue while the replica builds its search indexes.
"""

import logging

import attrs
import trio

from pycluster.node._engine import Engine
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.primary_link import PrimaryAddress, PrimaryLink
from pycluster.node.replies import CommandError

log = logging.getLogger(__name__)


@attrs.frozen(kw_only=True)
class FailoverRequest:
    """The options of a ``FAILOVER`` command.

    Attributes:
        target: The replica to promote. None picks the first that catches up.
        timeout_ms: How long to wait for a replica to catch up. None waits indefinitely.
        force: Promote the target after the timeout, even if it is still behind or building an index.
    """

    target: PrimaryAddress | None = None
    timeout_ms: int | None = None
    force: bool = False


class Failover:
    """Executes a node's ``FAILOVER`` commands, one at a time, while :meth:`run` is running."""

    def __init__(self, engine: Engine, link: PrimaryLink, turns: TurnNotifier) -> None:
        self._engine = engine
        self._link = link
        self._turns = turns
        self._requested = trio.Event()
        self._request: FailoverRequest | None = None
        self._scope = trio.CancelScope()
        self._is_paused = False

    @property
    def is_running(self) -> bool:
        """Whether a failover is in progress."""
        return self._request is not None

    def begin(self, request: FailoverRequest) -> None:
        """Start a failover. Raises `CommandError` if that is not currently possible."""
        if self.is_running:
            raise CommandError("ERR FAILOVER already in progress.")
        state = self._engine.replication()
        if state["role"] == "replica":
            raise CommandError("ERR FAILOVER is not valid when server is a replica.")
        if not state["replicas"]:
            raise CommandError("ERR FAILOVER requires connected replicas.")
        if request.force and (request.timeout_ms is None or request.target is None):
            raise CommandError(
                "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
            )
        if request.target is not None:
            states = {replica["address"]: replica["state"] for replica in state["replicas"]}
            found = states.get(_format_address(request.target))
            if found is None:
                raise CommandError("ERR FAILOVER target HOST and PORT is not a replica.")
            if found != "online":
                raise CommandError("ERR FAILOVER target replica is not online.")
        self._request = request
        self._scope = trio.CancelScope()
        self._engine.set_failover_state("waiting-for-sync")
        self._set_paused(True)
        self._requested.set()

    def abort(self) -> None:
        """Abort the failover and remain the primary. Raises `CommandError` if none is in progress."""
        if not self.is_running:
            raise CommandError("ERR No failover in progress.")
        self._scope.cancel()
        self._finish("cancelled by FAILOVER ABORT")

    async def run(self) -> None:
        """Execute failovers until cancelled."""
        while True:
            await self._requested.wait()
            self._requested = trio.Event()
            if self._request is not None:
                with self._scope:
                    await self._execute(self._request)

    async def _execute(self, request: FailoverRequest) -> None:
        target = await self._wait_for_ready_replica(request)
        if target is None:
            self._finish("no replica caught up and completed its search indexes before the timeout")
            return
        self._set_paused(True)
        log.info("failing over to %s", target)
        self._engine.set_failover_state("failover-in-progress")
        error = await self._link.promote_replica(target)
        self._finish(error)

    async def _wait_for_ready_replica(self, request: FailoverRequest) -> PrimaryAddress | None:
        """Return a replica that has all data and complete indexes. On timeout, return the forced target or
        None.
        """
        found: list[str] = []

        def has_ready_replica() -> bool:
            if self._request is not request:
                # The failover was aborted after this task had been woken, so writes must not pause again.
                return False
            state = self._engine.replication()
            candidates = [
                replica
                for replica in state["replicas"]
                if request.target is None or replica["address"] == _format_address(request.target)
            ]
            indexed = [replica for replica in candidates if not replica["is_indexing"]]
            self._set_paused(bool(indexed) or not candidates)
            found[:] = [replica["address"] for replica in indexed if replica["offset"] >= state["offset"]]
            return bool(found)

        timeout_s = float("inf") if request.timeout_ms is None else request.timeout_ms / 1_000
        with trio.move_on_after(timeout_s):
            await self._turns.wait_until(has_ready_replica)
        if found:
            host, _, port = found[0].rpartition(":")
            return PrimaryAddress(host, int(port))
        return request.target if request.force else None

    def _set_paused(self, is_paused: bool) -> None:
        if is_paused and not self._is_paused:
            self._engine.pause_writes("handover")
        elif self._is_paused and not is_paused:
            self._engine.resume_writes("handover")
        self._is_paused = is_paused

    def _finish(self, failure: str | None) -> None:
        if failure is not None:
            log.warning("failover aborted, this node remains the primary: %s", failure)
            self._link.become_primary()
        self._request = None
        self._engine.set_failover_state("no-failover")
        self._set_paused(False)


def _format_address(address: PrimaryAddress) -> str:
    return f"{address.host}:{address.port}"
