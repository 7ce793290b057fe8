"""Stops nodes, giving each enough time to save, and reports data that could not be saved."""

import contextlib
import shutil
import signal
from collections.abc import Callable, Mapping
from pathlib import Path

import attrs
import hiredis

from pycluster.node.file_names import RESTART_NAME
from pycluster.node.spec import STATUS_UNSAVED
from pycluster.runtime import clock
from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.port_user import listens
from pycluster.supervisor.links.probe import Target, ask_all, execute
from pycluster.supervisor.processes.last_words import last_refusal
from pycluster.supervisor.processes.process import (
    KILL_TIMEOUT_MS,
    LOOK_INTERVAL_MS,
    SAVING_TIMEOUT_MS,
    STOP_TIMEOUT_MS,
    wait_ended,
)

SIGTERM_SETTING = "shutdown-on-sigterm"
# With less free space, an RDB or AOF write may fail.
DISK_FREE_BYTES_MIN = 256 * 1024


def stop_nodes(
    config: ClusterConfig,
    nodes: Mapping[str, ProcessIdentity],
    *,
    watcher: Callable[[], None] = lambda: None,
) -> list[str]:
    """Send SIGTERM to nodes, then SIGKILL to those that are not exiting, saving or waiting for replicas.
    Blocks.

    A node that fails to save would keep serving, so it is made to retry once and then exit regardless.

    Args:
        config: The cluster config.
        nodes: The processes by node id.
        watcher: Called every second while waiting.

    Returns:
        A message for each node that was killed.
    """
    waiting = {plan: nodes[plan.node_id] for plan in config.nodes if plan.node_id in nodes}
    for identity in waiting.values():
        identity.send_signal(signal.SIGTERM)
        # A suspended process (Ctrl-Z, SIGSTOP) only handles SIGTERM after SIGCONT.
        identity.send_signal(signal.SIGCONT)
    began_ms = clock.monotonic_ms()
    busy_ms = dict.fromkeys(waiting, began_ms)
    killed, insisted = [], set()
    while waiting:
        left = wait_ended(waiting.values(), timeout_ms=LOOK_INTERVAL_MS)
        waiting = {plan: identity for plan, identity in waiting.items() if identity in left}
        if waiting:
            watcher()
        targets = [Target.to(config, plan) for plan in waiting]
        for plan, node_reply in zip(list(waiting), ask_all(targets), strict=True):
            now_ms = clock.monotonic_ms()
            saves = node_reply is not None and node_reply.is_saving and now_ms - began_ms < SAVING_TIMEOUT_MS
            if saves or (node_reply is not None and node_reply.awaits_replicas):
                busy_ms[plan] = now_ms
            elif node_reply is not None and node_reply.disk_problem and plan not in insisted:
                insisted.add(plan)
                _insist(Target.to(config, plan), waiting[plan])
            elif now_ms - busy_ms[plan] >= STOP_TIMEOUT_MS:
                killed.append(f"{plan.name} did not exit in time and was killed")
                identity = waiting.pop(plan)
                identity.send_signal(signal.SIGKILL)
                wait_ended([identity], timeout_ms=KILL_TIMEOUT_MS)
    return killed


def have_saved(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Configure all nodes to save on SIGTERM even though they have no save points. Blocks."""
    setting = ("CONFIG", "SET", SIGTERM_SETTING, "save")
    for plan in config.nodes:
        living = adoption.living_node(directory, plan)
        if living is None:
            continue
        target = Target.to(config, plan)
        with contextlib.suppress(OSError):
            try:
                execute(target, [setting])
            except PermissionError:
                # The versions that created such clusters have no cluster secret and accept the password. To
                # avoid leaking it, verify that the listener is the process that holds the node's record lock.
                if not listens(living.identity, plan.port, user=directory.config_file.stat().st_uid):
                    continue
                password = config.settings.get("requirepass")
                login = [("AUTH", password)] if password else []
                execute(attrs.evolve(target, secret=""), [*login, setting])


def _insist(target: Target, identity: ProcessIdentity) -> None:
    """Force a node to exit even if it cannot save its data."""
    with contextlib.suppress(OSError):
        execute(target, [("CONFIG", "SET", SIGTERM_SETTING, " ".join([*_ways_to_end(target), "force"]))])
        identity.send_signal(signal.SIGTERM)


def _ways_to_end(target: Target) -> list[str]:
    """Return the SHUTDOWN options that a node uses on SIGTERM. Raises `OSError`."""
    [setting] = execute(target, [("CONFIG", "GET", SIGTERM_SETTING)])
    words = str(setting[1]).split() if isinstance(setting, list) else []
    return [word for word in words if word in ("save", "nosave", "now")]


def ask_to_end(target: Target, *, saves: bool = False, is_forced: bool = False) -> str:
    """Send SHUTDOWN to a node. Return its error if it keeps serving, for example because it cannot save data
    that no other node has, or else an empty string.

    Blocks until the node has saved. `saves` forces a save, and `is_forced` makes it exit without writing
    anything. An unresponsive node is left to `stop_nodes`.
    """
    try:
        saves = saves or "save" in _ways_to_end(target)
        words = ["NOSAVE", "FORCE"] if is_forced else ["SAVE"] if saves else []
        [reply] = execute(target, [("SHUTDOWN", *words)], timeout_s=SAVING_TIMEOUT_MS // 1_000)
    except OSError:
        return ""
    return str(reply) if isinstance(reply, hiredis.ReplyError) else ""


def end_without_saving(target: Target, identity: ProcessIdentity) -> None:
    """Stop a node that has left the cluster, discarding its data. Blocks."""
    with contextlib.suppress(OSError):
        execute(target, [("SHUTDOWN", "NOSAVE", "NOW", "FORCE")], timeout_s=KILL_TIMEOUT_MS // 1_000)
    if wait_ended([identity], timeout_ms=KILL_TIMEOUT_MS):
        identity.send_signal(signal.SIGKILL)
        wait_ended([identity], timeout_ms=KILL_TIMEOUT_MS)


def unsaved(
    directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan, exit_status: int | None
) -> str | None:
    """Return a message if a node is known to have exited without saving its data, otherwise None."""
    is_unsaved = exit_status == STATUS_UNSAVED
    if (exit_status is None or exit_status < 0) and config.saves_on_stop:
        # The node was killed, or its exit status is unknown because another supervisor started it.
        is_unsaved = bool(disk_problem(directory.node_directory(plan)))
    return could_not_save(directory, plan) if is_unsaved else None


def could_not_save(directory: ClusterDirectory, plan: NodePlan) -> str:
    """Return the message for a node that could not save its data, with the cause if it can be determined."""
    log_file = directory.node_log(plan)
    reason = disk_problem(directory.node_directory(plan))
    if not reason:
        # The incomplete file was deleted, so the disk may no longer be full.
        refusal = last_refusal(log_file)
        reason = f"{refusal}; see {log_file}" if refusal else f"see {log_file}"
    return f"{plan.name} could not save its data: {reason}"


def leave_for_next_run(path: Path, config: ClusterConfig) -> None:
    """Rename the node's RDB file so that the next start loads it once, and a restart after a crash does
    not.
    """
    with contextlib.suppress(FileNotFoundError):
        (path / config.settings.get("dbfilename", "dump.rdb")).replace(path / RESTART_NAME)


def refused_to_end(directory: ClusterDirectory, plan: NodePlan, refusal: str) -> str:
    """Return the message for a node that refused to shut down."""
    if refusal.startswith("BUSY"):
        return f"{plan.name} is busy running a script"
    return could_not_save(directory, plan)


def disk_problem(path: Path) -> str:
    """Return why a directory cannot be written to, or an empty string."""
    try:
        is_full = shutil.disk_usage(path).free < DISK_FREE_BYTES_MIN
    except OSError as exc:
        return f"{path}: {exc.strerror}"
    return f"no space left in {path}" if is_full else ""
