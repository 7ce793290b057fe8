"""Runs a plan and checks the invariants after each step."""

from pathlib import Path

from planned.plans import Event, Plan
from planned.states import STATES
from planned.steps import STEPS
from planned.trial import NoSuchNodeError, Trial
from support.waiting import wait_until

from pycluster.chaos.replicas.comparison import compare_cluster
from pycluster.chaos.topology import Topology

LOG_LINES = 30


def run_plan(plan: Plan, folder: Path, *, seed: int = 1) -> list[str]:
    """Run a plan and return its log.

    Raises:
        AssertionError: Data was lost, or a command misreported its result. The exception's notes hold the
            log.
    """
    trial = Trial(folder, plan, seed)
    try:
        with trial.running():
            for event in plan.events:
                run_event(trial, event)
    except Exception as exc:
        exc.add_note("\n".join((*trial.log[-LOG_LINES:], f"to reproduce: scripts/tools/storm {plan}")))
        raise
    return trial.log


def run_event(trial: Trial, event: Event) -> None:
    """Run one event, then check that all shards serve, the cluster is healthy, no acknowledged write is
    lost and no replica differs.
    """
    trial.log.append(f"--- {event}")
    trial.accepts_loss, trial.failed_change = False, None
    state = STATES[event.state]
    try:
        with state.enter(trial):
            STEPS[event.step].act(trial)
            if state.is_writable:
                trial.writer.wait_until_writable()
    except NoSuchNodeError as exc:
        # An earlier event may have removed the node that this one needs.
        trial.log.append(str(exc))
    trial.writer.wait_until_writable()
    if trial.failed_change is not None:
        wait_until(trial.failed_change, "the change to succeed once the fault has ended")
    trial.cli.wait_until_healthy(f"a healthy cluster after {event}")
    with trial.writer.paused():
        lost = trial.writer.describe_losses()
        assert not lost or trial.accepts_loss, f"{event}: {lost}"
        if lost:
            trial.writer.forget()
        compare_cluster(Topology([trial.cli.directory]))
