"""A simulated host: the real bus state machine with a simulated disk and clock."""

import random
from functools import partial
from typing import TYPE_CHECKING

import attrs
from simulation.processes import SimulatedNode
from simulation.slot_writers import InvariantViolationError

from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.controller.deposed import DeposedPrimaries
from pycluster.cluster.controller.node_health import CHECKS_PER_TIMEOUT, HelloRefusedError
from pycluster.cluster.controller.progress import ProgressMonitor
from pycluster.cluster.history.record import FailoverRecord, Observation
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.cluster.messages.incarnations import ExportDirective, FinalPosition, NodeDirective
from pycluster.cluster.messages.local import NodeMemory, NodeStats
from pycluster.cluster.step import Step

if TYPE_CHECKING:
    from simulation.world import World

NODE_CAPACITY_BYTES = 1 << 30
FAST_DISK_MS = 3.0
DISK_POLL_MS = 200


@attrs.define(eq=False)
class SimulatedHost:
    """One machine: a bus that may be down, a disk, and a drifting clock.

    `lease_unsafe_until` is set after the clock was suspended: until then, the host's nodes may rely on an
    expired lease. `impaired_at` is the last time at which :attr:`is_impaired` was true. `history` is the
    history file, and `changes` has the promotions that this host has committed. With
    `writes_wait_for_disk`, each client write delays the next one by `disk_ms`, as under `appendfsync always`.
    """

    world: World
    host_id: HostId
    disk: PersistentState
    core: Host | None = None
    zone: str = ""
    clock_rate: float = 1.0
    clock_offset: float = 0.0
    lease_unsafe_until: float = 0.0
    impaired_at: float = float("-inf")
    started_at: float = 0.0
    disk_ms: float = FAST_DISK_MS
    writes_wait_for_disk: bool = False
    is_disk_full: bool = False
    is_stopped: bool = False
    is_destroyed: bool = False
    lease_until_ms: int | None = None
    history: list[FailoverRecord] = attrs.field(factory=list)
    changes: list[PrimaryChange] = attrs.field(factory=list)
    _deposed: DeposedPrimaries = attrs.field(factory=DeposedPrimaries)
    _monitors: dict[Incarnation, ProgressMonitor] = attrs.field(factory=dict)
    _wake_at: float = float("inf")

    @property
    def now_ms(self) -> int:
        """The time on this host's clock."""
        return int(self.world.timeline.now * self.clock_rate + self.clock_offset)

    @property
    def has_valid_lease(self) -> bool:
        """Whether the lease that the bus last wrote to the shared page is still valid."""
        return self.lease_until_ms is None or self.now_ms < self.lease_until_ms

    @property
    def is_coordinator(self) -> bool:
        """Whether this host is the acting coordinator."""
        return self.core is not None and self.core.is_coordinator and not self.is_stopped

    @property
    def is_healthy(self) -> bool:
        """Whether other hosts can receive reports about this host's nodes."""
        return self.core is not None and not self.is_impaired

    @property
    def is_impaired(self) -> bool:
        """Whether the other hosts may have given up on this host, or a fault suppresses its reports.

        A restart of the bus or of the whole host is no impairment, unless it lasts until the host is fenced.
        """
        network, record = self.world.network, self.world.invariants.newest.hosts_by_id.get(self.host_id)
        # With a short node timeout, consecutive losses can drop everything that the host sends in that time.
        is_cut = network.loss_rate > 0 or any(self.host_id in pair for pair in network.cuts)
        return self.is_stopped or self.is_disk_full or is_cut or record is None or record.is_fenced

    def is_unimpaired_since(self, when: float) -> bool:
        """Whether the host has had no impairment from the time `when` until now."""
        return self.impaired_at < when and not self.is_impaired

    def set_clock_back(self, milliseconds: float) -> None:
        """Set the clock back by the time that the host was suspended."""
        self.clock_offset -= milliseconds * self.clock_rate
        self.lease_unsafe_until = self.world.timeline.now + 1.1 * LEASE_DURATION_MS

    def start(self) -> None:
        """Start the bus from the state on disk."""
        if self.is_destroyed:
            return
        self.started_at = self.world.timeline.now
        rng = random.Random(self.world.rng.random())
        self._deposed, self._monitors = DeposedPrimaries(), {}
        self.core = Host(self.disk, attrs.evolve(self.world.rules, zone=self.zone), rng, now_ms=self.now_ms)
        self.core.failovers.observe = lambda _change: Observation(unix_ms=int(self.world.timeline.now))
        self.core.failovers.skip_written(self.history)
        self.run_core()
        self.world.timeline.after(0, partial(self._check_nodes, self.core))
        for process in self.world.live_processes(self.host_id):
            # The supervisor reports the processes that it finds alive; they send their hello themselves.
            self.core.nodes.handle_started(process.incarnation, 1, unix_ms=0)
            self.world.timeline.after(5 + rng.random() * 20, partial(self.deliver_hello, process))

    def destroy(self) -> None:
        """Stop the bus and the nodes permanently."""
        self.core, self.is_destroyed = None, True
        for process in self.world.live_processes(self.host_id):
            self.world.kill(process.incarnation, restart=False)

    def receive(self, sender: HostId, message: object) -> None:
        """Deliver a message from another bus."""
        if self.core is None:
            return
        if self.is_stopped:
            # The socket buffers the message until the host resumes.
            self.world.timeline.after(100, partial(self.receive, sender, message))
            return
        self.core.handle_message(sender, message, now_ms=self.now_ms)
        self.run_core()

    def deliver_hello(self, process: SimulatedNode) -> None:
        """Deliver a node's hello to the bus."""
        if self.core is None or not process.is_alive:
            return
        if self.is_stopped or not process.is_running:
            self.world.timeline.after(50, partial(self.deliver_hello, process))
            return
        try:
            self.core.nodes.handle_hello(process.incarnation, 1, "", 0, unix_ms=0)
        except HelloRefusedError:
            # The bus may not have the map that adds this node yet. A real node reconnects.
            self.world.timeline.after(50, partial(self.deliver_hello, process))
            return
        self.deliver_state(process)
        self.run_core()

    def deliver_state(self, process: SimulatedNode) -> None:
        """Deliver a node's replication state to the bus."""
        data = process.replication_state()
        if self.core is not None and data is not None:
            self.core.nodes.update_replication_state(process.incarnation, data)
            if self.world.reports_memory:
                self.core.nodes.update_stats(process.incarnation.node_id, _stats_of(process))

    def handle_loaded(self, process: SimulatedNode) -> None:
        """Report that a node has finished loading its files, or has completed its AOF."""
        if process.is_alive:
            self.deliver_state(process)
            self.run_core()

    def handle_exit(self, incarnation: Incarnation) -> None:
        """Report that a process on this host has exited."""
        if self.is_stopped:
            self.world.timeline.after(100, partial(self.handle_exit, incarnation))
        elif self.core is not None:
            self.core.nodes.handle_exited(incarnation, self._final_position(incarnation), unix_ms=0)
            self.run_core()

    def _final_position(self, incarnation: Incarnation) -> FinalPosition | None:
        """Return the final position from an exited process's heartbeat page."""
        process = self.world.process(incarnation)
        if process is None:
            return None
        process.offset_history.record(len(process.log), now_ms=int(self.world.timeline.now))
        needed = max(process.offset_history.in_sync_offset, process.lag_tracker.required_offset)
        return FinalPosition(
            incarnation=incarnation,
            offset=len(process.log),
            up_to_date_offset=max(needed, process.answered_offset if self.world.logs_before_reply else 0),
        )

    def run_core(self) -> None:
        """Execute the core's pending steps and pass the resulting cluster map to the nodes."""
        core = self.core
        if core is None or self.is_stopped:
            return
        core.handle_time(now_ms=self.now_ms)
        while (step := core.poll_step()) is not None:
            self._execute_step(core, step)
        for each in core.failovers.take_committed():
            self.history.append(each.record)
            self.changes += filter(None, [each.change])
        if not self._deposed.has_any(core) or core.lease_until_ms is None:
            self.lease_until_ms = core.lease_until_ms
        self.world.invariants.handle_cluster_map(core.cluster_map)
        for process in self.world.live_processes(self.host_id):
            shard = core.cluster_map.shard_of(process.incarnation.node_id)
            if shard is None and process.is_running:
                # The node has left or not yet joined; either way it is not a primary.
                process.is_primary = False
            elif shard is not None and process.shard is not shard and process.is_running:
                process.handle_shard(shard)
                self.deliver_state(process)
            if process.cluster_map is not core.cluster_map and process.is_running:
                process.handle_cluster_map(core.cluster_map)
        deadline_ms = core.next_deadline_ms()
        if deadline_ms is not None:
            self._schedule_wakeup((deadline_ms + 1 - self.clock_offset) / self.clock_rate)

    def _schedule_wakeup(self, when: float) -> None:
        """Schedule `run_core` for the core's next deadline."""
        when = max(when, self.world.timeline.now + 0.5)
        if self._wake_at <= when:
            return
        self._wake_at = when

        def wake() -> None:
            if self._wake_at == when:
                self._wake_at = float("inf")
                self.run_core()

        self.world.timeline.at(when, wake)

    def _execute_step(self, core: Host, step: Step) -> None:
        for envelope in step.send:
            self._send(envelope)
        for directive in step.directives:
            self.world.timeline.after(0.3, partial(self._deliver, directive))
        for incarnation in step.kill:
            self.kill_hung(incarnation)
        if step.save is not None:
            finish = partial(self._finish_save, core, step, self.world.timeline.now)
            self.world.timeline.after(min(self.disk_ms, DISK_POLL_MS), finish)

    def _send(self, envelope: Envelope) -> None:
        self.world.send(self, envelope.to, envelope.message)

    def kill_hung(self, incarnation: Incarnation) -> None:
        """Kill a hung process, so that it cannot resume after it has been replaced. Checks S12."""
        process = self.world.process(incarnation)
        if process is not None and process.is_alive:
            # The host's clock may run 2% fast.
            has_run = self.world.timeline.now - process.resumed_at < 0.97 * self.world.rules.node_timeout_ms
            if has_run or not process.is_stopped:
                raise InvariantViolationError(f"S12: {incarnation.run_id[-3:]} was killed for being slow")
        self.world.kill(incarnation)

    def _deliver(self, directive: NodeDirective | ExportDirective) -> None:
        process = self.world.process(directive.incarnation)
        if process is not None and process.is_running and self.core is not None:
            process.handle_directive(directive)
            self.deliver_state(process)
            self.run_core()

    def _finish_save(self, core: Host, step: Step, started_at: float) -> None:
        if self.core is not core or step.save is None:
            return
        # Polling lets a write in flight finish as soon as the disk is fast again.
        remaining_ms = started_at + self.disk_ms - self.world.timeline.now
        if self.is_disk_full:
            core.handle_save_failed(now_ms=self.now_ms)
        if self.is_disk_full or self.is_stopped or remaining_ms > 0.001:
            delay_ms = min(remaining_ms, DISK_POLL_MS) if remaining_ms > 0.001 else DISK_POLL_MS
            self.world.timeline.after(delay_ms, partial(self._finish_save, core, step, started_at))
            return
        self.disk = step.save
        self.world.invariants.handle_disk(self.host_id, step.save)
        for envelope in step.then_send:
            self._send(envelope)
        core.handle_state_saved(now_ms=self.now_ms)
        self.run_core()

    def _check_nodes(self, core: Host) -> None:
        if self.core is not core:
            return
        if not self.is_stopped:
            activities = {}
            for process in self.world.live_processes(self.host_id):
                process.offset_history.record(
                    len(process.log),
                    now_ms=int(self.world.timeline.now),
                    interval_ms=self.world.rules.node_timeout_ms // CHECKS_PER_TIMEOUT,
                )
                monitor = self._monitors.setdefault(process.incarnation, ProgressMonitor())
                activities[process.incarnation.node_id] = monitor.observe(
                    process.sample(), now_ms=self.now_ms
                )
                if process.is_running and process.measure_delays():
                    self.deliver_state(process)
            core.check_nodes(activities, now_ms=self.now_ms, unix_ms=0)
            self.run_core()
        self.world.timeline.after(
            self.world.rules.node_timeout_ms / CHECKS_PER_TIMEOUT, partial(self._check_nodes, core)
        )


def _stats_of(process: SimulatedNode) -> NodeStats:
    shard = process.shard
    is_primary = shard is not None and shard.primary_id == process.incarnation.node_id
    slots_count = sum(map(len, shard.slots)) if shard is not None and is_primary else 0
    memory = NodeMemory(
        capacity_bytes=NODE_CAPACITY_BYTES, data_bytes=len(process.log), slots_count=slots_count
    )
    return NodeStats(keys_count=len(process.log), memory_used_bytes=0, clients_count=0, memory=memory)
