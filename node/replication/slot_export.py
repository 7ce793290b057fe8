"""Exports slots from this node's shard to another shard, as directed by the coordinator.

Once started, an export lasts until its import is removed from the cluster map, whatever happens to the
connection or the bus. Paused writes must not resume before then.
"""

import logging
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

import trio

from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.messages.local import TopologyUpdate
from pycluster.cluster.slots import is_subset, to_bitmap
from pycluster.cluster.view import NodeRecord
from pycluster.node._engine import Engine, EngineError
from pycluster.node.process.memory_report import estimate_size
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.handshake import HandshakeError, NotReadyError
from pycluster.node.replication.import_link import MigrationTarget, open_import_link
from pycluster.node.replication.link_stream import LinkStream
from pycluster.node.replication.primary_link import PrimaryAddress, describe_error
from pycluster.runtime.sockets.tcp_links import ATTEMPT_INTERVAL_S, root_cause

if TYPE_CHECKING:
    pass

log = logging.getLogger(__name__)

REPORT_INTERVAL_S = 0.05
"""How often progress is reported to the coordinator. Completion is reported immediately."""

TARGET_READY_TIMEOUT_S = 0.5
"""The longest time that paused clients wait for the target to learn that it owns the slots. This normally
takes milliseconds.
"""

RETRY_INTERVAL_S = 0.01
CONNECT_TIMEOUT_S = 10.0
"""How long to keep retrying while the target is unreachable or does not know about the import yet."""


class SlotExport:
    """Exports slots, one migration at a time, while :meth:`run` is running.

    Args:
        engine: The node's engine.
        turns: Used to recheck the engine after each event-loop iteration.
    """

    def __init__(self, engine: Engine, turns: TurnNotifier) -> None:
        self._engine = engine
        self._turns = turns
        self.on_change: Callable[[], None] = lambda: None
        """Called when there is new progress to report."""
        self._directive: ExportDirective | None = None
        self._destinations: Mapping[int, MigrationTarget] = {}
        self._number: int | None = None
        self._active_directive: ExportDirective | None = None
        self._is_started = False
        self._pause_version = 0
        self._error = ""
        self._changed = trio.Event()

    def report(self) -> ExportReport | None:
        """Return the export's progress, or None if there is no export."""
        if self._number is None or not (self._is_started or self._error):
            return None
        state = self._engine.export_state() if self._is_started else None
        if state is None:
            # The export ends as soon as the cluster map change is applied on this node.
            return ExportReport(import_id=self._number, problem=self._error or "the export has ended")
        return ExportReport(
            import_id=self._number,
            keys_total=state["keys_total"],
            keys_sent=state["keys_sent"],
            bytes_behind=state["bytes_behind"],
            pause_version=self._pause_version,
            is_caught_up=state["is_level"] and self._pause_version > 0,
            problem=state["problem"] or "",
        )

    def handle_directive(self, directive: ExportDirective) -> None:
        """Handle a directive from the coordinator. It replaces the previous one."""
        self._directive = directive
        self._handle_change()

    def handle_imports(self, destinations: Mapping[int, MigrationTarget]) -> None:
        """Apply the pending imports of slots that this incarnation owns. The engine must already have the new
        topology.
        """
        if destinations != self._destinations:
            self._destinations = destinations
            if self._number not in destinations:
                # End the export now instead of waiting for the task to be scheduled, because clients are
                # paused.
                self._stop_export()
            self._handle_change()

    async def wait_for_target(self, update: TopologyUpdate) -> None:
        """Wait until this view delta may be applied.

        If the delta assigns the paused slots to the target, the target must apply the delta first. Otherwise
        the target would redirect clients back here. The target closes the connection once it serves the
        slots.
        """
        directive = self._active_directive
        if (
            self._pause_version
            and directive is not None
            and any(_took_over_slots(node, directive) for node in update.nodes)
        ):
            with trio.move_on_after(TARGET_READY_TIMEOUT_S):
                await self._turns.wait_until(self._is_export_stopped)

    async def run(self) -> None:
        """Export the requested slots until cancelled."""
        while True:
            directive = self._directive
            if directive is None or directive.import_id not in self._destinations:
                await self._changed.wait()
                continue
            self._number, self._active_directive = directive.import_id, directive
            async with trio.open_nursery() as tasks:
                tasks.start_soon(self._run_export, directive, self._destinations[directive.import_id].node)
                while directive.import_id in self._destinations:
                    await self._changed.wait()
                tasks.cancel_scope.cancel()
            # Deliberately skipped on shutdown: paused writes would execute here although the slots may have
            # moved.
            self._stop_export()
            self._number = self._active_directive = None
            self._pause_version, self._error = 0, ""
            log.info("migration of slots %s has ended", _format_slots(directive))
            self._directive = None if self._directive is directive else self._directive
            self.on_change()

    def _stop_export(self) -> None:
        """Stop the export, if any, and resume writes."""
        if self._is_started:
            self._engine.end_export()
            self._is_started = False

    def _is_export_stopped(self) -> bool:
        state = self._engine.export_state()
        return state is None or state["problem"] is not None

    def _handle_change(self) -> None:
        """Synchronously pause or resume writes as directed, then wake the export task."""
        destination = None if self._number is None else self._destinations.get(self._number)
        if destination is not None and self._is_started:
            if self._pause_version and destination.since > self._pause_version:
                self._engine.resume_slots()
                self._pause_version = 0
            directive = self._directive
            if (
                directive is not None
                and directive.import_id == self._number
                and directive.pause_version == destination.since
            ):
                self._engine.pause_slots()
                self._pause_version = directive.pause_version
        self._changed.set()
        self._changed = trio.Event()

    async def _run_export(self, directive: ExportDirective, node: PrimaryAddress) -> None:
        if (
            directive.bytes_max
            and (size := estimate_size(self._engine, directive.slots)) > directive.bytes_max
        ):
            self._error = (
                f"OOM: the keys of slots {_format_slots(directive)} take about {size} bytes, but {node} has "
                f"room for {directive.bytes_max}; raise its memory limit"
            )
            self.on_change()
            return
        try:
            stream, received = await self._connect(directive, node)
            try:
                slots = to_bitmap(directive.slots)
                stream.transfer_tls(self._engine)
                self._engine.export_slots(stream.socket.fileno(), slots=slots, received=received)
            finally:
                # The engine has duplicated the socket.
                stream.socket.close()
        except (EngineError, HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
            self._error = f"cannot migrate the slots to {node}: {describe_error(exc)}"
            log.warning("%s", self._error)
            self.on_change()
            return
        self._is_started = True
        log.info("migrating slots %s to %s", _format_slots(directive), node)
        self._handle_change()
        while True:
            self.on_change()
            await trio.sleep(REPORT_INTERVAL_S)

    async def _connect(self, directive: ExportDirective, node: PrimaryAddress) -> tuple[LinkStream, bytes]:
        """Connect to the target, retrying because it may learn of the import slightly later than this
        node, or be unreachable for a while.
        """
        deadline = trio.current_time() + CONNECT_TIMEOUT_S
        while True:
            try:
                return await open_import_link(
                    self._engine, node, self._engine.secret, directive.import_id, timeout_s=CONNECT_TIMEOUT_S
                )
            except NotReadyError:
                if trio.current_time() >= deadline:
                    raise
                await trio.sleep(RETRY_INTERVAL_S)
            except OSError as exc:
                if trio.current_time() >= deadline or isinstance(root_cause(exc), ConnectionRefusedError):
                    raise
                await trio.sleep(ATTEMPT_INTERVAL_S)


def _took_over_slots(node: NodeRecord, directive: ExportDirective) -> bool:
    """Return whether `node` is another node that owns the exported slots."""
    return node.node_id != directive.incarnation.node_id and is_subset(directive.slots, node.slots)


def _format_slots(directive: ExportDirective) -> str:
    return " ".join(map(str, directive.slots))
