"""The loop for one gapless sequence of commits: reads them, waits for their visibility, and publishes."""

import select
import time
from collections.abc import Sequence
from typing import Final, NoReturn

import attrs

from pycluster.cdc.barriers import BarrierListener
from pycluster.cdc.commit_queue import Batch, CommitQueue, Snapshot
from pycluster.cdc.connection import TIMEOUT_S, Connection
from pycluster.cdc.errors import ConfigurationError, FollowerError
from pycluster.cdc.heartbeats import Heartbeat, HeartbeatSender
from pycluster.cdc.maintainer import NextStream, PublicationMaintainer
from pycluster.cdc.pgoutput import ChangeDecoder
from pycluster.cdc.plan import describe, list_names
from pycluster.cdc.publisher import Publisher
from pycluster.cdc.replicas import Replica
from pycluster.cdc.server_watch import ServerWatch
from pycluster.cdc.status import StatusReporter
from pycluster.cdc.stream import ReplicationStream
from pycluster.client.errors import AuthenticationError, ClusterError, NoPermissionError
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.routing.circuit_breaker import RetryBudget

HEARTBEAT_INTERVAL_S: Final = 0.2
BARRIER_INTERVAL_S: Final = 0.005
"""The minimum time between a heartbeat and the next one for a barrier, which bounds the cost of a flood."""
BARRIER_INTERVAL_S_PER_RELATION: Final = 0.000_1
"""The interval grows with the number of tables, because each heartbeat reads their catalog rows."""
BARRIER_INTERVAL_S_MAX: Final = 0.1
READ_INTERVAL_S: Final = 0.002
"""The minimum time between two reads of a busy stream, so that its commits share round trips."""
VISIBILITY_INTERVAL_S_MAX: Final = 0.05
STALL_S: Final = 2
"""The status reports the cause once commits have waited for this long."""
CACHE_BUDGET: Final = RetryBudget(2_000, 16)
"""Short enough for the follower to confirm WAL while the cache is down."""


@attrs.frozen
class _InFlight:
    """A heartbeat that has not come back yet. `as_of_ms` is 0 if it must not renew the leases."""

    heartbeat: Heartbeat
    as_of_ms: int
    sent_s: float


@attrs.define(kw_only=True, eq=False)
class Session:
    """One publisher, fed by consecutive replication streams without a gap. Any error ends the session."""

    control: Connection
    stream: ReplicationStream
    replicas: Sequence[Replica]
    heartbeats: HeartbeatSender
    maintainer: PublicationMaintainer
    decoder: ChangeDecoder
    publisher: Publisher
    driver: BlockingDriver
    barriers: BarrierListener
    watch: ServerWatch
    status: StatusReporter

    _queue: CommitQueue = attrs.field(factory=CommitQueue, init=False)
    _in_flight: dict[bytes, _InFlight] = attrs.field(factory=dict, init=False)
    _first_xid: int = attrs.field(default=0, init=False)
    _is_ready: bool = attrs.field(default=False, init=False)
    """Whether loaders see all commits that precede the stream."""
    _unsettled: set[str] = attrs.field(factory=set, init=False)
    """The tables that the previous stream did not cover. Cleared once all commits from before the current
    stream are visible to loaders.
    """
    _start_lsn: int = attrs.field(default=0, init=False)
    _started_s: float = attrs.field(factory=time.monotonic, init=False)
    _heartbeat_s: float = attrs.field(default=0, init=False)
    _progress_s: float = attrs.field(factory=time.monotonic, init=False)
    """When the queue was last empty, or last released a batch."""
    _release_due_s: float = attrs.field(default=0, init=False)
    _cache_error: str = attrs.field(default="", init=False)

    def run(self) -> NoReturn:
        """Follow until an error occurs. Raises FollowerError."""
        self.control.prepare("snapshot", "SELECT pg_current_snapshot()")
        self.stream.start(self.stream.first_lsn)
        has_barrier = False
        while True:
            self.watch.check()
            if (ready := self.maintainer.take(self.decoder.received_lsn)) is not None:
                self._switch_stream(ready)
            if has_barrier:
                self.barriers.take()
            if has_barrier or time.monotonic() >= self._heartbeat_s + HEARTBEAT_INTERVAL_S:
                self._send_heartbeat()
                self._report_state()
            read_s, message_count = time.monotonic(), self._read()
            if self._queue and time.monotonic() >= self._release_due_s:
                self._release()
            if message_count and self.stream.is_drained and not self._in_flight:
                time.sleep(max(0, read_s + READ_INTERVAL_S - time.monotonic()))
            has_barrier = self._wait()

    def close(self) -> None:
        """Close the current stream."""
        self.stream.close()

    def _switch_stream(self, ready: NextStream) -> None:
        """Continue with the next stream, exactly after the last commit of the current one."""
        self.stream.close()
        self.stream, plan, self._start_lsn = ready.stream, ready.plan, self.decoder.received_lsn
        self.stream.start(self._start_lsn)
        self.decoder = ChangeDecoder(plan.sources)
        self._unsettled |= plan.names - plan.covered_by(self.heartbeats.stream_plan)
        self.heartbeats.switch(plan)
        self.publisher.change_tables(plan.subscribed_tables)
        self._first_xid, self._heartbeat_s, self._started_s = 0, 0, time.monotonic()

    def _wait(self) -> bool:
        """Wait until there is work. Return whether a barrier needs a heartbeat now."""
        now_s, poller = time.monotonic(), select.poll()
        poller.register(self.stream.socket, select.POLLIN)
        due_s = self._heartbeat_s + HEARTBEAT_INTERVAL_S if self.stream.is_drained else now_s
        if self._queue:
            due_s = min(due_s, self._release_due_s)
        scaled_s = len(self.maintainer.plan.catalog.relations) * BARRIER_INTERVAL_S_PER_RELATION
        barrier_due_s = self._heartbeat_s + min(max(BARRIER_INTERVAL_S, scaled_s), BARRIER_INTERVAL_S_MAX)
        if now_s < barrier_due_s:
            due_s = min(due_s, barrier_due_s)
        elif not self._in_flight:  # otherwise the request waits until the stream has caught up
            poller.register(self.barriers.descriptor, select.POLLIN)
        events = poller.poll(max(0, due_s - now_s) * 1_000)
        return any(descriptor == self.barriers.descriptor for descriptor, _ in events)

    def _send_heartbeat(self) -> None:
        oldest = next(iter(self._in_flight.values()), None)
        if oldest is not None and self._heartbeat_s > oldest.sent_s + TIMEOUT_S:
            raise FollowerError(f"the replication stream is silent or more than {TIMEOUT_S} s behind")
        started_s = time.monotonic()
        as_of_ms = self._run_steps(self.publisher.begin_heartbeat()) if self._is_ready else None
        heartbeat = self.heartbeats.send()
        if heartbeat.has_catalog_changed:
            self.maintainer.wake()
        self._first_xid = self._first_xid or heartbeat.xid
        # If the cache is slow, the stream still gets a full interval.
        self._heartbeat_s = started_s if as_of_ms else time.monotonic()
        self._in_flight[heartbeat.content] = _InFlight(heartbeat, as_of_ms or 0, time.monotonic())
        # The heartbeat has just verified that the follower does not count as a synchronous standby.
        self.stream.confirm(self.decoder.received_lsn)

    def _read(self) -> int:
        """Queue the commits that have arrived, and return the number of messages."""
        messages, counted_rows = self.stream.read(), self.decoder.changed_rows
        batch = self.decoder.decode(messages)
        self.status.changed_rows += self.decoder.changed_rows - counted_rows
        is_needed = bool(batch.changed_tables)
        while batch.heartbeats:
            if (own := self._in_flight.pop(batch.heartbeats.pop(), None)) is not None:
                batch.as_of_ms, is_needed = batch.as_of_ms or own.as_of_ms, True
                batch.invalid_tables |= own.heartbeat.altered_tables
        if is_needed:
            if not self._queue:
                self._progress_s = self._release_due_s = time.monotonic()
            self._queue.append(batch)
        return len(messages)

    def _release(self) -> None:
        replayed_lsn = self._queue.last_lsn
        for replica in self.replicas:
            if replica.replayed_lsn < self._queue.last_lsn:
                replica.poll()
            replayed_lsn = min(replayed_lsn, replica.replayed_lsn)
        snapshot = Snapshot.parse(self.control.execute("snapshot")[0][0])
        if (batch := self._queue.release(snapshot, replayed_lsn)) is not None:
            batch.invalid_tables |= self._unsettled
            self._publish(batch)
            self._progress_s = time.monotonic()
            # The stream omits the commits before its start, which may still be invisible. Their transaction
            # IDs are below the first heartbeat's, and they precede the stream's batches in the WAL.
            if snapshot.xmin > self._first_xid > 0 and batch.lsn > self._start_lsn:
                self._unsettled.clear()
                if not self._is_ready:
                    self._is_ready, self._heartbeat_s = True, 0
        now_s = time.monotonic()
        self._release_due_s = now_s + min((now_s - self._progress_s) / 4, VISIBILITY_INTERVAL_S_MAX)

    def _publish(self, batch: Batch) -> None:
        publisher, generations = self.publisher, self.publisher.generations
        tables = publisher.subscription.tables_by_name
        # A batch of the previous stream may name tables that are no longer followed.
        invalid = [tables[name] for name in batch.invalid_tables if name in tables]
        batch.tags.update(tables[name].tag for name in batch.changed_tables if name in tables)
        if batch.tags or invalid or batch.as_of_ms:
            self._run_steps(publisher.publish(batch.tags, invalid, batch.as_of_ms or None))
        self.status.generations += publisher.generations - generations
        if batch.as_of_ms and publisher.as_of_ms == batch.as_of_ms:
            self.status.as_of_ms, self._cache_error = batch.as_of_ms, ""
            self._report_state()

    def _run_steps[R](self, steps: Steps[R]) -> R | None:
        """Return None if the cache has failed. The publisher then treats the affected partitions as a gap."""
        try:
            return self.driver.run(steps, hurry=CACHE_BUDGET)
        except (AuthenticationError, NoPermissionError) as exc:
            raise ConfigurationError(
                f"the cache denies access: {exc}; allow scripts on the keys cdc:*"
            ) from exc
        except ClusterError as exc:
            self._cache_error = self._cache_error or f"cannot write to the cache: {exc}"
            return None

    def _report_state(self) -> None:
        self.status.describe_plan(self.maintainer.plan)
        is_slow = time.monotonic() > self._progress_s + STALL_S
        if self._cache_error:
            self.status.set_state("failed", self._cache_error)
        elif is_slow and self._queue:
            late = [one.label for one in self.replicas if one.replayed_lsn < self._queue.first_lsn]
            cause = f"{' and '.join(late)} to replay commits" if late else "a synchronous standby"
            self.status.set_state("failed", f"waiting for {cause}")
        elif self.publisher.as_of_ms:
            self.status.set_state("following", self._describe_unfollowed())
        elif not self._is_ready and time.monotonic() > self._started_s + STALL_S:
            self.status.set_state("starting", "waiting for open transactions that have written")

    def _describe_unfollowed(self) -> str:
        """Return why the tables that should be followed are not, or an empty string."""
        plan, blocker = self.maintainer.plan, self.maintainer.blocker
        waiting = self._unsettled if time.monotonic() > self._started_s + STALL_S else set()
        if blocker:
            waiting = waiting | (plan.names - plan.covered_by(self.heartbeats.stream_plan))
        lines = [describe(plan.problems)] if plan.problems else []
        if waiting:
            cause = "waiting for open transactions that have written" + (blocker and f": {blocker}")
            lines.insert(0, f"calls that depend on {list_names(sorted(waiting))} run their loaders; {cause}")
        return "\n".join(lines)
