"""How long another client has to wait while something happens."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from pycluster.bench import _loadgen

PROBE_RATE_PER_S = 1_000.0
PROBE_RUN_S = 0.2
PROBE_AFTER_S = 0.4
PROBE_LEAD_S = 0.05


def longest_wait_ms(port: int, act: Callable[[], None], *, after_s: float = PROBE_AFTER_S) -> float:
    """The longest that a GET took while ``act`` ran and for ``after_s`` seconds afterwards."""
    longest_us = 0.0
    with ThreadPoolExecutor(max_workers=1, initializer=_give_way) as pool:
        acting = pool.submit(_after_lead, act)
        runs_left = round(after_s / PROBE_RUN_S)
        while runs_left:
            runs_left -= acting.done()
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
        acting.result()
    return longest_us / 1_000


def _after_lead(act: Callable[[], None]) -> None:
    """Act once the probe is asking: a stall at the very beginning would pass while that connects."""
    time.sleep(PROBE_LEAD_S)
    act()


def _give_way() -> None:
    """Let this thread run only while no other one wants its core.

    What acts shares a core with what measures. As equals they take turns of milliseconds, which would be
    taken for the server's: a reply that has come waits until its reader is let run.
    """
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
