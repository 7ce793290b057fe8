"""Turns the process of `up` into the supervisor."""

from collections.abc import Callable
from pathlib import Path

lazy import trio

from pycluster.runtime.lifecycle.daemon import daemonize
from pycluster.runtime.lifecycle.interrupt import resume_interrupt
from pycluster.runtime.lifecycle.loaded_code import load_optional_libraries, resolve_lazy_imports
from pycluster.runtime.lifecycle.pid_file import pid_file
from pycluster.runtime.lifecycle.service_manager import notify_ready
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.client_sockets import remove_stale_sockets
from pycluster.supervisor.changes.change_messages import client_credentials
from pycluster.supervisor.changes.checks.ports import console_url
from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.configuration.settings import MAXCLIENTS_DEFAULT
from pycluster.supervisor.directory.volatile_state import release_lease_page
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.runner.display import DisplayOptions, make_display
from pycluster.supervisor.wording import join_truncated
lazy from pycluster.supervisor.directory.formats import pid_record
lazy from pycluster.supervisor.processes.forker import ForkServerProcess
lazy from pycluster.supervisor.runner.run import SupervisorRun


def supervise(
    claimed: DirectoryClaim,
    path: Path,
    *,
    started_ms: int,
    detach: bool = False,
    lifeline: int | None = None,
    own_pid_file: str = "",
) -> None:
    """Run the supervisor until it is stopped or replaced by another version, then release the directory.

    `path` is the directory as the user typed it. `own_pid_file` is passed on to the replacement.

    Raises:
        StartError: the cluster failed to start.
        SupervisorError: some nodes did not shut down cleanly.
    """
    directory, config = claimed.directory, claimed.config
    # The suggested commands depend on the working directory, which a daemon changes.
    audience = DisplayOptions(
        started_ms=started_ms,
        status_command=format_command("status", path),
        cli_command=format_command("cli", path),
        stop_command=format_command("down", path),
        console=console_url(config),
        credentials=client_credentials(config),
        maxclients=int(config.settings.get("maxclients", MAXCLIENTS_DEFAULT)),
        origin=claimed.origin,
        is_foreground=not detach,
    )
    try:
        on_serving = (
            daemonize(directory.path, directory.supervisor_log) if detach else lambda _ok: notify_ready()
        )
        with pid_file(own_pid_file):
            _serve(claimed, audience, on_serving, lifeline, own_pid_file)
    finally:
        claimed.lock.release()


def _serve(
    claimed: DirectoryClaim,
    audience: DisplayOptions,
    on_serving: Callable[[bool], None],
    lifeline: int | None,
    own_pid_file: str,
) -> None:
    directory, config = claimed.directory, claimed.config
    sockets = PlainSockets()
    sockets.open(directory, config)
    # Start the fork server first, as it is slowest: it imports the node modules while this process imports
    # its own.
    fork_server = ForkServerProcess(directory.supervisor_log)

    claimed.lock.write(pid_record(directory.path))

    resolve_lazy_imports()
    load_optional_libraries(has_tls="tls-cert-file" in config.settings)
    logs.setup("supervisor", log_format=config.log_format, file=directory.supervisor_log)
    display = make_display(audience)
    try:
        run = SupervisorRun(claimed, fork_server, display, sockets, lifeline=lifeline, on_serving=on_serving)
        resume_interrupt()
        problems = trio.run(run.run, restrict_keyboard_interrupt_to_checkpoints=True)
    finally:
        display.close()
        fork_server.close()
        sockets.close()
        remove_stale_sockets(directory.path)
        release_lease_page(directory)
    if run.replacement is not None:
        run.replacement.execute(lifeline=lifeline, pid_file=own_pid_file)
    if problems:
        raise SupervisorError(f"stopped, but {join_truncated(problems)}")
