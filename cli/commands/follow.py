"""`pycluster follow`: invalidates cached values when the rows of a PostgreSQL database change."""

import contextlib
import logging
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import click
from click.core import ParameterSource

from pycluster.cdc.errors import ConfigurationError, FollowerError
from pycluster.cli.options.common import directory_option
from pycluster.runtime.install_hint import PSYCOPG_REQUIREMENT, install_command
from pycluster.runtime.lifecycle.process_title import set_process_title
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.output import enable_output_dropping
from pycluster.supervisor.errors import InputError, SupervisorError
lazy from pycluster.cdc.follower import Follower, check
lazy from pycluster.cdc.options import FollowerOptions, parse_scope, read_dsn_file, split_dsn_lines
lazy from pycluster.cdc.plan import describe
lazy from pycluster.cdc.status import forget
lazy from pycluster.cli.shell.command import url_endpoint
lazy from pycluster.client import Cluster
lazy from pycluster.client.errors import (
    AuthenticationError,
    ClusterError,
    NoNodeReachableError,
    NoPermissionError,
    UsageError,
)
lazy from pycluster.client.patterns.freshness.subscription import DatabaseKeys
lazy from pycluster.transfer.endpoints import endpoints_by_port, unreachable_message

log = logging.getLogger(__name__)

DSN_ENV_VAR = "PYCLUSTER_FOLLOW_DSN"
REPLICAS_ENV_VAR = "PYCLUSTER_FOLLOW_REPLICAS"
LIBPQ_ENV_VARS = ("PGHOST", "PGHOSTADDR", "PGDATABASE", "PGSERVICE")
# Repeated from the client, which `--help` must not import.
PARTITIONS_DEFAULT = 16
PARTITIONS_MAX = 256

_FILE = click.Path(path_type=Path, dir_okay=False)


@click.command()
@click.argument("dsns", metavar="[DSN]", nargs=-1)
@click.option(
    "--schema",
    "schemas",
    metavar="NAME",
    multiple=True,
    help="Follow every table of this schema that is safe to publish, including later ones. May be repeated.",
)
@click.option(
    "--table",
    "tables",
    metavar="NAME[:COLUMN,...]",
    multiple=True,
    help="A table to follow, and the columns that dependencies select its rows by. May be repeated.",
)
@click.option("--name", metavar="NAME", help="The name that clients use.  [default: the database's name]")
@click.option("--dsn-file", type=_FILE, help=f"Read the DSN from this file.  [default: ${DSN_ENV_VAR}]")
@click.option(
    "--replica",
    "replicas",
    metavar="DSN",
    multiple=True,
    help="A PostgreSQL standby that loaders read from. May be repeated.",
)
@click.option(
    "--replica-file",
    type=_FILE,
    help=f"Read the standbys' DSNs from this file, one per line.  [default: ${REPLICAS_ENV_VAR}]",
)
@click.option(
    "--partitions",
    type=click.IntRange(1, PARTITIONS_MAX),
    default=PARTITIONS_DEFAULT,
    show_default=True,
    help="Number of hash slots that hold the dependencies.",
)
@click.option("--check", is_flag=True, help="Only check the database, and print the SQL that it needs.")
@click.option(
    "--forget", metavar="NAME", help="Remove the status and keys of a database that is not followed."
)
@directory_option
@click.option(
    "-u",
    "--url",
    metavar="URL",
    help="Use the cache at redis://[USER:PASSWORD@]HOST:PORT[/DB] instead of the local cluster. The password "
    "defaults to $REDISCLI_AUTH.",
)
@click.option("--log-format", type=click.Choice(logs.LOG_FORMATS), default="text", help="Log format.")
@click.option("--log-file", type=_FILE, hidden=True)  # for the supervisor, which reads fatal errors from it
def follow(
    *,
    dsns: tuple[str, ...],
    schemas: tuple[str, ...],
    tables: tuple[str, ...],
    name: str | None,
    dsn_file: Path | None,
    replicas: tuple[str, ...],
    replica_file: Path | None,
    partitions: int,
    check: bool,
    forget: str | None,
    path: Path,
    url: str | None,
    log_format: logs.LogFormat,
    log_file: Path | None,
) -> None:
    """Invalidate cached values when PostgreSQL rows change.

    Reads the database's logical replication stream until it is stopped, and reconnects after outages. DSN is
    a libpq connection string; ~/.pgpass and the PG* variables apply. Requires psycopg 3.

    Exit status: 0 when stopped, 2 for invalid input or a database that is not set up.

    \b
    Examples:
      pycluster follow postgresql://db/shop --schema public
      pycluster follow postgresql://db/shop --table orders:id,user_id --check
      pycluster follow --forget shop
    """
    set_process_title("follow", short_name="pycluster-cdc")  # the arguments may contain passwords
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logs.setup("follow", log_format=log_format, file=log_file, output=logs.STDOUT_STDERR_FDS)
    try:
        if forget is not None:
            if dsns or schemas or tables or check:
                raise InputError("--forget cannot be combined with a DSN, --schema, --table or --check")
            _forget(_connect_to_cache(path, url), forget)
            return
        options = _parse_options(dsns, dsn_file, replicas, replica_file, tables, schemas, name, partitions)
        set_process_title(f"follow {options.database.name}", short_name="pycluster-cdc")
        if check:
            _check(options)
            return
        if log_file is None:
            # A full pipe or a stopped terminal must not block the follower.
            enable_output_dropping()
        _follow(_connect_to_cache(path, url), options)
    except (ConfigurationError, UsageError) as exc:
        if log_file:
            _log_and_exit(exc, 2)
        # Unlike other errors, this one keeps its lines, so that the SQL can be copied.
        click.echo(f"pycluster: {exc}", err=True)
        sys.exit(2)
    except (FollowerError, ClusterError, SupervisorError) as exc:
        if log_file:
            _log_and_exit(exc, 2 if isinstance(exc, InputError) else 1)
        if isinstance(exc, SupervisorError):
            raise
        raise SupervisorError(str(exc)) from None


def _log_and_exit(error: Exception, status: int) -> NoReturn:
    """Log each line of a fatal error as a record, from which the supervisor restores the message."""
    for line in str(error).splitlines():
        log.error("%s", line)
    sys.exit(status)


def _follow(client: Cluster[bytes], options: FollowerOptions) -> None:
    with contextlib.suppress(KeyboardInterrupt):
        Follower(client, options).run()


def _check(options: FollowerOptions) -> None:
    plan = check(options)
    for problem in plan.skipped:
        click.echo(f"skipped: {problem.summary}")
    if plan.problems:
        raise ConfigurationError(describe(plan.problems))
    click.echo(f"{options.database.name} is ready to be followed")


def _forget(client: Cluster[bytes], name: str) -> None:
    if not forget(client, DatabaseKeys(name)):
        raise InputError(f"no database has been followed under the name {name}; see `pycluster status`")
    click.echo(
        f"forgot {name}; unless another follower uses it, run `DROP PUBLICATION pycluster` in PostgreSQL"
    )


def _parse_options(
    dsns: Sequence[str],
    dsn_file: Path | None,
    replicas: Sequence[str],
    replica_file: Path | None,
    tables: Sequence[str],
    schemas: Sequence[str],
    name: str | None,
    partitions: int,
) -> FollowerOptions:
    try:
        from pycluster.cdc.dsn import Dsn
    except ImportError as exc:
        raise InputError(
            f"cannot load psycopg ({exc}); run `{install_command(PSYCOPG_REQUIREMENT)}`"
        ) from exc
    scope = parse_scope(tables, schemas)
    if dsn_file is not None:
        dsns = [*dsns, *read_dsn_file(dsn_file)]
    elif not dsns:
        dsns = split_dsn_lines(os.environ.get(DSN_ENV_VAR, ""))
    if len(dsns) > 1:
        raise InputError("expected one DSN; quote a DSN that has spaces, and repeat --table for each table")
    if not dsns and (dsn_file is not None or not any(map(os.environ.get, LIBPQ_ENV_VARS))):
        raise InputError(f"no DSN; pass postgresql://USER@HOST/DATABASE, or use --dsn-file or {DSN_ENV_VAR}")
    if replica_file is not None:
        replicas = [*replicas, *read_dsn_file(replica_file)]
    elif not replicas:
        replicas = split_dsn_lines(os.environ.get(REPLICAS_ENV_VAR, ""))
    primary = Dsn.parse(dsns[0] if dsns else "", "the primary")
    standbys = tuple(Dsn.parse(text, f"replica {number}") for number, text in enumerate(replicas, 1))
    if any(one.has_several_hosts for one in standbys):
        raise InputError("a replica's DSN must have one host; repeat --replica for each standby")
    if name is not None and "://" in name:
        raise InputError("--name needs a name, not a connection string")
    database = DatabaseKeys(primary.database_name() if name is None else name)
    return FollowerOptions(
        database=database, primary=primary, replicas=standbys, scope=scope, partitions=partitions
    )


def _connect_to_cache(path: Path, url: str | None) -> Cluster[bytes]:
    """Return a client. An unreachable cluster is not an error, but a rejected login is."""
    if url is not None:
        if click.get_current_context().get_parameter_source("path") is ParameterSource.COMMANDLINE:
            raise InputError("--url cannot be combined with --dir")
        seeds, settings = url_endpoint(url)
    elif endpoints := endpoints_by_port(path):
        seeds, settings = endpoints[min(endpoints)]
    else:
        raise InputError(f"the host in {path} has no nodes; use --url with the address of another host")
    client: Cluster[bytes] = Cluster(
        *seeds[0], seeds=seeds[1:], **{"client_name": "pycluster-follow", **settings}
    )
    try:
        client.connect()
    except (AuthenticationError, NoPermissionError) as exc:
        raise InputError(
            f"the cache rejected the login: {exc}; check the user and password in --url"
        ) from exc
    except NoNodeReachableError as exc:
        message = unreachable_message("cache", exc, settings)
        if any(isinstance(cause, (AuthenticationError, NoPermissionError)) for _, cause in exc.causes):
            raise InputError(message) from exc
        click.echo(f"warning: {message}", err=True)
    return client
