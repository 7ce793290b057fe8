"""Stops of a container whose PID 1 is the supervisor."""

from pycluster.chaos.container import PROCESS_INTERVAL_S, STOP_TIMEOUT_S, Container
from pycluster.chaos.local_host import START_TIMEOUT_S
from pycluster.chaos.matrix.deployments import ComposeService
from pycluster.chaos.matrix.events.base import Stage
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.runtime.polling import poll

EARLY_STOP_CPU_S = 0.15
"""After this CPU time, the interpreter has started and is importing the supervisor."""


def stop(stage: Stage) -> None:
    """Stop the container, and start it again."""
    _stop_serving(stage).start()


def stop_early(stage: Stage) -> None:
    """Stop the container during a start. The kernel discards a SIGTERM for PID 1 until it has a handler."""
    container = _stop_serving(stage)
    init = container.launch()
    for _ in poll(START_TIMEOUT_S, PROCESS_INTERVAL_S):
        times = init.cpu_times()
        if times.user + times.system >= EARLY_STOP_CPU_S:
            break
    _require_exit(container, "starting")
    container.start()


def _stop_serving(stage: Stage) -> Container:
    assert isinstance(stage.deployment, ComposeService), "the event's profile must have is_container"
    if status := _require_exit(stage.deployment.container, "serving"):
        raise ViolationError(f"the container exited with status {status} after SIGTERM")
    return stage.deployment.container


def _require_exit(container: Container, state: str) -> int:
    if (status := container.stop()) is None:
        raise ViolationError(f"a {state} container is still running {STOP_TIMEOUT_S} s after SIGTERM")
    return status
