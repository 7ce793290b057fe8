"""Node processes watched by the bus: their liveness and their replication offsets."""

from collections import deque

import attrs
import trio

from pycluster.cluster.controller.delays import CpuDelayMeter
from pycluster.cluster.controller.progress import Activity, ProcessSample, ProgressMonitor
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import FinalPosition
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.heartbeat_page import HeartbeatPage, HeartbeatSample

_STARTING = HeartbeatSample(loop_counter=0, command="", replication_offset=0)
"""Stands in for the heartbeat of a process that has not sent its hello. It counts as idle while it runs."""


@attrs.define
class OffsetHistory:
    """A process's recent replication offsets, sampled at each liveness check."""

    _samples: deque[tuple[int, int]] = attrs.field(factory=deque, init=False)
    _due_ms: int | None = attrs.field(default=None, init=False)

    def record(self, offset: int, *, now_ms: int, interval_ms: int | None = None) -> None:
        """Record the current offset and drop samples that are too old to be needed.

        The next sample is due in `interval_ms`. If it is late, for example because the whole host has
        stalled, it is dated at its due time, because its writes may be that old.
        """
        self._samples.append((now_ms if self._due_ms is None else min(now_ms, self._due_ms), offset))
        self._due_ms = None if interval_ms is None else now_ms + interval_ms
        while len(self._samples) > 1 and now_ms - self._samples[1][0] >= MAX_REPLICA_LAG_MS:
            self._samples.popleft()

    @property
    def in_sync_offset(self) -> int:
        """The offset ``MAX_REPLICA_LAG_MS`` ago, or at the last check before then."""
        return self._samples[0][1] if self._samples else 0


@attrs.define
class WatchedProcess:
    """An incarnation's process and its heartbeat page, if any."""

    process: ProcessIdentity
    page: HeartbeatPage | None = None
    is_hung: bool = False
    """Whether the process was killed for being unresponsive."""
    cpu_delay: CpuDelayMeter = attrs.field(factory=CpuDelayMeter, init=False)
    _progress: ProgressMonitor = attrs.field(factory=ProgressMonitor, init=False)
    _offsets: OffsetHistory = attrs.field(factory=OffsetHistory, init=False)
    _exit_wait: trio.CancelScope = attrs.field(factory=trio.CancelScope, init=False)
    """Cancelled if the exit is stalled, which a pidfd does not report."""

    def has_exited(self) -> bool:
        """Return whether the process has exited, or only a stalled disk keeps it from exiting."""
        return self._exit_wait.cancel_called or not self.process.is_alive()

    async def wait_for_exit(self) -> None:
        """Wait until `has_exited` is true."""
        with self._exit_wait:
            await self.process.wait_for_exit()

    def check_activity(self, *, interval_ms: int) -> Activity:
        """Sample the process, and return what it has done since the last check.

        `interval_ms` is the time until the next check.
        """
        now_ms, heartbeat = clock.boottime_ms(), self.read_heartbeat()
        if heartbeat is not None:
            self._offsets.record(heartbeat.replication_offset, now_ms=now_ms, interval_ms=interval_ms)
        sample = self._sample(heartbeat or _STARTING)
        if sample.is_suspended and self.process.is_exit_stalled():
            self._exit_wait.cancel()
        activity = self._progress.observe(sample, now_ms=now_ms)
        self.cpu_delay.record(is_suspended=sample.is_suspended, has_run=activity is Activity.PROGRESS)
        if self.cpu_delay.is_window_over(now_ms=now_ms):
            self.cpu_delay.start_window(self.process.sched_times_ms()[1], now_ms=now_ms)
        return activity

    def _sample(self, heartbeat: HeartbeatSample) -> ProcessSample:
        is_running = self.process.is_running()
        if is_running and heartbeat.is_idle:
            return ProcessSample(loop_counter=heartbeat.loop_counter, is_idle=True)
        # Listing the threads is expensive, and a node that is merely busy has advanced since the last check.
        is_stuck = is_running and self._progress.is_in_same_iteration(heartbeat.loop_counter)
        return ProcessSample(
            loop_counter=heartbeat.loop_counter,
            is_idle=False,
            is_suspended=not is_running,
            is_in_command=bool(heartbeat.command),
            cpu_ticks=self.process.cpu_ticks(),
            context_switches=0 if is_running else self.process.context_switches(),
            is_in_disk_wait=is_stuck and self.process.has_thread_in_disk_wait(),
        )

    def read_heartbeat(self) -> HeartbeatSample | None:
        """Return the latest heartbeat. It remains readable after the process exits, until :meth:`close`."""
        return None if self.page is None else self.page.read()

    def final_offsets(self, incarnation: Incarnation) -> FinalPosition | None:
        """Return the final replication offset. The process must have exited and must belong to
        `incarnation`.
        """
        heartbeat = self.read_heartbeat()
        if heartbeat is None:
            return None
        self._offsets.record(heartbeat.replication_offset, now_ms=clock.boottime_ms())
        return FinalPosition(
            incarnation=incarnation,
            offset=heartbeat.replication_offset,
            # Either process may have been stalled, which leaves its sample too old.
            up_to_date_offset=min(
                max(self._offsets.in_sync_offset, heartbeat.up_to_date_offset), heartbeat.replication_offset
            ),
        )

    def close(self) -> None:
        """Release the heartbeat page."""
        if self.page is not None:
            self.page.close()
            # Another task may still be polling for the primary's first write.
            self.page = None
