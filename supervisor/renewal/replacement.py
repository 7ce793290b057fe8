"""Replaces a running supervisor or witness with the installed version, from another process."""

import time
from functools import partial

import trio

from pycluster.cluster.messages.questions import ExecRequest
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.votes.memory import PersistentState
from pycluster.files.first_state import STATE_NAME
from pycluster.files.state_file import load
from pycluster.files.state_format import StateFileError
from pycluster.supervisor.advice import command_words
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.directory.state import load_memory
from pycluster.supervisor.errors import NoAnswerError, NotRunningError, SupervisorError
from pycluster.supervisor.links import control
from pycluster.supervisor.links.bus_watch import NoStatusError, ask
from pycluster.supervisor.look.versions import ask_versions
from pycluster.supervisor.processes.last_words import last_words
from pycluster.supervisor.renewal.successor import STOPPED_MEANWHILE, Successor
from pycluster.supervisor.report.report import SERVING, ClusterReport, ProcessReport
from pycluster.supervisor.report.wholeness import Look

REPLACED_TIMEOUT_S = 120.0
"""Timeout for the new supervisor. It exceeds Python's startup time even on a busy machine."""
LOOK_S = 0.05
GIVE_WAY_S = 5.0
"""Timeout for a witness to accept the replacement request."""


def replace_supervisor(directory: ClusterDirectory) -> None:
    """Replace the supervisor with this version, and wait until all nodes serve under the new one.

    Raises:
        NotRunningError: no supervisor is running.
        SupervisorError: the supervisor cannot be replaced, or the new one fails to start.
    """
    place, process = directory.control_socket, adoption.living_supervisor(directory)
    before = control.request(place, {"t": "Ping"}).get("token")
    if before is None:
        pid = process.pid if process else "PID"
        raise SupervisorError(
            "the running supervisor is too old to be replaced in place. The nodes keep serving "
            f"without it, so run `kill -9 {pid}`, start `{command_words('up', directory.path)}` "
            "with its original options, and try again"
        )
    control.request(place, {"t": "GiveWay", **Successor.like_this(directory.path).to_plain()})
    end_s = time.monotonic() + REPLACED_TIMEOUT_S
    while _token(directory) in (None, before):
        # The supervisor execs its replacement, so the pid stays the same.
        has_ended = process is not None and not process.is_alive()
        if has_ended and _is_stopped(directory):
            raise SupervisorError(STOPPED_MEANWHILE)
        if has_ended or time.monotonic() >= end_s:
            raise SupervisorError(
                f"the new supervisor {'has exited' if has_ended else 'is not responding'}: "
                f"{last_words(directory.supervisor_log)} ({directory.supervisor_log}). The nodes "
                "and the bus keep running; start a supervisor by running "
                f"`{command_words('up', directory.path)}` from the version that you want"
            )
        time.sleep(LOOK_S)
    control.request(place, {"t": "Wait", "without_pids": []})


def replace_witness(directory: ClusterDirectory) -> None:
    """Replace the witness with this version, and wait until the new one has rejoined the cluster.

    Raises:
        SupervisorError: the witness cannot be replaced, or the new one fails to start.
    """
    process, before = adoption.living_bus(directory), load_memory(directory).incarnation
    request = ExecRequest(**Successor.like_this(directory.path, "witness").to_plain())
    try:
        trio.run(partial(ask, directory.bus_socket, request, RequestDone, timeout_s=GIVE_WAY_S))
    except NoStatusError as exc:
        raise SupervisorError(
            "cannot replace the witness, because it is hung or runs an older version; stop it and "
            "start it again"
        ) from exc
    end_s = time.monotonic() + REPLACED_TIMEOUT_S
    while load_memory(directory).incarnation == before or ask_versions(directory) is None:
        has_ended = process is not None and not process.is_alive()
        if has_ended or time.monotonic() >= end_s:
            raise SupervisorError(
                f"the new witness {'has exited' if has_ended else 'is not responding'}; see its output "
                f"for the cause, and start it with `{command_words('witness', directory.path)}`"
            )
        time.sleep(LOOK_S)


def look_around(directory: ClusterDirectory, config: ClusterConfig) -> Look:
    """Collect the current state of the cluster. Raises like `control.request`."""
    if config.nodes or adoption.living_supervisor(directory) is not None:
        report = control.request_report(directory.control_socket)
    else:
        report = _report_of_witness(directory, config)
    alive = adoption.living_nodes(directory, config)
    versions = ask_versions(directory)
    try:
        _state_file, memory = load(directory.path / STATE_NAME)
    except (OSError, StateFileError) as exc:
        raise SupervisorError(f"{directory.path / STATE_NAME}: {exc}") from exc
    return Look(
        report=report,
        cluster_map=memory.committed_map if isinstance(memory, PersistentState) else None,
        incarnations={node_id: node.run_id for node_id, node in alive.items()},
        is_led=versions is None or versions.is_led,
    )


def _report_of_witness(directory: ClusterDirectory, config: ClusterConfig) -> ClusterReport:
    """Build the report for a host without nodes, which only covers its bus."""
    if (bus := adoption.living_bus(directory)) is None:
        raise SupervisorError(
            "no witness is running in this directory; start one with "
            f"`{command_words('witness', directory.path)}`"
        )
    return ClusterReport(
        cluster_id=config.cluster_id,
        directory=str(directory.path),
        host=config.host,
        port=config.port,
        supervisor_pid=None,
        bus=ProcessReport(pid=bus.pid, state=SERVING),
        nodes=(),
    )


def _is_stopped(directory: ClusterDirectory) -> bool:
    """True if `down` has stopped all processes on this host, or is about to."""
    config = directory.load()
    return is_locked(directory.lock_file) or config is None or not adoption.is_up(directory, config)


def _token(directory: ClusterDirectory) -> str | None:
    """Return the token that identifies the supervisor's incarnation, or None if no supervisor responds."""
    try:
        token = control.request(directory.control_socket, {"t": "Ping"}).get("token")
    except (NotRunningError, NoAnswerError):
        return None
    return None if token is None else str(token)
