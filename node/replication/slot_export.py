"""Exports slots from this node's shard to another shard, as directed by the coordinator.

Once started, an export lasts until its import is removed from the cluster map, whatever happens to the
connection or the bus. Paused writes must not resume before then.
"""

import enum
import logging
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack

import attrs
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
from pycluster.node.replication.link_stream import LinkStream, open_link
from pycluster.node.replication.primary_link import PrimaryAddress, describe_error
from pycluster.node.replication.shard_persistence import has_persistence, persist_shard
from pycluster.node.replication.target_memory import TargetMemory
from pycluster.runtime.sockets.tcp_links import ATTEMPT_INTERVAL_S, root_cause

log = logging.getLogger(__name__)

REPORT_INTERVAL_S = 0.05
"""How often progress is reported to the coordinator. Completion is reported immediately."""

MEMORY_CHECK_INTERVAL_S = 0.005
"""How often a directive with a `bytes_max` tests for the cutover, before which it checks the target."""

TARGET_READY_TIMEOUT_S = 0.5
"""The longest time that paused clients wait for the target to learn that it owns the slots. This normally
takes milliseconds.
"""

RETRY_INTERVAL_S = 0.01
CONNECT_TIMEOUT_S = 10.0
"""How long to keep retrying while the target is unreachable or does not know about the import yet."""


class _Persistence(enum.Enum):
    """The progress of making the sent keys durable on the target. The cutover requires `DONE`."""

    NEEDED = enum.auto()
    RUNNING = enum.auto()
    DONE = enum.auto()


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
        self._pause_version = self._checked_version = 0
        self._persistence = _Persistence.NEEDED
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
        needs_check = self._active_directive is not None and self._active_directive.bytes_max > 0
        may_cut_over = self._is_memory_checked if needs_check else self._pause_version > 0
        return ExportReport(
            import_id=self._number,
            keys_total=state["keys_total"],
            keys_sent=state["keys_sent"],
            bytes_behind=state["bytes_behind"],
            pause_version=self._pause_version,
            is_caught_up=state["is_level"] and may_cut_over and self._persistence is _Persistence.DONE,
            is_persisting=self._persistence is _Persistence.RUNNING,
            problem=self._error or state["problem"] or "",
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
            self._pause_version, self._checked_version, self._error = 0, 0, ""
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
                and self._persistence is not _Persistence.RUNNING
            ):
                self._engine.pause_slots()
                self._pause_version = directive.pause_version
        self._changed.set()
        self._changed = trio.Event()

    async def _run_export(self, directive: ExportDirective, node: PrimaryAddress) -> None:
        size = estimate_size(self._engine, directive.slots) if directive.bytes_max else 0
        if size > directive.bytes_max:
            self._fail(
                f"OOM: the keys of slots {_format_slots(directive)} take about {size} bytes, but {node} has "
                f"room for {directive.bytes_max}; raise its memory limit"
            )
            return
        try:
            async with AsyncExitStack() as stack:
                memory = None
                stream, received = await self._connect(directive, node, size)
                # The engine duplicates the socket.
                with stream.socket:
                    if directive.bytes_max:
                        memory = await self._monitor_target(node, stack)
                    slots = to_bitmap(directive.slots)
                    stream.transfer_tls(self._engine)
                    self._engine.export_slots(stream.socket.fileno(), slots=slots, received=received)
                state = self._engine.export_state()
                is_on_disk = state is not None and state["keys_total"] > 0 and has_persistence(self._engine)
                self._persistence = _Persistence.NEEDED if is_on_disk else _Persistence.DONE
                self._is_started = True
                log.info("migrating slots %s to %s", _format_slots(directive), node)
                self._handle_change()
                if is_on_disk:
                    await self._wait_until_level()
                    await self._persist_on_target(directive.import_id)
                problem = await self._report_progress(memory)
        except (EngineError, HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
            self._fail(f"cannot migrate the slots to {node}: {describe_error(exc)}")
        else:
            self._fail(f"OOM: {node} {problem} during the migration; raise its memory limit")

    async def _wait_until_level(self) -> None:
        """Report progress until the target has caught up during a pause, and so has all keys."""
        while not self._is_level():
            self.on_change()
            with trio.move_on_after(REPORT_INTERVAL_S):
                while not self._pause_version:
                    await self._changed.wait()
                await self._turns.wait_until(self._is_level)

    def _is_level(self) -> bool:
        state = self._engine.export_state()
        return self._pause_version > 0 and state is not None and state["is_level"]

    async def _persist_on_target(self, import_id: int) -> None:
        """Resume writes while the target shard makes the keys durable.

        This pause may end without a new map version, because it was never reported as caught up.
        """
        target = self._destinations[import_id]
        self._engine.resume_slots()
        self._pause_version, self._persistence = 0, _Persistence.RUNNING
        self.on_change()
        if problem := await persist_shard(self._engine, target.node, target.replicas, needs_replicas=False):
            raise HandshakeError(problem)
        self._persistence = _Persistence.DONE
        if self._directive is not None and self._directive.import_id == self._number:
            # The backlog may have grown, so the coordinator must request the next pause.
            self._directive = attrs.evolve(self._directive, pause_version=0)

    async def _open_link(self, node: PrimaryAddress) -> LinkStream:
        with trio.fail_after(CONNECT_TIMEOUT_S):
            return await open_link(
                self._engine, node.host, node.port, is_member=True, local_peer=node.local_peer
            )

    async def _monitor_target(self, node: PrimaryAddress, stack: AsyncExitStack) -> TargetMemory:
        memory = TargetMemory(await stack.enter_async_context(await self._open_link(node)))
        with trio.fail_after(CONNECT_TIMEOUT_S):
            await memory.start(self._engine.secret)
        return memory

    async def _report_progress(self, memory: TargetMemory | None) -> str:
        """Report progress until cancelled, or until the target's `memory` has a problem. Return that."""
        while True:
            self.on_change()
            if memory is None or self._is_memory_checked:
                await trio.sleep(REPORT_INTERVAL_S)
                continue
            next_report_s = trio.current_time() + REPORT_INTERVAL_S
            while not self._is_memory_checked and trio.current_time() < next_report_s:
                await trio.sleep(MEMORY_CHECK_INTERVAL_S)
                state = self._engine.export_state()
                level_version = self._pause_version if state is not None and state["is_level"] else 0
                if level_version and (problem := await memory.check()):
                    return problem
                self._checked_version = level_version

    @property
    def _is_memory_checked(self) -> bool:
        """Whether the target's memory was checked after it had applied everything up to the current pause."""
        return self._checked_version == self._pause_version > 0

    def _fail(self, error: str) -> None:
        """Report an error, and stop sending unless that would resume paused writes."""
        log.warning("%s", error)
        self._error = error
        if not self._pause_version:
            self._stop_export()
        self.on_change()

    async def _connect(
        self, directive: ExportDirective, node: PrimaryAddress, size: int
    ) -> tuple[LinkStream, bytes]:
        """Connect to the target, retrying because it may learn of the import slightly later than this
        node, or be unreachable for a while.
        """
        deadline = trio.current_time() + CONNECT_TIMEOUT_S
        while True:
            try:
                return await open_import_link(
                    self._engine,
                    node,
                    self._engine.secret,
                    directive.import_id,
                    planned_bytes=size if directive.bytes_max else None,
                    ack_replicas=directive.ack_replicas,
                    timeout_s=CONNECT_TIMEOUT_S,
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
