"""Measures process usage and per-database command rates between consecutive samples."""

from collections.abc import Mapping

import psutil

from pycluster.runtime import clock
from pycluster.supervisor.monitoring.node_info import DatabaseState
from pycluster.supervisor.monitoring.report.report import DatabaseReport, Usage

SAMPLES_MAX = 64
"""The processes whose previous sample is kept. This exceeds the number of ports."""


class CommandRateMeter:
    """Computes per-database command rates from consecutive samples. The first rate covers the node's
    uptime.
    """

    def __init__(self) -> None:
        self._previous: dict[str, tuple[int, Mapping[int, DatabaseState]]] = {}

    def read(
        self, process_key: str, databases: Mapping[int, DatabaseState], uptime_s: float
    ) -> tuple[DatabaseReport, ...]:
        """Return the rates of a node's databases. `process_key` identifies the node's process."""
        now_ms = clock.monotonic_ms()
        since_ms, before = self._previous.pop(process_key, (now_ms - int(uptime_s * 1_000), {}))
        self._previous[process_key] = (now_ms, databases)
        if len(self._previous) > SAMPLES_MAX:
            del self._previous[next(iter(self._previous))]
        seconds = max((now_ms - since_ms) / 1_000, 0.001)
        return tuple(
            DatabaseReport(
                number=number,
                keys_count=state.keys_count,
                expires_count=state.expires_count,
                # CONFIG RESETSTAT may have reset the counter.
                commands_per_s=round(
                    max(state.commands_count - before.get(number, DatabaseState()).commands_count, 0)
                    / seconds,
                    1,
                ),
            )
            for number, state in databases.items()
        )


class UsageMeter:
    """Measures the resource usage of processes. Keeps each previous sample to compute the CPU percentage."""

    def __init__(self) -> None:
        self._processes: dict[int, psutil.Process] = {}

    def read(self, pid: int) -> Usage | None:
        """Return a process's usage, or None if it has exited. The first CPU percentage covers its whole
        lifetime.
        """
        process = self._processes.get(pid)
        try:
            if process is None or not process.is_running():
                self._processes = {key: each for key, each in self._processes.items() if each.is_running()}
                process = self._processes[pid] = psutil.Process(pid)
                process.cpu_percent()  # starts the interval of the next sample
                times = process.cpu_times()
                percent = round(100 * (times.user + times.system) / max(_age_s(process), 0.01), 1)
            else:
                percent = process.cpu_percent()
            rss_bytes = process.memory_info().rss
            return Usage(cpu_percent=percent, memory_bytes=rss_bytes, uptime_s=_age_s(process))
        except psutil.Error:
            self._processes.pop(pid, None)
            return None


def _age_s(process: psutil.Process) -> float:
    return round(max(clock.unix_ms() / 1000 - process.create_time(), 0.0), 3)
