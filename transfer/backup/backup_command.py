"""``pycluster backup``: writes an online backup of a cluster to a folder or a stream."""

import os
import signal
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import attrs
import click

from pycluster.runtime import clock
from pycluster.runtime.release import VERSION
from pycluster.runtime.secret_settings import client_password
from pycluster.supervisor.commands.options import directory_option
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError, file_error
from pycluster.supervisor.progress import make_progress
from pycluster.supervisor.wording import pluralize
from pycluster.transfer.ends import (
    URL_WITH_AUTHORITY,
    End,
    connected,
    end_of_url,
    ends_of_all_hosts,
    name_of_end,
)
from pycluster.transfer.options import OnePlaceCommand, refuse_url

if TYPE_CHECKING:
    from pycluster.transfer.backup.manifest import Manifest
    from pycluster.transfer.backup.writing import BackupWriter

STREAM = "-"
TIMEOUT_S = 10.0
"""A server may be slow to reply while it starts a snapshot."""


@click.command(cls=OnePlaceCommand)
@click.argument("place", metavar="FOLDER|-", type=click.Path(allow_dash=True))
@directory_option
@click.option(
    "--from",
    "source",
    metavar="URL",
    help=f"Back up the cluster or server at this URL: redis://HOST:PORT, or {URL_WITH_AUTHORITY} for TLS.",
)
@click.option(
    "--password-file",
    type=click.Path(dir_okay=False),
    help="Read the password for --from from this file.  [default: $REDISCLI_AUTH]",
)
def backup(*, place: str, path: Path, source: str | None, password_file: str | None) -> None:
    """Back up a running cluster.

    Clients are served throughout. FOLDER is created, and appears under that name only when the backup is
    complete. Use - to write the backup to standard output instead. Keys are stored in RDB files that Redis
    and Valkey can also read. Users, functions and settings are included.

    \b
    Examples:
      pycluster backup /backups/monday
      pycluster backup - | gzip > backup.zip.gz
      pycluster backup /backups/old-server --from redis://10.0.0.5:6379
    """
    from pycluster.client import ClusterError
    from pycluster.client.errors import UsageError
    from pycluster.transfer.backup.writing import FolderWriter, StreamWriter
    from pycluster.transfer.errors import TransferError

    began_ms = clock.monotonic_ms()
    refuse_url(place, "--from")
    if place == STREAM and sys.stdout.isatty():
        raise InputError("cannot write a backup to a terminal: redirect standard output to a file or pipe")
    try:
        own: Mapping[int, Mapping[str, Any]] = {}
        if source is None:
            ends, facts, own = _cluster(path)
        else:
            ends, facts = {0: end_of_url(source, client_password(password_file))}, {}
        # Treat SIGTERM from a service manager like Ctrl-C, so that the partial backup is removed.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with StreamWriter(1) if place == STREAM else FolderWriter(Path(place)) as writer:
            manifest = _take(ends, facts, own, writer, name_of_end(ends[0]) if source else "")
            size_bytes = writer.bytes_count
    except UsageError as exc:
        raise InputError(str(exc)) from exc
    except (TransferError, ClusterError) as exc:
        raise SupervisorError(f"backup failed: {exc}") from exc
    except OSError as exc:
        where = "standard output" if place == STREAM else place
        raise file_error(f"backup failed: cannot write to {where}", exc) from exc
    except KeyboardInterrupt:
        click.echo("interrupted: no backup was created", err=True)
        if place == STREAM:
            # A thread may be blocked writing to the stream, and a normal exit would wait for that thread.
            os._exit(130)
        raise
    keys = sum(data.keys for data in manifest.data)
    seconds = (clock.monotonic_ms() - began_ms) / 1_000
    what = f"{pluralize(keys, 'key')} in {size_bytes / 1e6:.1f} MB"
    done = f"wrote {what} to standard output" if place == STREAM else f"wrote {what} to {place}"
    click.echo(f"{done}, took {seconds:.1f} s", err=place == STREAM)


def _cluster(path: Path) -> tuple[dict[int, End], dict[str, Any], Mapping[int, Mapping[str, Any]]]:
    """Return the endpoints to back up, the cluster's manifest fields, and each plain port's manifest fields.

    Endpoints are keyed by plain port. Port 0 stands for the sharded keyspace.
    """
    from pycluster.transfer.backup.kept_settings import lasting_settings

    _directory, config = open_running_cluster(path)
    facts = {
        "settings": lasting_settings(config),
        "cache": config.cache,
        "source": f"cluster {config.cluster_id:.8}",
    }
    own = {
        port: {
            "settings": config.port_settings.get(port, {}),
            "is_memcached": port in config.memcached_only_ports,
        }
        for port in config.plain_ports
    }
    return ends_of_all_hosts(path), facts, own


def _take(
    ends: Mapping[int, End],
    facts: Mapping[str, Any],
    own: Mapping[int, Mapping[str, Any]],
    writer: "BackupWriter",
    source: str,
) -> "Manifest":
    """Write the backup and return its manifest."""
    from pycluster.transfer.backup.manifest import Manifest
    from pycluster.transfer.backup.origins import settings_of, users_of
    from pycluster.transfer.backup.taking import Taking

    began_ms = clock.unix_ms()
    with ExitStack() as stack, make_progress("copying") as progress:
        clients = {
            port: stack.enter_context(connected("source", end, timeout_s=TIMEOUT_S))
            for port, end in ends.items()
        }
        first = next(iter(clients.values()))
        known = {"source": source, "settings": facts.get("settings") or settings_of(first), **facts}

        def show(done_bytes: int, total_bytes: int) -> None:
            # The RDB size is not known in advance, so the data's memory usage serves as the estimate.
            progress.show(done_bytes >> 20, max(done_bytes, total_bytes) >> 20, "MiB, estimated")

        taking = Taking(writer, show)
        data = tuple(
            attrs.evolve(taking.take(client, port), **own.get(port, {})) for port, client in clients.items()
        )
        manifest = Manifest(release=VERSION, unix_ms=began_ms, data=data, users=users_of(first), **known)
        writer.finish(manifest)
    return manifest
