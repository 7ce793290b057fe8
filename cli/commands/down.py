"""``pycluster down``: stops a cluster's processes, with or without its supervisor."""

from pathlib import Path

import click

from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.diagnostics.hosts import shutdown_warnings
from pycluster.supervisor.diagnostics.versions import check_safe_to_stop
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.processes.shutdown.host import (
    check_stores_can_save,
    stop_cluster,
    stop_deleted_cluster,
)
from pycluster.supervisor.wording import join_truncated


@click.command()
@directory_option
def down(*, path: Path) -> None:
    """Stop all processes of the cluster on this host.

    Waits until the nodes have saved their data, if persistence is enabled. Also works if the supervisor has
    died or hangs. If a store with the default persistence cannot save, nothing is stopped.

    \b
    Examples:
      pycluster down
      pycluster down --dir /var/lib/pycluster
    """
    ignore_hangup()
    stop_deleted_cluster(ClusterDirectory(path))
    directory, config = open_cluster(path)
    check_safe_to_stop(directory, config)
    check_stores_can_save(directory, config)
    notes = shutdown_warnings(directory, config)
    stopped = stop_cluster(directory, config)
    if stopped is None:
        click.echo("the cluster was not running")
        return
    for note in notes:
        click.echo(note, err=True)
    if stopped:
        raise SupervisorError(f"stopped, but {join_truncated(stopped)}")
    click.echo("stopped")
