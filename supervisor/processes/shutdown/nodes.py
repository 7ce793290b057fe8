"""Stops nodes, giving each enough time to save, and reports data that could not be saved."""

import contextlib
import os
import shutil
import signal
from collections.abc import Callable, Mapping
from pathlib import Path

import attrs
import hiredis

from pycluster.node.spec import STATUS_UNSAVED
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.port_owner import is_listening
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.monitoring.collector import probe_nodes
from pycluster.supervisor.monitoring.connections.hang_detection import StarvationMeter
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.processes.log_tail import last_os_error
from pycluster.supervisor.processes.process import (
    KILL_TIMEOUT_MS,
    PROGRESS_INTERVAL_MS,
    SAVING_TIMEOUT_MS,
    STOP_TIMEOUT_MS,
    kill_all,
    terminate_all,
    wait_for_exit,
)
from pycluster.supervisor.processes.shutdown.stop_deadline import StopDeadline
from pycluster.supervisor.processes.shutdown.unsaved_stores import has_store_default, is_unsaved_store

SIGTERM_SETTING = "shutdown-on-sigterm"
# Enough for a switchover and the wait for replicas. A node that takes longer may be waiting for its disk.
FORCED_SHUTDOWN_TIMEOUT_S = 30
# With less free space, an RDB or AOF write may fail.
DISK_FREE_BYTES_MIN = 256 * 1024


def stop_nodes(
    config: ClusterConfig,
    nodes: Mapping[str, ProcessIdentity],
    *,
    on_progress: Callable[[], None] = lambda: None,
    is_forced: Callable[[], bool] = lambda: False,
    keeps_store: Callable[[NodePlan], bool] = lambda _plan: False,
) -> list[str]:
    """Send SIGTERM to nodes, wait for them to exit, and kill those that hang. Blocks.

    The wait for a node that is saving or waiting for its disk has no limit. A node that fails to save would
    keep serving, so it is made to retry once and then exit regardless.

    Args:
        config: The cluster config.
        nodes: The processes by node id.
        on_progress: Called every second while waiting.
        is_forced: Returns whether the user has given up the unsaved data, so that no disk is waited for.
        keeps_store: Called every second for a store that cannot save. While it returns True, that node keeps
            running instead, and exits once it has saved.

    Returns:
        A message for each node that was killed.
    """
    waiting = {plan: nodes[plan.node_id] for plan in config.nodes if plan.node_id in nodes}
    terminate_all(waiting.values())
    started_ms = clock.monotonic_ms()
    deadlines = {plan: StopDeadline(started_ms) for plan in waiting}
    meters = {plan: StarvationMeter(identity, now_ms=started_ms) for plan, identity in waiting.items()}
    killed, retried, kept = [], set(), set()
    while waiting:
        remaining = wait_for_exit(waiting.values(), timeout_ms=PROGRESS_INTERVAL_MS)
        waiting = {plan: identity for plan, identity in waiting.items() if identity in remaining}
        if waiting:
            on_progress()
        for plan, reply in zip(list(waiting), probe_nodes(config, waiting), strict=True):
            identity, now_ms = waiting[plan], clock.monotonic_ms()
            if not identity.is_alive():
                continue
            is_saving = reply is not None and reply.is_saving
            awaits_replicas = reply is not None and reply.awaits_replicas
            is_kept = is_unsaved_store(config, plan, reply) and not is_forced() and keeps_store(plan)
            has_failed = reply is not None and (reply.problems.disk or plan in kept)
            if is_kept:
                kept.add(plan)
            elif has_failed and not (is_saving or awaits_replicas or plan in retried):
                retried.add(plan)
                _force_shutdown(Target.for_local_node(config, plan), identity)
            needs_disk = not is_forced() and (is_saving or identity.has_thread_in_disk_wait())
            if deadlines[plan].is_expired(
                is_busy=needs_disk or awaits_replicas or is_kept,
                is_responsive=reply is not None,
                starved_ms=0 if is_forced() else meters[plan].measure(now_ms=now_ms),
                now_ms=now_ms,
            ):
                killed.append(f"{plan.name} did not exit in time and was killed")
                kill_all([waiting.pop(plan)])
    return killed


def describe_unsaved_stores(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return a message for each running store that cannot save, and so must not stop. Blocks."""
    stores = (plan for plan in config.active_nodes if has_store_default(config, plan))
    if plans := [plan for plan in stores if adoption.is_node_running(directory, plan)]:
        check_shared(directory, Shared.NETWORK)
    replies = zip(plans, probe_nodes(config, plans), strict=True)
    return [
        save_failure_message(directory, plan)
        for plan, each in replies
        if is_unsaved_store(config, plan, each)
    ]


def enable_save_on_sigterm(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Configure all nodes to save on SIGTERM even though they have no save points. Blocks."""
    setting = ("CONFIG", "SET", SIGTERM_SETTING, "save")
    for plan in config.nodes:
        running = adoption.running_node(directory, plan)
        if running is None:
            continue
        target = Target.for_local_node(config, plan)
        with contextlib.suppress(OSError):
            try:
                execute(target, [setting])
            except PermissionError:
                # The versions that created such clusters have no cluster secret and accept the password. To
                # avoid leaking the password, verify that the listener is the process that holds the node's
                # record lock.
                if not is_listening(running.identity, plan.port, user=directory.config_file.stat().st_uid):
                    continue
                password = config.settings.get("requirepass")
                login = [("AUTH", password)] if password else []
                execute(attrs.evolve(target, secret=""), [*login, setting])


def _force_shutdown(target: Target, identity: ProcessIdentity) -> None:
    """Force a node to exit even if it cannot save its data."""
    with contextlib.suppress(OSError):
        execute(
            target,
            [("CONFIG", "SET", SIGTERM_SETTING, " ".join([*_sigterm_shutdown_options(target), "force"]))],
        )
        identity.send_signal(signal.SIGTERM)


def _sigterm_shutdown_options(target: Target) -> list[str]:
    """Return the SHUTDOWN options that a node uses on SIGTERM. Raises `OSError`."""
    [setting] = execute(target, [("CONFIG", "GET", SIGTERM_SETTING)])
    options = str(setting[1]).split() if isinstance(setting, list) else []
    return [option for option in options if option in ("save", "nosave", "now")]


def shut_down_or_kill(config: ClusterConfig, plan: NodePlan, identity: ProcessIdentity) -> None:
    """Make a node switch over and exit without saving, and kill it if it does not exit. Blocks.

    The node receives no SIGTERM, which would make it save.
    """
    identity.send_signal(signal.SIGCONT)
    target = Target.for_local_node(config, plan)
    with contextlib.suppress(OSError):
        execute(target, [("SHUTDOWN", "NOSAVE", "FORCE")], timeout_s=FORCED_SHUTDOWN_TIMEOUT_S)
    kill_all(wait_for_exit([identity], timeout_ms=STOP_TIMEOUT_MS))


def shut_down_for_restart(directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan) -> None:
    """Make a node switch over or save its data, and exit. Blocks.

    An unresponsive node is left to `stop_nodes`.

    Raises:
        StartError: the node cannot preserve its data, so it keeps serving.
    """
    target = Target.for_local_node(config, plan)
    try:
        saves = "save" in _sigterm_shutdown_options(target)
        options = ["SAVE"] if saves else []
        [reply] = execute(target, [("SHUTDOWN", *options)], timeout_s=SAVING_TIMEOUT_MS // 1_000)
    except OSError:
        return
    if isinstance(reply, hiredis.ReplyError):
        is_busy = str(reply).startswith("BUSY")
        reason = f"{plan.name} is busy running a script" if is_busy else save_failure_message(directory, plan)
        raise StartError(
            f"{reason}; the node is still serving. To restart it anyway and lose its unsaved data, use "
            "`restart --force`"
        )


def shutdown_nosave(target: Target, identity: ProcessIdentity) -> None:
    """Stop a node that has left the cluster, discarding its data. Blocks."""
    with contextlib.suppress(OSError):
        execute(target, [("SHUTDOWN", "NOSAVE", "NOW", "FORCE")], timeout_s=KILL_TIMEOUT_MS // 1_000)
    kill_all(wait_for_exit([identity], timeout_ms=KILL_TIMEOUT_MS))


def unsaved_data_message(
    directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan, exit_status: int | None
) -> str | None:
    """Return a message if a node is known to have exited without saving its data, otherwise None."""
    is_unsaved = exit_status == STATUS_UNSAVED
    if (exit_status is None or exit_status < 0) and config.saves_on_shutdown:
        # The node was killed, or its exit status is unknown because another supervisor started it.
        is_unsaved = bool(disk_problem(directory.node_directory(plan)))
    return save_failure_message(directory, plan) if is_unsaved else None


def save_failure_message(directory: ClusterDirectory, plan: NodePlan) -> str:
    """Return the message for a node that could not save its data, with the cause if it can be determined."""
    log_file = directory.node_log(plan)
    reason = disk_problem(directory.node_directory(plan))
    if not reason:
        # The incomplete file was deleted, so the disk may no longer be full.
        error = last_os_error(log_file)
        reason = f"{error}; see {log_file}" if error else f"see {log_file}"
    return f"{plan.name} could not save its data: {reason}"


def disk_problem(path: Path) -> str:
    """Return why a directory cannot be written to, or an empty string."""
    try:
        if os.statvfs(path).f_flag & os.ST_RDONLY:
            return f"{path} is on a read-only file system"
    except OSError as exc:
        return f"{path}: {exc.strerror}"
    return f"no space left in {path}" if is_disk_full(path) else ""


def is_disk_full(path: Path) -> bool:
    """Return whether a directory's file system is known to be writable but full."""
    with contextlib.suppress(OSError):
        is_writable = not os.statvfs(path).f_flag & os.ST_RDONLY
        return is_writable and shutil.disk_usage(path).free < DISK_FREE_BYTES_MIN
    return False
