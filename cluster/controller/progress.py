"""The rule that distinguishes a slow node from a hung one.

A running node is hung only after a whole node timeout without progress, and a node that waits for its disk is
never hung. This module classifies each interval between two samples of a process; `NodeHealth` adds them up.
"""

import enum

import attrs

BACKGROUND_STEP_MS_MAX = 60_000
"""The time after which one step of background work counts as an endless loop."""


class Activity(enum.Enum):
    """The liveness of a process between two samples: progress, a wait for disk I/O, or a hang."""

    PROGRESS = enum.auto()
    """The process ran, however briefly, or was idle."""
    DISK_WAIT = enum.auto()
    NONE = enum.auto()
    """The process was suspended, deadlocked or in an endless loop."""


@attrs.frozen(kw_only=True)
class ProcessSample:
    """One reading of a process's heartbeat and scheduler state. An idle process needs only the first two
    fields, so the others may be left unread.

    Attributes:
        loop_counter: Advances with the event loop.
        is_idle: The event loop waits for events, and the process is not suspended.
        is_suspended: The process is stopped by a signal or a tracer.
        is_in_command: The current iteration of the event loop has started a command.
        cpu_ticks: The CPU time of the main thread.
        context_switches: The context switches of the main thread while it is suspended. They reveal runs that
            are too short for `cpu_ticks`.
        is_in_disk_wait: Any thread waits for disk I/O, because the main thread may wait for a file's writer.
    """

    loop_counter: int
    is_idle: bool
    is_suspended: bool = False
    is_in_command: bool = False
    cpu_ticks: int = 0
    context_switches: int = 0
    is_in_disk_wait: bool = False


@attrs.define
class ProgressMonitor:
    """Classifies the consecutive samples of one process."""

    _last: ProcessSample | None = attrs.field(default=None, init=False)
    _step_started_ms: int = attrs.field(default=0, init=False)

    def is_in_same_iteration(self, loop_counter: int) -> bool:
        """Whether the event loop has not advanced since the last sample. Only then do disk waits count."""
        return self._last is not None and self._last.loop_counter == loop_counter

    def observe(self, sample: ProcessSample, *, now_ms: int) -> Activity:
        """Return what the process has done since the previous sample.

        A slow command makes progress for as long as it uses CPU time. Background work does so for at most
        `BACKGROUND_STEP_MS_MAX` after it was last suspended or waited for the disk.
        """
        before, self._last = self._last, sample
        if before is None or before.is_idle or sample.is_idle or before.loop_counter != sample.loop_counter:
            self._step_started_ms = now_ms
            return Activity.PROGRESS
        is_in_disk_wait = sample.is_in_disk_wait and not sample.is_suspended
        if sample.is_in_command or sample.is_suspended or is_in_disk_wait:
            self._step_started_ms = now_ms
        has_run = (before.cpu_ticks, before.context_switches) != (sample.cpu_ticks, sample.context_switches)
        if has_run and now_ms - self._step_started_ms < BACKGROUND_STEP_MS_MAX:
            return Activity.PROGRESS
        return Activity.DISK_WAIT if is_in_disk_wait else Activity.NONE
