"""Planned steps that affect one node, or each node in turn."""

import signal
from collections.abc import Callable
from threading import Thread

from planned.trial import Node, Trial
from support.waiting import wait_until


def restart_primary(trial: Trial) -> None:
    """Restart the primary with `pycluster restart`."""
    restart(trial, trial.primary)


def restart_replica(trial: Trial) -> None:
    """Restart the replica with `pycluster restart`."""
    restart(trial, trial.replica)


def restart_each(trial: Trial) -> None:
    """Restart each node in turn, like a script that does not use `--rolling`."""
    for node in trial.nodes():
        restart(trial, node)


def restart_both(trial: Trial) -> None:
    """Restart the primary and its replica concurrently."""
    threads = [Thread(target=restart, args=(trial, node)) for node in (trial.primary, trial.replica)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def restart(trial: Trial, node: Node) -> None:
    """Run `restart`, and check that the node's pid changed if and only if the command reported success."""
    is_done = trial.command("restart", str(node.port))
    current = next(each for each in trial.nodes() if each.port == node.port)
    assert is_done == (current.pid != node.pid), (
        f"the exit status of `restart {node.port}` does not match its effect"
    )


def rolling(trial: Trial) -> None:
    """Do a rolling restart of all nodes, the bus and the supervisor."""
    trial.command("restart", "--rolling")


def change_startup_setting(trial: Trial) -> None:
    """Change a setting that requires a node restart. After a failure, `status` advises repeating that."""
    value = str(600 + len(trial.log))

    def change() -> bool:
        is_done = trial.command("up", "--tcp-backlog", value)
        for node in trial.nodes() if is_done else ():
            assert trial.setting(node, "tcp-backlog") == value, "tcp-backlog was not changed"
        return is_done

    if not change():
        trial.failed_change = change


def change_runtime_setting(trial: Trial) -> None:
    """Change a setting that nodes apply at runtime."""
    value = str(10 + len(trial.log))
    if trial.command("up", "--hz", value):
        if "will be applied once it responds" in trial.log[-1]:
            trial.cli.wait_until_healthy("the hung node's recovery")
        assert {trial.setting(node, "hz") for node in trial.nodes()} == {value}, "hz was not changed"


def change_bus_setting(trial: Trial) -> None:
    """Change a setting that the bus reads at startup. Only a full disk may prevent that."""
    has_succeeded = trial.command("up", "--cluster-node-timeout", str(2_000 + len(trial.log)))
    assert has_succeeded or "No space left on device" in trial.log[-1], "the change failed"


def fail_over(trial: Trial) -> None:
    """Request a switchover to the replica."""
    if trial.plan.is_plain:
        trial.redis(trial.primary, "FAILOVER")
    else:
        trial.redis(trial.replica, "CLUSTER", "FAILOVER")


def fail_over_and_restart(trial: Trial) -> None:
    """Request a switchover and immediately restart the new primary."""
    replica = trial.replica
    fail_over(trial)
    restart(trial, replica)


def force_failover(trial: Trial) -> None:
    """Force a failover to the replica, even if it lags."""
    trial.accepts_loss = True
    trial.redis(trial.replica, "CLUSTER", "FAILOVER", "FORCE")


def terminate(find: Callable[[Trial], Node]) -> Callable[[Trial], None]:
    """Return a step that sends SIGTERM to one node and waits for the supervisor to restart it."""

    def step(trial: Trial) -> None:
        node = find(trial)
        trial.send_signal(node, signal.SIGTERM)
        _wait_for_restart(trial, node)

    return step


def terminate_both(trial: Trial) -> None:
    """Send SIGTERM to only the primary and its replica."""
    nodes = (trial.primary, trial.replica)
    for node in nodes:
        trial.send_signal(node, signal.SIGTERM)
    for node in nodes:
        _wait_for_restart(trial, node)


def shut_down(*args: str) -> Callable[[Trial], None]:
    """Return a step that sends SHUTDOWN to the primary. NOSAVE and FORCE may lose unreplicated writes."""

    def step(trial: Trial) -> None:
        node = trial.primary
        trial.accepts_loss = bool({"NOSAVE", "FORCE"}.intersection(args))
        reply = trial.redis(node, "SHUTDOWN", *args)
        if "closed" in str(reply).lower():
            _wait_for_restart(trial, node)

    return step


def _wait_for_restart(trial: Trial, node: Node) -> None:
    """Wait until the node runs in a new process."""

    def has_changed() -> bool:
        current = next(each for each in trial.nodes() if each.port == node.port)
        return current.pid not in (None, node.pid)

    wait_until(has_changed, f"the restart of {node.name}")
