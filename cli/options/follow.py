"""The `up` options for the supervised PostgreSQL follower."""

import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

import attrs
import click

from pycluster.runtime.install_hint import PSYCOPG_REQUIREMENT, install_command
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.duty_options import DutyChange
from pycluster.supervisor.directory.duties import FOLLOWER, describe_scope, scope_of
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
lazy from pycluster.cdc.errors import ConfigurationError
lazy from pycluster.cdc.options import parse_scope, parse_tables, read_dsn_file
lazy from pycluster.client.errors import UsageError
lazy from pycluster.client.patterns.freshness.subscription import DatabaseKeys

FOLLOW_OPTIONS = (
    "--follow",
    "--follow-file",
    "--follow-schema",
    "--follow-table",
    "--follow-name",
    "--follow-replica",
)


def follow_options[F: Callable[..., Any]](command: F) -> F:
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
        if not (lines := read_dsn_file(file)):
            raise InputError(f"--follow-file {file} is empty; write the connection string into it")
        return attrs.evolve(self, dsn=lines[0], replicas=(*lines[1:], *self.replicas))

    def applied_to(self, seen: Observation) -> DutyChange[FollowerSettings | None]:
        """Apply these options to the stored settings, or to the cluster's if this host has none.

        Raises:
            InputError: the options are incomplete or invalid.
        """
        before = seen.follower
        if self.dsn == "":
            if self != FollowOptions(""):
                raise InputError('--follow "" stops following, so it takes no other --follow options')
            notes = _change_notes(seen.path, before, None)
            return DutyChange(None, seen.dismissals(FOLLOWER), subject="", notes=notes)
        if FOLLOWER in seen.unreadable and not (self.dsn and (self.tables or self.schemas)):
            raise seen.unreadable[FOLLOWER]
        followed = {each.subject for each in seen.duties(FOLLOWER)}
        dsn = self.dsn or (before.dsn if before else "")
        given_name = before.name if self.name is None and before and before.is_name_given else self.name
        replicas = tuple(filter(None, self.replicas or (before.replicas if before else ())))
        if dsn:
            name = _validated_name(dsn, given_name or None, replicas)
        elif not self.replicas and len(names := followed & {self.name} if self.name else followed) == 1:
            [name] = names
        else:
            hint = ", or name one of the cluster's databases with --follow-name" if len(followed) > 1 else ""
            raise InputError(
                f"no database is followed yet; pass --follow DSN or --follow-file FILE too{hint}"
            )
        given = {"tables": self.tables, "schemas": self.schemas}
        if name in followed and not (before and before.name == name):
            current = {kind: scope_of(seen.facts, name, kind) for kind in given}
        else:
            current = {kind: getattr(before, kind, ()) for kind in given}
        scope = {kind: tuple(filter(None, given[kind] or current[kind])) for kind in given}
        _check_scope(**scope)
        stated = {kind: names for kind, names in scope.items() if given[kind] or name not in followed}
        current = current if any(current.values()) else scope
        settings = None
        if dsn:
            settings = FollowerSettings(
                dsn=dsn,
                name=name,
                is_name_given=bool(given_name),
                tables=scope["tables"],
                schemas=scope["schemas"],
                replicas=replicas,
            )
        return DutyChange(
            settings,
            describe_scope(name, **stated),
            describe_scope(name, **current),
            subject=name if dsn else None,
            notes=_change_notes(seen.path, before, settings),
        )


def _change_notes(path: Path, before: FollowerSettings | None, after: FollowerSettings | None) -> list[str]:
    """Return a note about the database, or the tables and columns, that only `before` follows."""
    if before is None:
        return []
    if after is None or after.name != before.name:
        forget = format_command(f"follow --forget {shlex.quote(before.name)}", path)
        return [f"if no other follower of {before.name} remains, run `{forget}` to clear the alerts"]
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


def _check_scope(tables: tuple[str, ...], schemas: tuple[str, ...]) -> None:
    """Check the tables and schemas as `follow` does before it connects. Raises `InputError`."""
    if not tables and not schemas:
        raise InputError(
            "--follow needs at least one --follow-table NAME[:COLUMN,...] or --follow-schema NAME"
        )
    try:
        parse_scope(tables, schemas)
    except ConfigurationError as exc:
        message = str(exc).replace("--table", "--follow-table").replace("--schema", "--follow-schema")
        raise InputError(message) from None


def _validated_name(dsn: str, name: str | None, replicas: tuple[str, ...]) -> str:
    """Check the connection strings as `follow` does, and return the name. Raises `InputError`."""
    try:
        from pycluster.cdc.dsn import Dsn
    except ImportError as exc:
        raise InputError(
            f"cannot load psycopg ({exc}); run `{install_command(PSYCOPG_REQUIREMENT)}`"
        ) from exc
    if name is not None and "://" in name:
        raise InputError("--follow-name needs a name, not a connection string")
    try:
        for number, replica in enumerate(replicas, 1):
            Dsn.parse(replica, f"replica {number}")
        primary = Dsn.parse(dsn, "the primary")
        return DatabaseKeys(name or primary.database_name()).name
    except (ConfigurationError, UsageError) as exc:
        raise InputError(str(exc).replace("with --name", "with --follow-name")) from None
