"""A latency probe that measures how long an operation stalls other clients."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from pycluster.bench import _loadgen

PROBE_RATE_PER_S = 1_000.0
PROBE_RUN_S = 0.2
PROBE_AFTER_ACTION_S = 0.4
PROBE_START_DELAY_S = 0.05


def longest_wait_ms(port: int, action: Callable[[], None], *, after_s: float = PROBE_AFTER_ACTION_S) -> float:
    """Return the maximum GET latency while ``action`` runs and for ``after_s`` seconds afterwards."""
    longest_us = 0.0
    with ThreadPoolExecutor(max_workers=1, initializer=_use_idle_priority) as pool:
        future = pool.submit(_run_after_delay, action)
        runs_left = round(after_s / PROBE_RUN_S)
        while runs_left:
            runs_left -= future.done()
            report = _loadgen.run(
                "127.0.0.1",
                port,
                rate=PROBE_RATE_PER_S,
                connections=1,
                keys=1,
                writes=0,
                duration_s=PROBE_RUN_S,
                cluster=False,
            )
            longest_us = max(longest_us, report["latency"]["max_us"] - report["lateness"]["max_us"])
        future.result()
    return longest_us / 1_000


def _run_after_delay(action: Callable[[], None]) -> None:
    """Call ``action`` once the probe has connected, so that a stall at the very start is not missed."""
    time.sleep(PROBE_START_DELAY_S)
    action()


def _use_idle_priority() -> None:
    """Move this thread to ``SCHED_IDLE``, so that it runs only when its core is otherwise idle.

    The action shares a core with the probe. At equal priority they would alternate in time slices of
    milliseconds, and the probe's scheduling delay would count as server latency.
    """
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
