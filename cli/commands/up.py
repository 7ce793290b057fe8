"""`pycluster up`: starts and supervises a cluster."""

import os
import sys
from pathlib import Path
from typing import Any

import attrs
import click

from pycluster.cli.commands.up_output import config_warnings, describe_dry_run, print_running_state
from pycluster.cli.options.parser import parse_options
from pycluster.cli.options.process import ProcessOptions
from pycluster.cli.options.up_command import up_command
from pycluster.cli.options.up_records import to_up_options
from pycluster.runtime import clock
from pycluster.runtime.files import set_private_umask
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.runtime.secret_settings import pop_secrets_from_env
from pycluster.supervisor.changes.check import check_options
from pycluster.supervisor.changes.checks.machine import check_open_file_limit
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.ownership import StartNeeds, switch_to_owner
from pycluster.supervisor.changes.procedure import apply_options, plan_options
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.runner.main import supervise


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
    dry_run: bool,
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
    Repeat --save for more save points, or pass them together: --save "900 1 300 10". Save points leave the
    append-only file as it is, but --save "" implies --appendonly no, unless you have set that option.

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
    directory = ClusterDirectory(path)
    up_options = attrs.evolve(to_up_options(values, settings), is_detached=detach)
    if is_check:
        _check_start_command(directory, up_options)
        return
    print_notes(process.notes)
    check_open_file_limit()
    if dry_run:
        click.echo("\n".join(describe_dry_run(directory, up_options, rebuild_state=rebuild_state)))
        return
    ignore_hangup()
    set_private_umask()
    needs = StartNeeds(
        settings=up_options.settings,
        ports=up_options.opened_ports,
        backup_dir=up_options.backups.folder if up_options.backups else None,
        pid_file=process.pid_file,
    )
    print_notes(switch_to_owner(directory, needs))
    plan, claimed = apply_options(
        directory,
        up_options,
        allow_running=lifeline is None,
        rebuild_state=rebuild_state,
        is_replacement=is_successor,
        assume_yes=yes or lifeline is not None,
    )
    if claimed is None and up_options.has_only_duties:
        return
    config = claimed.config if claimed else directory.load_config() or plan.config
    if _is_stdout_redirected_to(directory.supervisor_log):
        # This process replaced a daemonized supervisor. The logger already writes every line to the log file.
        sys.stdout = Path(os.devnull).open("w")  # noqa: SIM115 - it stays open
    else:
        print_notes(config_warnings(path, config, up_options, plan.seen))
    if claimed is None:
        print_running_state(directory, config, plan)
        return
    supervise(
        claimed, path, started_ms=started_ms, detach=detach, lifeline=lifeline, own_pid_file=process.pid_file
    )


def _check_start_command(directory: ClusterDirectory, options: UpOptions) -> None:
    """Raise `InputError` for options that a later start would reject. Contacts no other host."""
    directory.check_socket_paths()
    # The cluster may belong to another user.
    is_denied = os.access(directory.path, os.F_OK) and not os.access(directory.path, os.X_OK)
    if is_denied or (options.hosts.join and directory.load_config() is None):
        check_options(options)
        if options.backups:
            Schedule().with_options(**attrs.asdict(options.backups), runs_elsewhere=True)
        if options.follow and not is_denied:
            options.follow.applied_to(Observation(path=directory.path, supplies=Supplies()))
    else:
        plan_options(directory, options, is_running=False)


def _is_stdout_redirected_to(log_file: Path) -> bool:
    """Return whether standard output is redirected to `log_file`."""
    try:
        return os.path.samestat(os.fstat(1), log_file.stat())
    except OSError:
        return False
