"""``pycluster backup``: writes an online backup of a cluster to a folder or a stream."""

import os
import signal
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from pycluster.cli.options.common import directory_option, password_file_option
from pycluster.cli.options.endpoints import SingleEndpointCommand, reject_url
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.runtime.secret_settings import client_password
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError, file_error
from pycluster.supervisor.progress import create_progress
from pycluster.supervisor.wording import pluralize
from pycluster.transfer.endpoints import (
    TLS_URL_EXAMPLE,
    all_endpoints,
    current_primaries,
    endpoint_from_url,
    endpoint_name,
)
lazy from pycluster.client import ClusterError
lazy from pycluster.client.errors import UsageError
lazy from pycluster.supervisor.directory.own_certificate import authority_id
lazy from pycluster.transfer.backup.manifest import Manifest
lazy from pycluster.transfer.backup.saved_settings import (
    portable_settings,
    saved_ports,
    with_keyspace_settings,
)
lazy from pycluster.transfer.backup.snapshotter import Snapshotter
lazy from pycluster.transfer.backup.source_client import SourceClient
lazy from pycluster.transfer.backup.sources import fetch_settings, fetch_users
lazy from pycluster.transfer.backup.writer import DirectoryWriter, StreamWriter
lazy from pycluster.transfer.errors import TransferError

if TYPE_CHECKING:
    from pycluster.supervisor.configuration.cluster_config import ClusterConfig
    from pycluster.transfer.backup.writer import BackupWriter

STDOUT_ARG = "-"


@click.command(cls=SingleEndpointCommand)
@click.argument("place", metavar="FOLDER|-", type=click.Path(allow_dash=True))
@directory_option
@click.option(
    "--from",
    "source",
    metavar="URL",
    help=f"Back up the cluster or server at this URL: redis://HOST:PORT, or {TLS_URL_EXAMPLE} for TLS.",
)
@password_file_option("the password for --from")
@click.option(
    "--require-sentinel", is_flag=True, help="Fail unless a Sentinel confirms the primary of --from."
)
def backup(
    *, place: str, path: Path, source: str | None, password_file: str | None, require_sentinel: bool
) -> None:
    """Back up a running cluster.

    Clients are served throughout. FOLDER is created, and appears under that name only when the backup is
    complete. Use - to write the backup to standard output instead. Keys are stored in RDB files that Redis
    and Valkey can also read. Users, functions, search indexes and settings are included.

    \b
    Examples:
      pycluster backup /backups/monday
      pycluster backup - | gzip > backup.zip.gz
      pycluster backup /backups/old-server --from redis://10.0.0.5:6379
    """
    started_ms = clock.monotonic_ms()
    reject_url(place, "--from")
    if require_sentinel and source is None:
        raise InputError("--require-sentinel needs --from")
    if place == STDOUT_ARG and sys.stdout.isatty():
        raise InputError("cannot write a backup to a terminal: redirect standard output to a file or pipe")
    try:
        if source is None:
            _directory, config = open_running_cluster(path, as_client=True)
            endpoints = all_endpoints(path)
        else:
            config, endpoints = None, {0: endpoint_from_url(source, client_password(password_file))}
        # Treat SIGTERM from a service manager like Ctrl-C, so that the partial backup is removed.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with StreamWriter(1) if place == STDOUT_ARG else DirectoryWriter(Path(place)) as writer:
            clients = {
                port: SourceClient(endpoint, tuple if source else partial(current_primaries, path, port))
                for port, endpoint in endpoints.items()
            }
            name = f"cluster {config.cluster_id:.8}" if config else endpoint_name(endpoints[0])
            manifest = _write_backup(clients, config, writer, name, require_sentinel)
    except UsageError as exc:
        raise InputError(str(exc)) from exc
    except (TransferError, ClusterError) as exc:
        raise SupervisorError(f"backup failed: {exc}") from exc
    except OSError as exc:
        where = "standard output" if place == STDOUT_ARG else place
        raise file_error(f"backup failed: cannot write to {where}", exc) from exc
    except KeyboardInterrupt:
        click.echo("interrupted: no backup was created", err=True)
        if place == STDOUT_ARG:
            # A thread may be blocked writing to the stream, and a normal exit would wait for that thread.
            os._exit(130)
        raise
    keys = sum(data.keys for data in manifest.data)
    seconds = (clock.monotonic_ms() - started_ms) / 1_000
    summary = f"{pluralize(keys, 'key')} in {writer.bytes_count / 1e6:.1f} MB"
    done = f"wrote {summary} to standard output" if place == STDOUT_ARG else f"wrote {summary} to {place}"
    click.echo(f"{done}, took {seconds:.1f} s", err=place == STDOUT_ARG)


def _write_backup(
    clients: Mapping[int, SourceClient],
    config: ClusterConfig | None,
    writer: BackupWriter,
    source: str,
    requires_sentinel: bool,
) -> Manifest:
    """Write the backup and return its manifest. `config` is None for a source that is given by its URL.

    `clients` is keyed by plain port. Port 0 stands for the sharded keyspace.
    """
    started_ms = clock.unix_ms()
    with ExitStack() as stack, create_progress("copying") as progress:
        for client in clients.values():
            stack.enter_context(client)
        first = next(iter(clients.values()))
        settings = portable_settings(config) if config else first.query(fetch_settings)

        def show_progress(done_bytes: int, total_bytes: int) -> None:
            # The RDB size is not known in advance, so the data's memory usage serves as the estimate.
            progress.show(done_bytes >> 20, max(done_bytes, total_bytes) >> 20, "MiB, estimated")

        snapshotter = Snapshotter(writer, show_progress, requires_sentinel=requires_sentinel)
        data_sets = []
        for port, client in clients.items():
            data = snapshotter.take_snapshots(client, port)
            data_sets.append(with_keyspace_settings(data, config) if config else data)
        manifest = Manifest(
            release=VERSION,
            unix_ms=started_ms,
            source=source,
            settings=settings,
            cache=config.cache if config else "",
            ports=saved_ports(config) if config else {},
            authority=authority_id(config) if config else "",
            data=tuple(data_sets),
            users=first.query(fetch_users),
        )
        writer.finish(manifest)
    for warning in snapshotter.warnings:
        click.echo(f"warning: {warning}", err=True)
    if snapshotter.sentinel_result:
        click.echo(snapshotter.sentinel_result, err=True)
    if config is None and snapshotter.is_pycluster_source:
        click.echo(
            f"note: only the keyspace at {source} was copied; to include all other ports, run "
            "`backup` without --from on a host of that cluster",
            err=True,
        )
    return manifest
