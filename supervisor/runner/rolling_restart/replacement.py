"""Replaces a running supervisor or witness with the installed version, from another process."""

from collections.abc import Callable

from pycluster.cluster.messages.host_requests import ExecRequest
from pycluster.cluster.messages.requests import RequestDone
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import poll
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import lease_error, load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.errors import (
    STOPPED_DURING_REEXEC_ERROR,
    NoAnswerError,
    NotRunningError,
    SupervisorError,
)
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.bus_watchdog import try_query_bus
from pycluster.supervisor.monitoring.host import query_versions
from pycluster.supervisor.monitoring.report.redundancy import ClusterState
from pycluster.supervisor.monitoring.report.report import SERVING, ClusterReport, ProcessReport
from pycluster.supervisor.monitoring.report_builder import build_report
from pycluster.supervisor.processes.log_tail import last_log_message
from pycluster.supervisor.runner.rolling_restart.reexec import ReexecCommand

REPLACE_TIMEOUT_S = 120.0
"""Timeout for the new supervisor. It exceeds Python's startup time even on a busy machine."""
WITNESS_REPLY_TIMEOUT_S = 5.0
"""Timeout for a witness to accept the replacement request."""


def replace_supervisor(directory: ClusterDirectory) -> None:
    """Replace the supervisor with this version, and wait until all nodes serve under the new one.

    Raises:
        NotRunningError: no supervisor is running.
        SupervisorError: the supervisor cannot be replaced, or the new one fails to start.
    """
    socket_path, process = directory.control_socket, adoption.running_supervisor(directory)
    before = control.request(socket_path, {"t": "Ping"})["token"]
    control.request(
        socket_path, {"t": "GiveWay", **ReexecCommand.from_current_environment(directory.path).to_plain()}
    )
    if problem := _wait_for_exec(process, lambda: _incarnation_token(directory) not in (None, before)):
        if process is not None and not process.is_alive() and _is_stopped(directory):
            raise SupervisorError(STOPPED_DURING_REEXEC_ERROR)
        raise SupervisorError(
            f"the new supervisor {problem}: {last_log_message(directory.supervisor_log)} "
            f"({directory.supervisor_log}). The nodes and the bus keep running; start a supervisor by "
            f"running `{format_command('up', directory.path)}` from the version that you want"
        )
    control.request(socket_path, {"t": "Wait", "without_pids": []})


def replace_witness(directory: ClusterDirectory) -> None:
    """Replace the witness with this version, and wait until the new one has rejoined the cluster.

    Raises:
        SupervisorError: the witness cannot be replaced, or the new one fails to start.
    """
    process, before = adoption.running_bus(directory), load_persistent_state(directory).incarnation
    request = ExecRequest(**ReexecCommand.from_current_environment(directory.path, "witness").to_plain())
    if try_query_bus(directory.bus_socket, request, RequestDone, timeout_s=WITNESS_REPLY_TIMEOUT_S) is None:
        raise SupervisorError("cannot replace the witness, because it is hung; stop it and start it again")

    def has_rejoined() -> bool:
        return (
            load_persistent_state(directory).incarnation != before and query_versions(directory) is not None
        )

    if problem := _wait_for_exec(process, has_rejoined):
        raise SupervisorError(
            f"the new witness {problem}; see its output for the cause, and start it with "
            f"`{format_command('witness', directory.path)}`"
        )


def _wait_for_exec(process: ProcessIdentity | None, is_replaced: Callable[[], bool]) -> str:
    """Wait for a process to exec its replacement, which keeps the pid. Return the problem, if any."""
    for _ in poll(REPLACE_TIMEOUT_S):
        if is_replaced():
            return ""
        if process is not None and not process.is_alive():
            return "has exited"
    return "is not responding"


def collect_cluster_state(directory: ClusterDirectory, config: ClusterConfig) -> ClusterState:
    """Collect the current state of the cluster. Raises like `control.request`."""
    if config.nodes or adoption.running_supervisor(directory) is not None:
        report = control.request_report(directory.control_socket)
    else:
        report = _witness_report(directory, config)
    alive = adoption.running_nodes(directory, config)
    versions = query_versions(directory)
    try:
        has_lease = lease_error(directory) is None
    except OSError as exc:
        raise SupervisorError(f"cannot read the lease: {exc}") from exc
    return ClusterState(
        report=report,
        cluster_map=load_persistent_state(directory).committed_map,
        incarnations={node_id: node.run_id for node_id, node in alive.items()},
        # A bus remembers the last coordinator, so only the lease shows that a quorum still exists.
        has_coordinator=(versions is None or versions.is_led) and (has_lease or not config.nodes),
        is_acknowledged=config.settings.get("consistency") == "acknowledged",
    )


def _witness_report(directory: ClusterDirectory, config: ClusterConfig) -> ClusterReport:
    """Build the report for a host without nodes, which only covers its bus."""
    if (bus := adoption.running_bus(directory)) is None:
        raise SupervisorError(
            "no witness is running in this directory; start one with "
            f"`{format_command('witness', directory.path)}`"
        )
    process = ProcessReport(pid=bus.pid, state=SERVING)
    return build_report(
        directory.path, config, supervisor_pid=None, bus=process, processes={}, node_replies={}
    )


def _is_stopped(directory: ClusterDirectory) -> bool:
    """True if `down` has stopped all processes on this host, or is about to."""
    config = directory.load_config()
    return (
        is_locked(directory.supervisor_lock_path) or config is None or not adoption.is_up(directory, config)
    )


def _incarnation_token(directory: ClusterDirectory) -> str | None:
    """Return the token that identifies the supervisor's incarnation, or None if no supervisor responds."""
    try:
        return str(control.request(directory.control_socket, {"t": "Ping"})["token"])
    except NotRunningError, NoAnswerError:
        return None
