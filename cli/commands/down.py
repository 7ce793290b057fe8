"""``pycluster down``: stops a cluster's processes, with or without its supervisor."""

from pathlib import Path

import click

from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.confirmation import Impact, confirm_impact, yes_option
from pycluster.supervisor.diagnostics.hosts import shutdown_warnings
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.settings.compression import COMPRESSION_SETTING
from pycluster.supervisor.shutdown.host import stop_cluster, stop_deleted_cluster
from pycluster.supervisor.wording import join_truncated


@click.command()
@yes_option
@directory_option
def down(*, yes: bool, path: Path) -> None:
    """Stop all processes of the cluster on this host.

    Waits until the nodes have saved their data, if persistence is enabled. Also works if the supervisor has
    died or hangs.

    \b
    Examples:
      pycluster down
      pycluster down --dir /var/lib/pycluster
    """
    ignore_hangup()
    stop_deleted_cluster(ClusterDirectory(path))
    directory, config = open_cluster(path)
    confirm_impact(_switchover_impact(directory, config), assume_yes=yes)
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


def _switchover_impact(directory: ClusterDirectory, config: ClusterConfig) -> Impact:
    """Describe the loss if a replica without compression takes over from one of this host's primaries."""
    compressing = [plan for plan in config.active_nodes if directory.compression_markers(plan)]
    if not (compressing and has_other_hosts(directory) and adoption.running_nodes(directory, config)):
        return Impact()
    from pycluster.supervisor.diagnostics.decompression import describe_oversized_replicas

    command = format_command(f"config set {COMPRESSION_SETTING} yes", directory.path)
    if (losses := describe_oversized_replicas(directory, compressing)) is None:
        return Impact(notes=[f"cannot check the replicas' {COMPRESSION_SETTING}: the bus does not respond"])
    return Impact(
        losses=[f"a replica without {COMPRESSION_SETTING} could take over: {loss}" for loss in losses],
        remedy=f"To keep the data, first run `{command}`.",
    )
