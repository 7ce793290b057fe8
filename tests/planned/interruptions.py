"""Planned steps into which something else comes: another command, or the end of whoever does them."""

import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from planned.trial import Trial

from pycluster.supervisor.directory import adoption

INTERRUPTED_AFTER_S = 0.4

Step = Callable[[Trial], object]


def meanwhile(first: Step, second: Step) -> Callable[[Trial], None]:
    """Two steps, of which the second begins while the first is at work."""

    def step(trial: Trial) -> None:
        with ThreadPoolExecutor(max_workers=1) as threads:
            working = threads.submit(first, trial)
            time.sleep(INTERRUPTED_AFTER_S)  # somewhere in its middle
            second(trial)
            working.result()

    return step


def ask_restart(trial: Trial) -> None:
    """`restart` of the primary, which may fail when another command comes."""
    trial.command("restart", str(trial.primary.port))


def supervisor_dies(trial: Trial) -> None:
    """kill -9, and another `up`."""
    trial.line.supervisor.send_signal(signal.SIGKILL)
    trial.line.succeed("up", "--detach")


def bus_dies(trial: Trial) -> None:
    """kill -9; the supervisor starts another."""
    bus = adoption.running_bus(trial.line.directory)
    assert bus is not None
    bus.send_signal(signal.SIGKILL)
