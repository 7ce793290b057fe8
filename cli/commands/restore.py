"""``pycluster restore``: restores a backup into a cluster of any topology, or into a standalone server."""

import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from pycluster.cli.options.common import directory_option, password_file_option
from pycluster.cli.options.endpoints import SingleEndpointCommand, reject_url
from pycluster.runtime.secret_settings import client_password
from pycluster.supervisor.confirmation import Impact, confirm_impact, yes_option
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.slot_ranges import parse_slots
from pycluster.supervisor.errors import InputError, SupervisorError, file_error
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.progress import create_progress
from pycluster.supervisor.wording import pluralize
from pycluster.transfer.endpoints import (
    TLS_URL_EXAMPLE,
    endpoint_from_url,
    endpoint_name,
    shards_target_warning,
)
lazy from pycluster.client import ClusterError
lazy from pycluster.transfer.backup.manifest import BackupError
lazy from pycluster.transfer.backup.reader import open_backup
lazy from pycluster.transfer.backup.restore_plan import RestorePlan
lazy from pycluster.transfer.backup.restore_run import RestoreRun
lazy from pycluster.transfer.backup.targets import (
    missing_target_message,
    resolve_targets,
    select_data_sets,
    select_lost_data,
    single_data_set,
)
lazy from pycluster.transfer.errors import TransferError

if TYPE_CHECKING:
    from pycluster.transfer.backup.manifest import DataSet
    from pycluster.transfer.backup.reader import Backup


@click.command(cls=SingleEndpointCommand)
@click.argument("place", metavar="FOLDER|FILE|-", type=click.Path(allow_dash=True))
@directory_option
@click.option(
    "--to",
    "url",
    metavar="URL",
    help=f"Restore into the cluster or server at this URL: redis://HOST:PORT, or {TLS_URL_EXAMPLE} for TLS.",
)
@password_file_option("the password for --to")
@click.option(
    "--redis-port",
    "--plain-port",
    "plain_port",
    type=int,
    help="Restore into this Redis or plain port of the cluster in --dir.",
)
@click.option(
    "--only",
    metavar="slots|PORT",
    multiple=True,
    help="If the backup has several data sets, restore only this one. Can be repeated.",
)
@click.option(
    "--lost-slots",
    metavar="SLOTS",
    help="Restore only these slots, such as 0-100,200, and any --lost-port. `recover` prints both options.",
)
@click.option(
    "--lost-port",
    "lost_ports",
    metavar="PORT",
    type=click.IntRange(min=1),
    multiple=True,
    help="Restore only this port, and any --lost-slots. Can be repeated.",
)
@click.option(
    "--match",
    "patterns",
    metavar="PATTERN",
    multiple=True,
    help="Restore only keys that match this pattern, such as 'user:*'. Can be repeated.",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Overwrite keys, functions, search indexes and index aliases that the target already has.",
)
@click.option("--missing", is_flag=True, help="Restore only what is missing from the target.")
@click.option("--settings", is_flag=True, help="Also apply the backup's settings and open its ports.")
@click.option(
    "--users",
    is_flag=True,
    help="Restore all of the backup's users, including deleted users and replaced passwords.",
)
@click.option("--dry-run", "is_dry", is_flag=True, help="Show what would change, without changing anything.")
@yes_option
def restore(
    *,
    place: str,
    path: Path,
    url: str | None,
    password_file: str | None,
    plain_port: int | None,
    only: tuple[str, ...],
    lost_slots: str | None,
    lost_ports: tuple[int, ...],
    patterns: tuple[str, ...],
    replace: bool,
    missing: bool,
    settings: bool,
    users: bool,
    is_dry: bool,
    yes: bool,
) -> None:
    """Restore all or part of a backup.

    The target can have any number of shards and keeps serving clients. If it already has data, --replace or
    --missing is required. --lost-slots and --lost-port default to --missing, and restore no users. The backup
    and all targets are checked before anything changes. FILE is a zip archive of a backup, or an RDB file.

    Keys that were deleted after the backup return, including cached values and sessions. A data set that has
    keys gets none of the Python client's tags and locks. Without --users, no existing user changes, and
    users are created only if the target has no keys or --settings is given, and has not deleted them.

    \b
    Examples:
      pycluster restore /backups/monday
      pycluster restore /backups/monday --match 'user:*' --replace
      pycluster restore dump.rdb --dry-run
    """
    reject_url(place, "--to")
    if replace and missing:
        raise InputError("--replace and --missing are mutually exclusive")
    if url is not None and (plain_port is not None or settings):
        raise InputError(
            "--redis-port and --settings cannot be used with --to: they apply to the cluster in --dir"
        )
    lost = KeyspaceGaps(() if lost_slots is None else parse_slots([lost_slots]), lost_ports)
    if lost and (only or patterns or plain_port is not None):
        raise InputError("--lost-slots and --lost-port cannot be used with --only, --match or --redis-port")
    where = "standard input" if place == "-" else place
    # Treat SIGTERM from a service manager like Ctrl-C, so that partial progress is reported.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with open_backup(place, sys.stdin.buffer) as backup:
            data = select_data_sets(backup.manifest.data, only)
            data = select_lost_data(data, lost) if lost else data
            if url is None:
                targets = resolve_targets(path, data, plain_port, opens_ports=settings)
                if plain_port is None:
                    _check_skipped_indexes(backup, data, [each for each, _ in targets], path)
                # A backup of shards has an unambiguous target, but that of a standalone server does not.
                parts = [part for each, _ in targets if not each.plain_port for part in each.parts]
                if any(part.slots is None for part in parts) and (warning := shards_target_warning(path)):
                    click.echo(f"warning: {warning}", err=True)
            else:
                endpoint = endpoint_from_url(url, client_password(password_file))
                targets = [(single_data_set(data, endpoint_name(endpoint)), endpoint)]
            _verify_backup(backup)
            plan = RestorePlan(
                targets=targets,
                path=path if url is None else None,
                patterns=patterns,
                replace=replace,
                missing=missing or (bool(lost) and not replace),
                lost=lost,
                settings=settings,
                users=users,
                accepts_evictions=yes,
                dry_run=is_dry,
            )
            _restore(backup, plan, assume_yes=yes)
    except BackupError as exc:
        raise SupervisorError(f"{where} cannot be restored: {exc}") from exc
    except ValueError as exc:
        raise InputError(str(exc)) from exc
    except ClusterError as exc:
        raise SupervisorError(str(exc)) from exc
    except OSError as exc:
        raise file_error(f"cannot read {where}", exc) from exc


def _check_skipped_indexes(
    backup: Backup, selected: Sequence[DataSet], restored: Sequence[DataSet], path: Path
) -> None:
    """Raise InputError if a data set without keys has search indexes, but no target."""
    if data := [
        each for each in selected if each not in restored and backup.search_definitions(each).indexes
    ]:
        raise InputError(missing_target_message(data, format_command("up", path)))


def _verify_backup(backup: Backup) -> None:
    """Verify the backup's checksums before anything changes. Raises BackupError."""
    total_bytes = sum(part.size_bytes for data in backup.manifest.data for part in data.parts)
    with create_progress("checking") as progress:
        backup.check(lambda done_bytes: progress.show(done_bytes >> 20, total_bytes >> 20, "MiB"))


def _restore(backup: Backup, plan: RestorePlan, *, assume_yes: bool) -> None:
    """Run the restore and print the result. If it fails partway, the error reports how many keys were
    restored.
    """
    lines: list[str] = []
    with create_progress("restoring") as progress:

        def confirm(impact: Impact) -> None:
            with progress.suspended():
                confirm_impact(impact, assume_yes=assume_yes)

        run = RestoreRun(
            backup, plan, lines.append, lambda done, total: progress.show(done, total, "keys"), confirm
        )
        try:
            run.run()
        except (TransferError, ClusterError, SupervisorError, KeyboardInterrupt) as exc:
            counts = run.counts
            if isinstance(exc, SupervisorError) and not (counts.restored or counts.unconfirmed):
                # No keys had been sent yet.
                raise
            reason = "interrupted" if isinstance(exc, KeyboardInterrupt) else str(exc)
            done = "nothing was restored"
            if run.has_begun:
                for line in lines:
                    click.echo(line)
                rerun = "the same command" if plan.lost or plan.replace else "with --missing"
                done = f"{_describe_progress(run)}; rerun {rerun} to restore the rest"
            if isinstance(exc, KeyboardInterrupt):
                click.echo(f"{reason}: {done}", err=True)
                raise
            raise SupervisorError(f"{reason}; {done}") from exc
    for line in lines:
        click.echo(line)
    for warning in (*dict.fromkeys(backup.warnings), *run.warnings):
        click.echo(f"warning: {warning}", err=True)
    if plan.lost and not (plan.dry_run or run.counts.restored):
        click.echo("warning: no key was missing; check that the backup is from before the loss", err=True)
    if run.failure_reason:
        raise SupervisorError(run.failure_reason)


def _describe_progress(run: RestoreRun) -> str:
    """Describe the keys that a failed restore has written."""
    counts, parts = run.counts, []
    if counts.restored == 1:
        outcome = "and remains in the target" if run.is_target_intact else "but may have been lost since"
        parts.append(f"1 key was restored {outcome}")
    elif counts.restored:
        outcome = (
            " and remain in the target" if run.is_target_intact else ", but some may have been lost since"
        )
        parts.append(f"{counts.restored} keys were restored{outcome}")
    if counts.unconfirmed:
        parts.append(f"{pluralize(counts.unconfirmed, 'key')} may have been written without confirmation")
    return "; ".join(parts) or "no keys were restored"
