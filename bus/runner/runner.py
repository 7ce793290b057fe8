"""Drives a host's state machine: runs its timers, persists its state, kills hung nodes and publishes its
view.
"""

import logging
import signal
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

import trio

from pycluster.bus.runner.hang_log import HangLog
from pycluster.bus.runner.shared_lease import SharedLease
from pycluster.bus.runner.watched import ProcessEnd, WatchedProcess
from pycluster.cluster.care.charter_view import Records, view_of
from pycluster.cluster.care.health import LOOKS_PER_TIMEOUT
from pycluster.cluster.care.shard_care import PrimaryChange
from pycluster.cluster.charter.charter import ClusterMap, Incarnation
from pycluster.cluster.host import NUMBERS_PER_INCARNATION, Host
from pycluster.cluster.messages.published import Published, changes, handed_over_in, moved_between
from pycluster.cluster.messages.runs import ExportDirective, NodeDirective
from pycluster.cluster.view import ClusterView, Health, NodeId, NodeRecord, ShardId
from pycluster.cluster.votes.memory import Memory
from pycluster.cluster.votes.outbox import Envelope
from pycluster.files.history import HistoryFile, passage
from pycluster.files.life_page import LifePage
from pycluster.files.state_file import StateFile
from pycluster.runtime import clock
from pycluster.runtime.processes import ProcessIdentity

log = logging.getLogger(__name__)

FIRST_WRITE_MS = 1_000
FIRST_WRITE_LOOK_S = 0.002
"""The timeout and the polling interval for detecting a new primary's first write."""

SENDING_ON_S = 0.01
"""After a slot migration or switchover, the maximum delay before uninvolved nodes get the new view."""

SAVE_RETRY_MS = 1_000
"""Delay before retrying a failed write of the state file."""

DECISION_S = 5.0
"""How long to wait for a change to be committed. It takes milliseconds unless voters are unavailable."""
COULD_NOT_DECIDE = "the cluster could not decide"
UNDECIDED = f"{COULD_NOT_DECIDE}: a quorum of hosts is not reachable, or the bus has just started"


class HostRunner:
    """Connects a host's I/O-free state machine to the clock, the disk and the node processes.

    Args:
        host: The state machine.
        state_file: Stores the persistent state.
        node_timeout_ms: How long a node may go without a heartbeat.
        send_directive: Delivers a directive to a node incarnation.
        history: Receives one record for each change of primary.
    """

    def __init__(
        self,
        host: Host,
        state_file: StateFile,
        *,
        node_timeout_ms: int,
        send_directive: Callable[[NodeDirective | ExportDirective], None],
        history: HistoryFile,
    ) -> None:
        self.host = host
        self.send: Callable[[Envelope], None] = lambda _envelope: None
        """Sends a message to another host. The default discards it, for a single-host cluster."""
        self.lease: SharedLease | None = None
        """Publishes the write lease to the nodes. None if no other host can change the cluster map."""
        self._state_file = state_file
        self._node_timeout_ms = node_timeout_ms
        self._send_directive = send_directive
        self._history = history
        self._hangs = HangLog(history.path.parent)
        self._processes: dict[Incarnation, WatchedProcess] = {}
        self._ends: dict[NodeId, ProcessEnd] = {}
        self._unsaved: Memory | None = None
        self._then_send: tuple[Envelope, ...] = ()
        self._to_save = trio.Event()
        self._disk_problem = ""
        self._timer = trio.Event()
        self._eventful = trio.Event()
        self._waits: dict[ShardId, str] = {}
        self._seen: tuple[ClusterMap, int, dict[ShardId, str]] = (host.cluster_map, host.lives_changes, {})
        version = host.incarnation * NUMBERS_PER_INCARNATION
        self._records: Records = {}
        self.published = Published(self._view(version))
        self.newly_published = trio.Event()
        self._movers: frozenset[NodeId] = frozenset()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Drive the state machine until cancelled."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._keep_time)
            tasks.start_soon(self._save)
            tasks.start_soon(self._look_for_signs_of_life)
            self._tasks = tasks
            with self.events():
                pass
            task_status.started()
            await trio.sleep_forever()

    @contextmanager
    def events(self) -> Iterator[Host]:
        """Wrap every input to the state machine in this context. The resulting effects are executed on
        exit.
        """
        yield self.host
        self.host.handle_time(now_ms=clock.boottime_ms())
        if self.lease is not None:
            self.lease.update(self.host, now_ms=clock.boottime_ms(), unix_ms=clock.unix_ms())
        self._do_steps()
        self._publish()
        for change in self.host.take_primary_changes():
            self._tasks.start_soon(self._record, change)
        self._timer.set()
        self._eventful.set()
        self._eventful = trio.Event()

    async def until(self, is_so: Callable[[], bool]) -> None:
        """Wait until the predicate is true. It is checked after each event."""
        while not is_so():
            await self._eventful.wait()

    @property
    def undecided(self) -> str:
        """The error message for a change that was not committed in time."""
        return f"{COULD_NOT_DECIDE}: {self._disk_problem}" if self._disk_problem else UNDECIDED

    async def can_decide(self) -> bool:
        """Return whether this host is the coordinator, waiting up to `DECISION_S` for it to be elected."""
        with trio.move_on_after(DECISION_S):
            await self.until(lambda: self.host.leads)
        return self.host.leads

    def wake_links(self) -> None:
        """Wake the tasks that send to nodes."""
        self.newly_published.set()
        self.newly_published = trio.Event()

    def may_hear(self, node_id: NodeId) -> bool:
        """Return whether the latest view may be sent to a node now.

        While paused clients wait to be redirected, only the involved nodes get the view: the two primaries
        after a slot migration, or the shard's nodes after a switchover. Updating other nodes would compete
        for CPU time.
        """
        return not self._movers or node_id in self._movers

    async def until_all_hear(self) -> None:
        """Wait until the latest view may be sent to every node."""
        await self.until(lambda: not self._movers)

    def _choose_first_to_hear(self, changed: Sequence[tuple[NodeRecord | None, NodeRecord]]) -> None:
        if movers := moved_between(changed):
            self._tasks.start_soon(self._send_on, movers, partial(self._have_sent_on, movers))
        elif movers := handed_over_in(changed, self.published.view):
            # Another shard may be switching over concurrently. Nodes do not report when their clients have
            # been redirected, so rely on the timeout.
            movers |= self._movers
            self._tasks.start_soon(self._send_on, movers, lambda: False)
        elif changed and all(node.node_id in self._movers for _, node in changed):
            return
        self._movers = movers

    def _have_sent_on(self, movers: frozenset[NodeId]) -> bool:
        lives = self.host.nodes.lives
        data = (lives[node_id].data for node_id in movers if node_id in lives)
        return all(each is None or each.export is None for each in data)

    async def _send_on(self, movers: frozenset[NodeId], is_over: Callable[[], bool]) -> None:
        """Release the view to all nodes once the paused clients have been redirected."""
        with trio.move_on_after(SENDING_ON_S):
            await self.until(lambda: self._movers is not movers or is_over())
        if self._movers is movers:
            self._movers = frozenset()
            self.wake_links()
            with self.events():
                pass

    def watch(self, incarnation: Incarnation, process: ProcessIdentity, page: LifePage | None = None) -> None:
        """Watch an incarnation's process and report its exit to the state machine."""
        if (known := self._processes.get(incarnation)) is not None:
            if known.page is None:
                known.page = page
            elif page is not None:
                page.close()
            return
        self._processes[incarnation] = watched = WatchedProcess(process, page)
        self._tasks.start_soon(self._wait_ended, incarnation, watched)

    async def _wait_ended(self, incarnation: Incarnation, watched: WatchedProcess) -> None:
        try:
            await watched.process.wait_ended()
            signs = watched.last_signs()
            self._ends[incarnation.node_id] = ProcessEnd(incarnation, signs, watched.is_hung)
            if signs is not None and signs.command:
                log.warning("%s exited while executing %s", self._name(incarnation), signs.command.upper())
            with self.events() as host:
                host.nodes.handle_ended(incarnation, watched.end_of(incarnation), unix_ms=clock.unix_ms())
        finally:
            del self._processes[incarnation]
            watched.close()

    async def _record(self, change: PrimaryChange) -> None:
        """Record a change of primary in the history, with the time of its first write if one occurs soon."""
        counted_ms, unix_ms = clock.boottime_ms() - change.began_ms, clock.unix_ms()
        cluster_map = self.host.cluster_map
        end = self._ends.get(change.before.node_id) if change.before is not None else None
        if end is None or end.incarnation != change.before:
            end = None
        offset = change.offsets.get(change.run.node_id)
        lost = None if end is None or end.signs is None or offset is None else end.signs.stream_end - offset
        first_write_ms = None
        try:
            first_write_ms = await self._first_write_ms(change)
        finally:
            # Record it even if the bus exits meanwhile: adding a plain port restarts the bus immediately.
            self._history.append(
                passage(
                    change,
                    cluster_map,
                    unix_ms=unix_ms,
                    reason=reason_of_change(change, end, cluster_map),
                    command="" if end is None or end.signs is None else end.signs.command,
                    lost_bytes=0 if change.is_planned else None if lost is None else max(lost, 0),
                    counted_ms=counted_ms,
                    first_write_ms=first_write_ms,
                )
            )

    async def _first_write_ms(self, change: PrimaryChange) -> int | None:
        """Return the time from the start of a change to the new primary's first write, or None if there is no
        write within a second.
        """
        watched = self._processes.get(change.run)
        begun = None if watched is None else watched.last_signs()
        end_ms = clock.boottime_ms() + FIRST_WRITE_MS
        while watched is not None and begun is not None and clock.boottime_ms() < end_ms:
            signs = watched.last_signs()
            if signs is not None and signs.stream_end > begun.stream_end:
                return clock.boottime_ms() - change.began_ms
            await trio.sleep(FIRST_WRITE_LOOK_S)
        return None

    def _do_steps(self) -> None:
        while (step := self.host.poll_step()) is not None:
            for envelope in step.send:
                self.send(envelope)
            for directive in step.directives:
                self._send_directive(directive)
            for incarnation in step.end:
                self._end(incarnation)
            if step.save is not None:
                self._unsaved, self._then_send = step.save, step.then_send
                self._to_save.set()

    def _end(self, incarnation: Incarnation) -> None:
        watched, name = self._processes.get(incarnation), self._name(incarnation)
        if watched is None:
            log.warning("%s is unresponsive, but its process is unknown to this bus", name)
            return
        log.warning("%s is unresponsive: killing process %d", name, watched.process.pid)
        # Read the time before the kill, so that the hang sorts before the supervisor's restart event.
        unix_ms = clock.unix_ms()
        was_killed, watched.is_hung = watched.is_hung, True
        watched.process.send_signal(signal.SIGKILL)
        if not was_killed:
            self._hangs.record_kill(incarnation.node_id, self.host.cluster_map, unix_ms=unix_ms)

    def _name(self, incarnation: Incarnation) -> str:
        """Return the display name of an incarnation's node, even if the node has left the cluster."""
        return self.host.cluster_map.names.get(incarnation.node_id, incarnation.node_id[:8])

    async def _keep_time(self) -> None:
        while True:
            self._timer = trio.Event()
            deadline_ms = self.host.next_deadline_ms()
            if deadline_ms is None:
                await self._timer.wait()
                continue
            with trio.move_on_after(max(deadline_ms - clock.boottime_ms(), 0) / 1_000):
                await self._timer.wait()
                continue
            with self.events():
                pass

    async def _save(self) -> None:
        """Write the state machine's persistent state to disk, retrying indefinitely."""
        while True:
            await self._to_save.wait()
            self._to_save = trio.Event()
            memory = self._unsaved
            if memory is None:
                continue
            try:
                await trio.to_thread.run_sync(self._state_file.save, memory)
            except OSError as exc:
                log.error("cannot write %s, retrying: %s", self._state_file.path, exc)
                self._disk_problem = f"cannot write {self._state_file.path}: {exc.strerror or exc}"
                await trio.sleep(SAVE_RETRY_MS / 1_000)
                self._to_save.set()
                continue
            self._unsaved, self._disk_problem = None, ""
            for envelope in self._then_send:
                self.send(envelope)
            with self.events() as host:
                host.handle_saved(now_ms=clock.boottime_ms())

    async def _look_for_signs_of_life(self) -> None:
        """Periodically check the nodes' liveness. The check is passive, so idle nodes are not woken up."""
        waited: Container[ShardId] = ()
        while True:
            await trio.sleep(self._node_timeout_ms / LOOKS_PER_TIMEOUT / 1_000)
            awake = {run.node_id for run, watched in self._processes.items() if watched.gets_on()}
            with self.events() as host:
                host.look_at_nodes(awake, now_ms=clock.boottime_ms(), unix_ms=clock.unix_ms())
                # Report only waits that span two checks, so that a normal failover is never shown as an
                # outage.
                waits = host.waits
                self._waits = {shard_id: text for shard_id, text in waits.items() if shard_id in waited}
                waited = waits.keys()
            self._hangs.record_spared(self.host.nodes.lives.values(), self.host.cluster_map)

    def _view(self, version: int) -> ClusterView:
        return view_of(
            self.host.cluster_map,
            self.host.lives,
            version=version,
            waits=self._waits,
            records=self._records,
            host_id=self.host.host_id,
        )

    def _publish(self) -> None:
        """Publish the view if it has changed."""
        if self._waits:
            self._waits = {
                shard_id: text for shard_id, text in self.host.waits.items() if shard_id in self._waits
            }
        seen = (self.host.cluster_map, self.host.lives_changes, self._waits)
        if seen[0] is self._seen[0] and seen[1:] == self._seen[1:]:
            return
        self._seen = seen
        before = self.published.view
        view = self._view(before.version + 1)
        changed = changes(before, view)
        if not changed and view.current_epoch == before.current_epoch:
            return
        _log_changes(changed, self.host.cluster_map.names)
        self.published = Published(view)
        self._choose_first_to_hear(changed)
        self.wake_links()


def reason_of_change(change: PrimaryChange, end: ProcessEnd | None, cluster_map: ClusterMap) -> str:
    """Return the reason for a change of primary. ``end`` describes the old primary's exit, if known on this
    host.
    """
    if change.is_planned:
        return "handed over"
    if change.is_partitioned:
        return "unreachable"
    if change.before is None:
        return "started"
    if change.is_start:
        return "started" if change.before.node_id == change.run.node_id else "stopped"
    if end is not None:
        return "hung" if end.is_hung else "exited"
    before = cluster_map.members_by_id.get(change.before.node_id)
    return "not heard" if before is not None and cluster_map.hosts_by_id[before.host_id].is_out else "exited"


def _log_changes(
    changed: Iterable[tuple[NodeRecord | None, NodeRecord]], names: Mapping[NodeId, str]
) -> None:
    for old, node in changed:
        name = names.get(node.node_id, node.name)
        if old is None:
            log.info("%s joined the cluster", name)
        elif old.role is not node.role:
            log.warning("%s is now the %s of its shard", name, node.role.value)
        elif old.health is not node.health:
            level = logging.WARNING if node.health in (Health.FAIL, Health.PFAIL) else logging.INFO
            log.log(level, "%s is now %s (was %s)", name, node.health.value, old.health.value)
        elif old.link is not node.link:
            log.info("%s is %s", name, node.link.value)
