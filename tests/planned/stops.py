"""Planned steps that stop the whole cluster, power cuts, and starts after either."""

import signal
from collections.abc import Callable

from planned.trial import Trial

from pycluster.supervisor.processes.process import wait_for_exit

END_S = 60


def down_and_up(trial: Trial) -> None:
    """`save` decides what is kept, and `down` says if that could not be done."""
    with trial.writer.paused():
        if not trial.command("down") or not trial.plan.keeps_over_a_stop:
            trial.writer.forget()
        trial.line.succeed("up", "--detach")


def end_supervisor(number: signal.Signals) -> Callable[[Trial], None]:
    """SIGTERM as from a service manager, or SIGINT as by Ctrl-C."""

    def step(trial: Trial) -> None:
        supervisor = trial.line.supervisor
        with trial.writer.paused():
            supervisor.send_signal(number)
            assert wait_for_exit([supervisor], timeout_ms=1_000 * END_S) == [], (
                f"it goes on after {number.name}"
            )
            if not trial.plan.keeps_over_a_stop:
                trial.writer.forget()
            trial.line.succeed("up", "--detach")

    return step


def terminate_all(trial: Trial) -> None:
    """SIGTERM to all processes at once, as a machine sends it that is shut down."""
    directory = trial.line.directory
    with trial.writer.paused():
        processes = trial.processes()
        for process in processes:
            process.send_signal(signal.SIGTERM)
        assert wait_for_exit(processes, timeout_ms=1_000 * END_S) == [], (
            f"{directory.path} goes on after SIGTERM"
        )
        if not trial.plan.keeps_over_a_stop:
            trial.writer.forget()
        trial.line.succeed("up", "--detach")


def power_cut(trial: Trial) -> None:
    """All are killed once their append-only files are on the disk."""
    with trial.writer.paused():
        cut_power(trial)


def flush_and_power_cut(trial: Trial) -> None:
    """What was deleted before a power cut stays so, also when there is nothing else."""
    with trial.writer.paused():
        nodes = trial.nodes()
        for node in nodes:
            trial.redis(node, "SAVE")
        primaries = [node for node in nodes if node.leads]
        trial.writer.flush(lambda: [trial.redis(node, "FLUSHALL") for node in primaries])
        if trial.plan.has_dumps_alone:
            # They have no keys any more when FLUSHALL is answered.
            start_after_kill(trial)
        else:
            cut_power(trial)


def then_power_cut(step: Callable[[Trial], None]) -> Callable[[Trial], None]:
    """A planned step, and at once a power cut: files have to be right at every moment."""

    def both(trial: Trial) -> None:
        step(trial)
        power_cut(trial)

    return both


def cut_power(trial: Trial) -> None:
    """Kill all processes, and start all again. The caller has paused the client."""
    if trial.plan.keeps_over_a_crash:
        for node in trial.nodes():
            if node.leads:
                trial.redis(node, "WAITAOF", 1, 0, 0)
    else:
        trial.writer.forget()
    start_after_kill(trial)


def start_after_kill(trial: Trial) -> None:
    """Kill all processes, whatever they have on the disk, and start all again."""
    trial.kill_all()
    trial.line.succeed("up", "--detach")
