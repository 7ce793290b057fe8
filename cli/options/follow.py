"""The `up` options for the supervised PostgreSQL follower."""

import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self, TypeVar

import attrs
import click

from pycluster.runtime.install_hint import PSYCOPG_REQUIREMENT, install_command
from pycluster.supervisor.connections import control
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.following.settings import FollowerSettings, store_settings
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.startup.change_messages import print_notes

F = TypeVar("F", bound=Callable[..., Any])

FOLLOW_OPTIONS = (
    "--follow",
    "--follow-file",
    "--follow-schema",
    "--follow-table",
    "--follow-name",
    "--follow-replica",
)


def follow_options(command: F) -> F:
    """Add the `FOLLOW_OPTIONS` to a command."""
    options = (
        click.option(
            "--follow",
            "follow_dsn",
            metavar="DSN",
            help='Run `pycluster follow` for this PostgreSQL database; "" stops following.',
        ),
        click.option(
            "--follow-file",
            type=click.Path(path_type=Path, dir_okay=False),
            help="Like --follow, for a DSN with a password: read it from the first line of this file, and "
            "any replicas from the other lines.",
        ),
        click.option(
            "--follow-schema",
            "follow_schemas",
            metavar="NAME",
            multiple=True,
            help="Follow every table of this schema that is safe to publish. May be repeated, and replaces "
            'the stored schemas; "" removes all.',
        ),
        click.option(
            "--follow-table",
            "follow_tables",
            metavar="NAME[:COLUMN,...]",
            multiple=True,
            help="Table to follow, with the columns by which cached values select rows. May be repeated, and "
            'replaces the stored tables; "" removes all.',
        ),
        click.option(
            "--follow-name",
            metavar="NAME",
            help="Name by which applications refer to the database.  [default: the name in the DSN]",
        ),
        click.option(
            "--follow-replica",
            "follow_replicas",
            metavar="DSN",
            multiple=True,
            help='PostgreSQL standby that applications read from. May be repeated; "" removes all.',
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


@attrs.frozen
class FollowOptions:
    """The follower's options from the command line. An omitted option is None or empty."""

    dsn: str | None = attrs.field(default=None, repr=False)
    tables: tuple[str, ...] = ()
    name: str | None = None
    replicas: tuple[str, ...] = attrs.field(default=(), repr=False)
    schemas: tuple[str, ...] = ()

    def with_file(self, file: Path | None) -> Self:
        """Add the contents of `--follow-file`. Raises `InputError` or `SecretFileError`."""
        if file is None:
            return self
        if self.dsn is not None:
            raise InputError("--follow and --follow-file cannot be combined; pass only one")
        from pycluster.cdc.options import read_dsn_file

        if not (lines := read_dsn_file(file)):
            raise InputError(f"--follow-file {file} is empty; write the connection string into it")
        return attrs.evolve(self, dsn=lines[0], replicas=(*lines[1:], *self.replicas))

    @property
    def any_given(self) -> bool:
        """True if at least one option was given."""
        return self != FollowOptions()

    def applied_to(self, directory: ClusterDirectory) -> FollowerSettings | None:
        """Return the stored settings with these options applied; None stops following.

        Raises:
            InputError: the options are incomplete or invalid.
        """
        if self.dsn == "":
            if self != FollowOptions(""):
                raise InputError('--follow "" stops following, so it takes no other --follow options')
            return None
        try:
            before = FollowerSettings.load(directory)
        except SupervisorError:
            if not (self.dsn and (self.tables or self.schemas)):
                raise
            before = None
        dsn = self.dsn or (before.dsn if before else "")
        tables = tuple(filter(None, self.tables or (before.tables if before else ())))
        schemas = tuple(filter(None, self.schemas or (before.schemas if before else ())))
        if not dsn:
            raise InputError("no database is followed yet; pass --follow DSN or --follow-file FILE too")
        if not tables and not schemas:
            raise InputError(
                "--follow needs at least one --follow-table NAME[:COLUMN,...] or --follow-schema NAME"
            )
        name = before.name if self.name is None and before and before.is_name_given else self.name
        replicas = tuple(filter(None, self.replicas or (before.replicas if before else ())))
        return FollowerSettings(
            dsn=dsn,
            name=_validated_name(dsn, name or None, tables, schemas, replicas),
            is_name_given=bool(name),
            tables=tables,
            schemas=schemas,
            replicas=replicas,
        )


def apply_to_running(directory: ClusterDirectory, settings: FollowerSettings | None) -> None:
    """Have the running supervisor store and apply the settings, and print the result.

    Raises:
        SupervisorError: the supervisor is too old, or the new follower has failed.
    """
    if not control.request(directory.control_socket, {"t": "Ping"}).get("runs_followers"):
        restart = format_command("restart --rolling", directory.path)
        raise SupervisorError(f"the running supervisor is too old to run a follower; run `{restart}` first")
    before = _stored_settings(directory)
    request = {"t": "ChangeFollower", "settings": attrs.asdict(settings) if settings else None}
    reply = control.request(directory.control_socket, request)
    if _stored_settings(directory) == settings:
        print_notes(_change_notes(directory, before, settings))
    click.echo(reply["message"] or "this host runs no follower", err=True)
    if reply["has_failed"]:
        raise SupervisorError("the database is not followed with these options; fix the error above")


def store_for_start(directory: ClusterDirectory, settings: FollowerSettings | None) -> None:
    """Store the settings for a supervisor that is about to start. Raises `SupervisorError`."""
    before = _stored_settings(directory)
    store_settings(directory, settings)
    print_notes(_change_notes(directory, before, settings))


def _stored_settings(directory: ClusterDirectory) -> FollowerSettings | None:
    try:
        return FollowerSettings.load(directory)
    except SupervisorError:
        return None  # The new options replace a corrupt file.


def _change_notes(
    directory: ClusterDirectory, before: FollowerSettings | None, after: FollowerSettings | None
) -> list[str]:
    """Return a note about the database, or the tables and columns, that only `before` follows."""
    if before is None:
        return []
    if after is None or after.name != before.name:
        forget = format_command(f"follow --forget {shlex.quote(before.name)}", directory.path)
        return [f"if no other follower of {before.name} remains, run `{forget}` to clear the alerts"]
    from pycluster.cdc.options import parse_tables

    kept, dropped = parse_tables(after.tables), []
    for table, columns in parse_tables(before.tables).items():
        if table not in kept:
            dropped.append(table)
        else:
            dropped += [f"column {each} of {table}" for each in columns if each not in kept[table]]
    notes = []
    if dropped:
        change = "no longer named" if after.schemas else "no longer followed"
        notes.append(f"{change}: {', '.join(dropped)} (--follow-table replaces the stored tables)")
    if schemas := [f"schema {each}" for each in before.schemas if each not in after.schemas]:
        notes.append(
            f"no longer followed: {', '.join(schemas)} (--follow-schema replaces the stored schemas)"
        )
    return notes


def _validated_name(
    dsn: str, name: str | None, tables: tuple[str, ...], schemas: tuple[str, ...], replicas: tuple[str, ...]
) -> str:
    """Check the arguments as `follow` does before it connects, and return the name. Raises `InputError`."""
    from pycluster.cdc.errors import ConfigurationError
    from pycluster.cdc.options import parse_scope
    from pycluster.client.errors import UsageError
    from pycluster.client.patterns.freshness.subscription import DatabaseKeys

    try:
        from pycluster.cdc.dsn import Dsn
    except ImportError as exc:
        raise InputError(
            f"cannot load psycopg ({exc}); run `{install_command(PSYCOPG_REQUIREMENT)}`"
        ) from exc
    if name is not None and "://" in name:
        raise InputError("--follow-name needs a name, not a connection string")
    try:
        parse_scope(tables, schemas)
        for number, replica in enumerate(replicas, 1):
            Dsn.parse(replica, f"replica {number}")
        primary = Dsn.parse(dsn, "the primary")
        return DatabaseKeys(name or primary.database_name()).name
    except (ConfigurationError, UsageError) as exc:
        message = str(exc).replace("--table", "--follow-table").replace("with --name", "with --follow-name")
        raise InputError(message.replace("--schema", "--follow-schema")) from None
