"""Node processes watched by the bus: their liveness and their replication offsets."""

from collections import deque

import attrs

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import FinalPosition
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.heartbeat_page import HeartbeatPage, HeartbeatSample

BACKGROUND_STEP_MS_MAX = 60_000
"""The time after which one step of background work counts as an endless loop."""


@attrs.define
class OffsetHistory:
    """A process's recent replication offsets, sampled at each liveness check."""

    _samples: deque[tuple[int, int]] = attrs.field(factory=deque, init=False)

    def record(self, offset: int, *, now_ms: int) -> None:
        """Record the current offset and drop samples that are too old to be needed."""
        self._samples.append((now_ms, offset))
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
    _last_heartbeat: HeartbeatSample | None = attrs.field(default=None, init=False)
    _cpu_ticks: int = attrs.field(default=0, init=False)
    _progress_ms: int = attrs.field(default=0, init=False)
    _offsets: OffsetHistory = attrs.field(factory=OffsetHistory, init=False)

    def is_responsive(self) -> bool:
        """Return whether the process has made progress since the last check, or is idle.

        A process in a slow command or in slow background work counts as busy, not dead, as long as its main
        thread uses CPU time or any thread waits for disk I/O, because the main thread may wait for a file's
        writer. Only a command may take longer than `BACKGROUND_STEP_MS_MAX`.
        """
        if not self.process.is_running():
            return False
        if self.page is None:
            return True
        before, self._last_heartbeat = self._last_heartbeat, self.page.read()
        now_ms = clock.boottime_ms()
        self._offsets.record(self._last_heartbeat.replication_offset, now_ms=now_ms)
        if (
            self._last_heartbeat.is_idle
            or before is None
            or before.loop_counter != self._last_heartbeat.loop_counter
        ):
            self._progress_ms = now_ms
            return True
        if self._last_heartbeat.command:
            self._progress_ms = now_ms
        elif now_ms - self._progress_ms >= BACKGROUND_STEP_MS_MAX:
            return False
        cpu_ticks_before, self._cpu_ticks = self._cpu_ticks, self.process.cpu_ticks()
        return self._cpu_ticks != cpu_ticks_before or self.process.has_thread_in_disk_wait()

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
