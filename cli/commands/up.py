"""`pycluster up`: starts and supervises a cluster."""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import attrs
import click

from pycluster.cli.options.follow import FollowerChange
from pycluster.cli.options.parser import parse_options
from pycluster.cli.options.process import ProcessOptions
from pycluster.cli.options.settings_command import USED_CONFIG_FILE_KEY
from pycluster.cli.options.up_command import up_command
from pycluster.cli.options.up_records import pop_backup_options, pop_follow_options, to_up_options
from pycluster.runtime import clock
from pycluster.runtime.files import set_private_umask
from pycluster.runtime.lifecycle.daemon import daemonize
from pycluster.runtime.lifecycle.loaded_code import import_now
from pycluster.runtime.lifecycle.pid_file import pid_file
from pycluster.runtime.lifecycle.service_manager import notify_ready
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.runtime.secret_settings import pop_secrets_from_env
from pycluster.runtime.sockets.client_sockets import remove_stale_sockets
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.changes.change_messages import (
    client_credentials,
    describe_running_limits,
    print_notes,
)
from pycluster.supervisor.changes.checks.databases import cache_database_warnings
from pycluster.supervisor.changes.checks.exposure import (
    exposure_warnings,
    memcached_auth_notes,
    password_warnings,
)
from pycluster.supervisor.changes.checks.machine import (
    budget_notes,
    check_open_file_limit,
    memory_warnings,
)
from pycluster.supervisor.changes.checks.ports import console_url
from pycluster.supervisor.changes.claim import DirectoryClaim, claim_directory
from pycluster.supervisor.changes.options.auto_nodes import auto_nodes_notes, unused_cores_notes
from pycluster.supervisor.changes.options.backup_options import BackupOptions
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.start_users import config_file_user_notes
from pycluster.supervisor.changes.options.up_options import (
    UpOptions,
)
from pycluster.supervisor.changes.ownership import StartNeeds, switch_to_owner
from pycluster.supervisor.configuration.settings import MAXCLIENTS_DEFAULT, check_settings
from pycluster.supervisor.diagnostics.hosts import multi_host_warnings
from pycluster.supervisor.diagnostics.outage import wait_for_discovery
from pycluster.supervisor.directory.adoption import is_supervised
from pycluster.supervisor.directory.bus_state import load_cluster_map, min_replica_count
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import ack_replicas_warnings, format_command
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.runner.deferred_modules import DEFERRED_MODULES
from pycluster.supervisor.runner.display import DisplayOptions, make_display
from pycluster.supervisor.wording import join_truncated


@up_command
def up(
    *,
    path: Path,
    detach: bool,
    rebuild_state: bool,
    yes: bool,
    lifeline: int | None,
    is_successor: bool,
    is_check: bool,
    options: tuple[str, ...],
    **values: Any,
) -> None:
    """Start a cluster, or reconfigure a running one.

    Supervises the cluster in the foreground until Ctrl-C, unless --detach is given. Processes that are still
    running from an earlier `up` are adopted.

    Options are stored in the cluster directory, so a later start needs only --dir. Options given later update
    the stored ones, even while the cluster is running.

    To require a password, pass --requirepass-file FILE, which reads the file's first line, or set
    PYCLUSTER_REQUIREPASS. --requirepass PASSWORD works too, but leaves the password in the shell history.

    Any other Redis setting can be passed as --NAME VALUE and applies to all nodes, such as --save 900 1.
    Repeat --save for more save points, or pass them together: --save "900 1 300 10".

    \b
    Examples:
      pycluster up --nodes 6 --replicas 1
      pycluster up --detach --cache 8gb --redis-port 6379 --cache-port 6380
      pycluster up --bind 10.0.0.2 --join 10.0.0.1:17000 --secret-file secret
    """
    started_ms = clock.monotonic_ms()
    settings = pop_secrets_from_env() | parse_options(options)
    process = ProcessOptions.pop_from(settings)
    detach = detach or process.detach
    directory, backups, follow = (
        ClusterDirectory(path),
        pop_backup_options(values),
        pop_follow_options(values),
    )
    up_options = to_up_options(values, settings)
    settings = up_options.settings
    follower = follow.applied_to(directory) if follow.any_given else None
    if is_check:
        _validate(directory, up_options, backups)
        return
    ignore_hangup()
    set_private_umask()
    print_notes(process.notes)
    check_open_file_limit()
    needs = StartNeeds(
        settings=settings, ports=up_options.opened_ports, backup_dir=backups.folder, pid_file=process.pid_file
    )
    print_notes(switch_to_owner(directory, needs))
    if backups.any_given:
        backups.check(directory, is_joining=bool(up_options.hosts.join))
    if up_options == UpOptions() and (backups.any_given or follower) and is_supervised(directory):
        _change_duties(directory, backups, follower)
        return
    claimed = claim_directory(
        directory,
        up_options,
        allow_running=lifeline is None,
        rebuild_state=rebuild_state,
        is_replacement=is_successor,
        assume_yes=yes or lifeline is not None,
    )
    config = directory.load_config() if claimed is None else claimed.config
    if _is_stdout_redirected_to(directory.supervisor_log):
        # This process replaced a daemonized supervisor. The logger already writes every line to the log file.
        sys.stdout = Path(os.devnull).open("w")  # noqa: SIM115 - it stays open
    elif config is not None:
        notes = [
            *multi_host_warnings(config),
            *memory_warnings(config),
            *budget_notes(config),
            *exposure_warnings(directory, config),
            *up_options.replicas_warnings(directory),
        ]
        origin = claimed.origin if claimed else None
        if up_options.has_auto_nodes:
            notes += auto_nodes_notes(directory, config, is_new=origin in ("created", "joined"))
        elif up_options.nodes is None and origin == "created":
            notes += unused_cores_notes(config)
        if claimed is not None or settings.keys() & {"consistency", "ack-replicas"}:
            notes += ack_replicas_warnings(config, min_replica_count(directory, config))
        if settings.get("requirepass"):
            notes += password_warnings(config, settings)
        if up_options.port_numbers("memcached") or settings.keys() & {"requirepass", "aclfile", USERS}:
            notes += memcached_auth_notes(config)
        if up_options.port_numbers("cache"):
            notes += cache_database_warnings(path, config)
        if USED_CONFIG_FILE_KEY in click.get_current_context().meta:
            notes += config_file_user_notes(path, config, settings)
        print_notes(notes)
    if up_options.placement.mode is not None:
        claimed = _change_placement(directory, up_options.placement, claimed)
    if claimed is None:
        if config is not None and up_options.affects_memory:
            print_notes(describe_running_limits(directory, config))
        if up_options.hosts.join:
            wait_for_discovery(directory)
        if config is not None and config.bus_port:
            from pycluster.supervisor.diagnostics.diagnosis import outage_warnings
            from pycluster.supervisor.monitoring.host import HostState

            print_notes(outage_warnings(HostState(directory, directory.load_config() or config)))
        _change_duties(directory, backups, follower)
        return
    start = (
        backups.store_for_start(directory, claimed.start_facts) if backups.any_given else claimed.start_facts
    )
    claimed = attrs.evolve(
        claimed, start_facts=follower.store_for_start(directory, start) if follower else start
    )
    supervise(
        claimed, path, started_ms=started_ms, detach=detach, lifeline=lifeline, own_pid_file=process.pid_file
    )


def _change_duties(
    directory: ClusterDirectory, backups: BackupOptions, follower: FollowerChange | None
) -> None:
    """Change the backup schedule and the follower of a running host."""
    if backups.any_given:
        backups.apply_to_running(directory)
    if follower:
        follower.apply_to_running(directory)


def _change_placement(
    directory: ClusterDirectory, options: PlacementOptions, claimed: DirectoryClaim | None
) -> DirectoryClaim | None:
    """Change the placement of a running cluster, or return `claimed` with the change for its supervisor."""
    current = load_cluster_map(directory).placement
    if not options.differs_from(current):
        return claimed
    if claimed is not None:
        print_notes([f"placement will be {options} once all hosts are up; check with `status`"])
        return attrs.evolve(claimed, placement=options)

    from pycluster.cli.slots.auto_placement import complete_state, describe_effect
    from pycluster.cluster.placement.messages import ChangePlacement
    from pycluster.supervisor.monitoring.connections.placement_requests import local_client

    client = local_client(directory)
    client.change(ChangePlacement(replicas=options.replicas if options.is_auto else None))
    keeps_mode = options.is_auto == current.is_auto
    print_notes([f"--replicas is now {options.replicas}" if keeps_mode else f"placement is now {options}"])
    if options.is_auto:
        # The nodes report their memory only under automatic placement. The plan starts a few seconds later.
        try:
            print_notes(describe_effect(complete_state(client).layout))
        except SupervisorError as exc:
            print_notes([f"the effect is not known yet ({exc}); check with `status`"])
    return None


def _validate(directory: ClusterDirectory, up_options: UpOptions, backups: BackupOptions) -> None:
    """Raise `InputError` for options that a start would reject, without changing anything or contacting other
    hosts.
    """
    directory.check_socket_paths()
    # The cluster may belong to another user.
    is_denied = os.access(directory.path, os.F_OK) and not os.access(directory.path, os.X_OK)
    config = None if is_denied else directory.load_config()
    if config is not None:
        up_options.applied_to(directory, config)
    elif is_denied or up_options.hosts.join:
        check_settings(up_options.settings)
    else:
        up_options.new_config()
    if backups.any_given and not is_denied:
        backups.applied_to(directory, is_joining=bool(up_options.hosts.join))


def _is_stdout_redirected_to(log_file: Path) -> bool:
    """Return whether standard output is redirected to `log_file`."""
    try:
        return os.path.samestat(os.fstat(1), log_file.stat())
    except OSError:
        return False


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
        origin=claimed.describe_origin(),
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
    from pycluster.supervisor.processes.forker import ForkServerProcess

    directory, config = claimed.directory, claimed.config
    sockets = PlainSockets()
    sockets.open(directory, config)
    # Start the fork server first, as it is slowest: it imports the node modules while this process imports
    # its own.
    fork_server = ForkServerProcess(directory.supervisor_log)

    from pycluster.supervisor.directory.formats import pid_record

    claimed.lock.write(pid_record())

    import trio

    from pycluster.supervisor.runner.run import SupervisorRun

    import_now(*DEFERRED_MODULES)
    logs.setup("supervisor", log_format=config.log_format, file=directory.supervisor_log)
    display = make_display(audience)
    try:
        run = SupervisorRun(claimed, fork_server, display, sockets, lifeline=lifeline, on_serving=on_serving)
        problems = trio.run(run.run, restrict_keyboard_interrupt_to_checkpoints=True)
    finally:
        display.close()
        fork_server.close()
        sockets.close()
        remove_stale_sockets(directory.path)
    if run.replacement is not None:
        run.replacement.execute(lifeline=lifeline, pid_file=own_pid_file)
    if problems:
        raise SupervisorError(f"stopped, but {join_truncated(problems)}")
