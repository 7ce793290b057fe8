"""Steps that stop the whole cluster or simulate a power loss, and then restart it."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from planned.trial import Trial

from pycluster.chaos.signals import stop_processes

EXIT_TIMEOUT_S = 60
SAVE_FAILURE = "could not save its data"


def down_and_up(trial: Trial) -> None:
    """Run `down` and `up`. The data must survive if persistence is on and `down` reported success."""
    with trial.writer.paused():
        if not trial.command("down") or not trial.plan.survives_shutdown:
            trial.writer.forget()
        trial.cli.succeed("up", "--detach")


def stop_supervisor(signal_number: signal.Signals) -> Callable[[Trial], None]:
    """Return a step that stops the supervisor with SIGTERM (service manager) or SIGINT (Ctrl-C), then runs
    `up`.
    """

    def step(trial: Trial) -> None:
        supervisor = trial.cli.supervisor
        with _restart_after(trial):
            assert stop_processes(supervisor, signum=signal_number, timeout_ms=1_000 * EXIT_TIMEOUT_S), (
                f"the supervisor is still running after {signal_number.name}"
            )

    return step


def terminate_all(trial: Trial) -> None:
    """Send SIGTERM to all processes at once, as a system shutdown does."""
    directory = trial.cli.directory
    with _restart_after(trial):
        assert stop_processes(*trial.processes(), signum=signal.SIGTERM, timeout_ms=1_000 * EXIT_TIMEOUT_S), (
            f"processes of {directory.path} are still running after SIGTERM"
        )


@contextmanager
def _restart_after(trial: Trial) -> Iterator[None]:
    """Run `up` after a stop by a signal. The data must survive unless the supervisor reports a failure."""
    log_file = trial.cli.directory.supervisor_log
    with trial.writer.paused():
        failures_count = log_file.read_text().count(SAVE_FAILURE)
        yield
        if log_file.read_text().count(SAVE_FAILURE) > failures_count or not trial.plan.survives_shutdown:
            trial.writer.forget()
        trial.cli.succeed("up", "--detach")


def power_cut(trial: Trial) -> None:
    """Reboot once the primaries' AOFs are fsynced."""
    with trial.writer.paused():
        cut_power(trial)


def flush_and_power_cut(trial: Trial) -> None:
    """Run FLUSHALL before a power loss. The keys must stay deleted, even though the dataset is empty."""
    with trial.writer.paused():
        nodes = trial.nodes()
        for node in nodes:
            trial.redis(node, "SAVE")
        primaries = [node for node in nodes if node.is_serving_primary]
        trial.writer.flush(lambda: [trial.redis(node, "FLUSHALL") for node in primaries])
        if trial.plan.is_rdb_only:
            # The RDB files are already empty when FLUSHALL replies.
            reboot_and_start(trial)
        else:
            cut_power(trial)


def then_power_cut(step: Callable[[Trial], None]) -> Callable[[Trial], None]:
    """Return a step that runs `step` and then cuts the power. The files must be consistent at all times."""

    def both(trial: Trial) -> None:
        step(trial)
        power_cut(trial)

    return both


def cut_power(trial: Trial) -> None:
    """Reboot and restart the cluster. The caller must have paused the writer."""
    if trial.plan.survives_crash:
        trial.sync_aofs()
    else:
        trial.writer.forget()
    reboot_and_start(trial)


def reboot_and_start(trial: Trial) -> None:
    """Reboot without waiting for an fsync, and restart the cluster."""
    trial.reboot()
    trial.cli.succeed("up", "--detach")
