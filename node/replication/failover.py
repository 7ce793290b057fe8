"""``FAILOVER``: a primary and one of its replicas swap roles without losing writes.

The primary pauses writes until a replica has caught up. It then connects to that replica with
``PSYNC ... FAILOVER``, which promotes the replica. Because their offsets are equal, the old primary and all
other replicas only need a partial resync.
"""

import logging
from typing import TYPE_CHECKING

import attrs
import trio

from pycluster.node._engine import Engine
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.primary_link import PrimaryAddress, PrimaryLink
from pycluster.node.replies import CommandError

if TYPE_CHECKING:
    pass

log = logging.getLogger(__name__)


@attrs.frozen(kw_only=True)
class FailoverRequest:
    """The options of a ``FAILOVER`` command.

    Attributes:
        target: The replica to promote. None picks the first that catches up.
        timeout_ms: How long to wait for a replica to catch up. None waits indefinitely.
        force: Promote the target after the timeout, even if it is still behind.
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
        self._engine.pause_writes("handover")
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
        target = await self._wait_for_caught_up_replica(request)
        if target is None:
            self._finish("no replica caught up before the timeout")
            return
        log.info("failing over to %s", target)
        self._engine.set_failover_state("failover-in-progress")
        error = await self._link.promote_replica(target)
        self._finish(error)

    async def _wait_for_caught_up_replica(self, request: FailoverRequest) -> PrimaryAddress | None:
        """Wait for a replica to catch up and return it. On timeout, return the forced target or None."""
        found: list[PrimaryAddress] = []

        def has_caught_up_replica() -> bool:
            state = self._engine.replication()
            target_address = request.target and _format_address(request.target)
            found[:] = [
                PrimaryAddress(
                    replica["address"].rpartition(":")[0], int(replica["address"].rpartition(":")[2])
                )
                for replica in state["replicas"]
                if replica["offset"] >= state["offset"] and target_address in (None, replica["address"])
            ]
            return bool(found)

        timeout_s = float("inf") if request.timeout_ms is None else request.timeout_ms / 1_000
        with trio.move_on_after(timeout_s):
            await self._turns.wait_until(has_caught_up_replica)
        if found:
            return found[0]
        return request.target if request.force else None

    def _finish(self, failure: str | None) -> None:
        if failure is not None:
            log.warning("failover aborted, this node remains the primary: %s", failure)
            self._link.become_primary()
        self._request = None
        self._engine.set_failover_state("no-failover")
        self._engine.resume_writes("handover")


def _format_address(address: PrimaryAddress) -> str:
    return f"{address.host}:{address.port}"
