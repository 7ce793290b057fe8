"""Planned steps that are interrupted by another command, or by a crash of the process that performs them."""

import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from planned.trial import Trial

INTERRUPTED_AFTER_S = 0.4

Step = Callable[[Trial], object]


def overlapping(first: Step, second: Step) -> Callable[[Trial], None]:
    """Combine two steps so that the second starts while the first is still running."""

    def step(trial: Trial) -> None:
        with ThreadPoolExecutor(max_workers=1) as threads:
            working = threads.submit(first, trial)
            time.sleep(INTERRUPTED_AFTER_S)  # roughly in the middle of the first step
            second(trial)
            working.result()

    return step


def try_restart(trial: Trial) -> None:
    """Run `restart` on the primary. It may fail if another command interferes."""
    trial.command("restart", str(trial.primary.port))


def kill_supervisor(trial: Trial) -> None:
    """Kill the supervisor with SIGKILL and run `up` again."""
    trial.cli.kill_supervisor()
    trial.cli.succeed("up", "--detach")


def kill_bus(trial: Trial) -> None:
    """Kill the bus with SIGKILL. The supervisor restarts it."""
    bus = trial.cli.bus
    bus.send_signal(signal.SIGKILL)
