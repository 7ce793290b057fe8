"""Stops a host's processes from outside, with or without its supervisor."""

import signal
import sys
import time

import attrs

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.lifecycle.shutdown_marker import create_shutdown_marker, remove_shutdown_marker
from pycluster.runtime.polling import poll
from pycluster.runtime.sockets.client_sockets import remove_stale_sockets
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.isolation import Shared, find_isolation
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, is_locked, read_record
from pycluster.supervisor.directory.volatile_state import release_lease_page
from pycluster.supervisor.errors import NoAnswerError, NotRunningError, SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.hang_detection import StarvationMeter
from pycluster.supervisor.processes.process import (
    KILL_TIMEOUT_MS,
    PROGRESS_INTERVAL_MS,
    STOP_TIMEOUT_MS,
    kill_all,
    stop_all,
)
from pycluster.supervisor.processes.shutdown.nodes import (
    describe_unsaved_stores,
    enable_save_on_sigterm,
    stop_nodes,
    unsaved_data_message,
)
from pycluster.supervisor.wording import join_truncated

# Polling interval while waiting for a lock to be released.
LOCK_POLL_INTERVAL_S = 0.01
# A wait for the disk is reported once it has been seen this many times in a row.
DISK_WAIT_CHECKS_MIN = 3
# How long an unresponsive supervisor is observed before it is killed.
STARVATION_SAMPLE_MS = 500


def stop_deleted_cluster(directory: ClusterDirectory) -> None:
    """Stop a cluster whose files were deleted while it was running, and raise `SupervisorError` if such a
    cluster existed.
    """
    if directory.config_file.exists() or not (
        processes := adoption.processes_with_deleted_records(directory)
    ):
        return
    supervisor = processes.get(directory.supervisor_lock_path.name)
    # The supervisor stops its children, giving each the time that it needs.
    stop_all([supervisor] if supervisor else [], timeout_ms=2 * (STOP_TIMEOUT_MS + KILL_TIMEOUT_MS))
    stop_all(adoption.processes_with_deleted_records(directory).values())
    raise SupervisorError(
        f"stopped without saving data: the files in {directory.path} were deleted while the cluster was "
        "running"
    )


def check_stores_can_save(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raise `SupervisorError` if stopping now would lose data that a store could not write. Blocks."""
    if not (problems := describe_unsaved_stores(directory, config)):
        return
    if supervisor := adoption.running_supervisor(directory):
        discard = f"send SIGTERM twice to the supervisor (pid {supervisor.pid})"
    elif find_isolation(directory, Shared.PROCESSES):
        discard = "stop its container"
    else:
        pids = (str(each.identity.pid) for each in adoption.running_nodes(directory, config).values())
        discard = f"send SIGTERM twice to the nodes (pid {' '.join(pids)})"
    raise SupervisorError(
        f"not stopping, because {join_truncated(problems)}. Free disk space or repair the disk, and run "
        f"`down` again. To stop anyway and lose the unsaved writes, {discard}"
    )


def stop_cluster(directory: ClusterDirectory, config: ClusterConfig) -> list[str] | None:
    """Stop all processes of a cluster.

    A hung supervisor is killed, and its processes are stopped directly. The wait for a process that is
    saving, or waiting for a disk or a CPU, has no limit.

    Returns:
        One message per node that did not shut down cleanly, or None if nothing was running.

    Raises:
        SupervisorError: some processes are not reachable from this PID namespace.
    """
    if config.is_persistence_implicitly_off and not has_other_hosts(directory):
        # The supervisor may be from the older release that created such clusters. That release exits without
        # saving.
        enable_save_on_sigterm(directory, config)
    progress = ShutdownProgress(directory, config)
    _wait_for_lock_owner(directory)
    supervisor = adoption.running_supervisor(directory)
    problems: list[str] | None = None
    try:
        is_running = supervisor is not None or is_locked(directory.supervisor_lock_path)
        if is_running or control.is_listening(directory.control_socket):
            problems = _stop_slow_supervisor(directory, supervisor, progress)
    except NoAnswerError as exc:
        if supervisor is None:
            raise
        progress.report(
            f"{exc}: killing it (pid {supervisor.pid}) and stopping the remaining processes with signals"
        )
        kill_all([supervisor])
        problems = []
    orphans = _stop_orphans(directory, config, progress)
    return problems if orphans is None else [*(problems or []), *orphans]


def _wait_for_lock_owner(directory: ClusterDirectory) -> None:
    """Wait while the lock is held by a process that has not written its pid to the file.

    That process is either another `down` that is stopping orphaned processes, or a supervisor that has just
    started.
    """
    for _ in poll(STOP_TIMEOUT_MS / 1_000, LOCK_POLL_INTERVAL_S):
        if not is_locked(directory.supervisor_lock_path) or read_record(directory.supervisor_lock_path):
            return


@attrs.define
class ShutdownProgress:
    """Reports shutdown progress on standard error whenever it changes."""

    _directory: ClusterDirectory
    _config: ClusterConfig
    _last_line: str = attrs.field(default="", init=False)
    _disk_wait_checks: int = attrs.field(default=0, init=False)

    def show(self) -> None:
        """Print the nodes that are still running, and why if their disk is slow."""
        alive = adoption.running_nodes(self._directory, self._config)
        names = [plan.name for plan in self._config.nodes if plan.node_id in alive]
        # The supervisor writes the shutdown marker before it signals the nodes.
        processes = (
            adoption.running_supervisor(self._directory),
            *(each.identity for each in alive.values()),
        )
        if self._disk_wait_checks < DISK_WAIT_CHECKS_MIN:
            is_waiting = any(each.has_thread_in_disk_wait() for each in processes if each)
            self._disk_wait_checks = self._disk_wait_checks + 1 if is_waiting else 0
        if names:
            reason = "to save and exit" if self._config.saves_on_shutdown else "to exit"
            cause = f": {self.slow_disk_advice}" if self._disk_wait_checks == DISK_WAIT_CHECKS_MIN else ""
            self.report(f"waiting for {join_truncated(names)} {reason}{cause}")

    @property
    def slow_disk_advice(self) -> str:
        """The cause and the next step of a shutdown that waits for the disk."""
        return (
            f"the disk of {self._directory.path} is slow or has stalled. Restore it, and the shutdown "
            "completes; interrupting `down` kills no node"
        )

    def report(self, text: str) -> None:
        """Print a line unless it repeats the previous one."""
        if text != self._last_line:
            self._last_line = text
            print(text, file=sys.stderr)


def _stop_slow_supervisor(
    directory: ClusterDirectory, supervisor: ProcessIdentity | None, progress: ShutdownProgress
) -> list[str]:
    """Repeat `_stop_supervisor` for as long as the supervisor is silent for lack of a disk or a CPU."""
    while True:
        try:
            return _stop_supervisor(directory, supervisor, progress)
        except NoAnswerError:
            if supervisor is None:
                raise
            if supervisor.has_thread_in_disk_wait():
                progress.report(f"waiting for the supervisor: {progress.slow_disk_advice}")
            elif _is_starved(supervisor):
                progress.report("waiting for the supervisor, which gets too little CPU time")
            else:
                raise
        # A request fails at once while the supervisor's listen backlog is full.
        time.sleep(PROGRESS_INTERVAL_MS / 1_000)


def _is_starved(process: ProcessIdentity) -> bool:
    """Return whether a process spends nearly all of a short period waiting for a CPU."""
    meter = StarvationMeter(process, now_ms=clock.monotonic_ms())
    time.sleep(STARVATION_SAMPLE_MS / 1_000)
    return meter.measure(now_ms=clock.monotonic_ms()) >= 0.9 * STARVATION_SAMPLE_MS


def _stop_supervisor(
    directory: ClusterDirectory, supervisor: ProcessIdentity | None, progress: ShutdownProgress
) -> list[str]:
    """Request that the supervisor stop all processes, including itself.

    Args:
        directory: The cluster directory.
        supervisor: None if its process is not visible, because it is in another PID namespace or has just
            started.
        progress: Reports the nodes that are still running.

    Raises:
        NoAnswerError: the supervisor does not respond or does not exit.
    """
    if supervisor is not None:
        # A suspended supervisor (Ctrl-Z, SIGSTOP) could not respond.
        supervisor.send_signal(signal.SIGCONT)
    problems: list[str] = []
    try:
        reply = control.request(directory.control_socket, {"t": "Down"}, on_heartbeat=progress.show)
        problems = reply.get("problems", [])
    except NoAnswerError:
        raise
    except SupervisorError as exc:
        if supervisor is None:
            raise NoAnswerError(
                f"{adoption.OTHER_NAMESPACE_LABEL} has locked {directory.supervisor_lock_path}, and {exc}"
            ) from exc
        # The supervisor is starting, is already stopping, or is another version. SIGTERM has the same effect.
        supervisor.send_signal(signal.SIGTERM)
    return _wait_for_exit(directory, supervisor, progress) or problems


def _wait_for_exit(
    directory: ClusterDirectory, supervisor: ProcessIdentity | None, progress: ShutdownProgress
) -> list[str]:
    """Wait for the supervisor to exit and return its shutdown problems. Raise `NoAnswerError` if it hangs."""
    problems: list[str] = []
    answered_ms = polled_ms = clock.monotonic_ms()
    while supervisor.is_alive() if supervisor else is_locked(directory.supervisor_lock_path):
        time.sleep(LOCK_POLL_INTERVAL_S)
        if clock.monotonic_ms() - polled_ms < PROGRESS_INTERVAL_MS:
            continue
        progress.show()
        polled_ms = clock.monotonic_ms()
        # The supervisor keeps responding while the nodes stop, and closes its socket only just before it
        # exits. Repeat the request, because a supervisor that has re-executed itself has not received the
        # request.
        try:
            reply = control.request(directory.control_socket, {"t": "Down"}, on_heartbeat=progress.show)
            problems, answered_ms = reply.get("problems", []), clock.monotonic_ms()
        except NotRunningError as exc:
            if polled_ms - answered_ms >= STOP_TIMEOUT_MS:
                raise NoAnswerError("the supervisor did not exit in time") from exc
    return problems


def _stop_orphans(
    directory: ClusterDirectory, config: ClusterConfig, progress: ShutdownProgress
) -> list[str] | None:
    """Stop processes that have no supervisor. The bus stops first, so that it does not detect failures."""
    if adoption.running_nodes(directory, config):
        # Taking the lock writes to the disk, and nothing can be reported while that blocks.
        progress.report(f"the supervisor has exited; writing to {directory.path} to stop its nodes")
    lock = FileLock(directory.supervisor_lock_path)
    if not lock.acquire():
        _wait_for_lock_owner(directory)
        if not lock.acquire():
            raise SupervisorError("another `up` or `down` has just started in this directory; try again")
    try:
        bus = adoption.running_bus(directory)
        nodes = {id_: node.identity for id_, node in adoption.running_nodes(directory, config).items()}
        helpers = adoption.running_helpers(directory)
        if not has_other_hosts(directory):
            create_shutdown_marker(directory.path)
        # Stop the proxy and the follower while the nodes can still reply.
        clients = (directory.proxy_pid_file, directory.follower_pid_file)
        stop_all(filter(None, map(adoption.lock_holder, clients)))
        stop_all([*([bus] if bus else []), *helpers])
        problems = stop_nodes(config, nodes, on_progress=progress.show)
        plans = [plan for plan in config.nodes if plan.node_id in nodes]
        problems += filter(None, (unsaved_data_message(directory, config, plan, None) for plan in plans))
        if hidden := adoption.processes_in_other_namespace(directory, config):
            raise SupervisorError(
                f"cannot stop {join_truncated(hidden)}: run by {adoption.OTHER_NAMESPACE_LABEL}; run "
                "`down` in that namespace"
            )
        return problems if bus or helpers or nodes else None
    finally:
        remove_shutdown_marker(directory.path)
        remove_stale_sockets(directory.path)
        release_lease_page(directory)
        lock.release()
