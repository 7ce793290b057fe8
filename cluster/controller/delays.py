"""Measures the delays that only a bus can observe, and lists the delayed nodes of all hosts."""

from collections.abc import Iterator, Mapping
from typing import Protocol

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.delays import NO_DELAYS, DelayedNode, Delays, round_delay
from pycluster.cluster.view import Health, NodeId

RECENT_WRITE_MS = 3_000
"""How long the duration of a finished write is still reported."""
CPU_WINDOW_MS = 5_000
CPU_DELAY_MS_MIN, CPU_DELAY_STEP_MS = 500, 100
"""The smallest reported `Delays.cpu_delay_ms`, and its resolution."""
RESUMPTIONS_MIN = 3
"""A process that runs this often between its suspensions in one window is throttled, not just suspended."""


@attrs.define
class StateWriteTimer:
    """Measures `Delays.state_write_ms`."""

    _started_ms: int | None = None
    _finished_ms: int = 0
    _duration_ms: int = 0

    def start(self, *, now_ms: int) -> None:
        """Record that a write has started."""
        self._started_ms = now_ms

    def finish(self, *, now_ms: int) -> None:
        """Record that the write has succeeded or failed. Retries after a failure are not measured."""
        if self._started_ms is not None:
            self._duration_ms, self._finished_ms = now_ms - self._started_ms, now_ms
            self._started_ms = None

    def delay_ms(self, *, now_ms: int) -> int:
        """Return the rounded duration of the running or the last recent write, whichever is longer."""
        running_ms = 0 if self._started_ms is None else now_ms - self._started_ms
        recent_ms = self._duration_ms if now_ms - self._finished_ms < RECENT_WRITE_MS else 0
        return round_delay(max(running_ms, recent_ms))


@attrs.define
class CpuDelayMeter:
    """Measures `Delays.cpu_delay_ms` of one process, over windows of `CPU_WINDOW_MS`."""

    delay_ms: int = 0
    _started: tuple[int, int] | None = None
    """The time and the process's total wait for a CPU at the start of the window."""
    _samples: int = 0
    _suspended_samples: int = 0
    _resumptions: int = 0

    def record(self, *, is_suspended: bool, has_run: bool) -> None:
        """Record a periodic sample, and whether the process has run since the previous one."""
        self._samples += 1
        self._suspended_samples += is_suspended
        self._resumptions += is_suspended and has_run

    def is_window_over(self, *, now_ms: int) -> bool:
        """Whether :meth:`start_window` is due."""
        return self._started is None or now_ms - self._started[0] >= CPU_WINDOW_MS

    def start_window(self, waited_ms: int, *, now_ms: int) -> None:
        """Update :attr:`delay_ms`. `waited_ms` is the process's total wait for a CPU."""
        if self._started is not None:
            delay_ms = 1_000 * (waited_ms - self._started[1]) // (now_ms - self._started[0])
            if self._resumptions >= RESUMPTIONS_MIN:
                delay_ms += 1_000 * self._suspended_samples // self._samples
            delay_ms = min(delay_ms - delay_ms % CPU_DELAY_STEP_MS, 1_000)
            self.delay_ms = delay_ms if delay_ms >= CPU_DELAY_MS_MIN else 0
        self._started = now_ms, waited_ms
        self._samples = self._suspended_samples = self._resumptions = 0


class _NodeState(Protocol):
    @property
    def health(self) -> Health: ...
    @property
    def delays(self) -> Delays: ...


def delayed_nodes(cluster_map: ClusterMap, node_states: Mapping[NodeId, _NodeState]) -> Iterator[DelayedNode]:
    """Yield the running members that have a slow disk or a throttled CPU."""
    for node_id, each in node_states.items():
        if (
            each.delays != NO_DELAYS
            and each.health is not Health.FAIL
            and node_id in cluster_map.members_by_id
        ):
            yield DelayedNode(
                node_id=node_id, name=cluster_map.display_names_by_id[node_id], delays=each.delays
            )
