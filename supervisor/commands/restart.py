"""`pycluster restart`: restarts one node gracefully, or performs a rolling restart."""

from functools import partial
from pathlib import Path

import click

from pycluster.runtime.output import ignore_hangup
from pycluster.supervisor.advice import notes_on_writes
from pycluster.supervisor.commands.options import directory_option
from pycluster.supervisor.completion import complete_node
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.state import load_memory, replicas_of_all
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.links import control
from pycluster.supervisor.settings.settings import check_together


@click.command()
@click.argument("node", required=False, shell_complete=complete_node)
@click.option(
    "--rolling",
    is_flag=True,
    help="Restart the supervisor, the bus and all nodes of this host one at a time, using the "
    "installed version.",
)
@click.option(
    "--all-hosts",
    is_flag=True,
    help="With --rolling: then restart the other hosts one at a time, each using the version "
    "installed there.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Do not save first: data that is on no replica and not on disk is lost. Waits up to a "
    "minute for a full sync in progress.",
)
@directory_option
def restart(*, node: str | None, rolling: bool, all_hosts: bool, force: bool, path: Path) -> None:
    """Restart a node, or upgrade with a rolling restart.

    NODE is a port or a node id. A primary first switches over to a replica. If no replica is in sync, the
    primary saves its data and reloads it after the restart; if the save fails, it keeps running.

    Returns once the node is serving again and has all its data.

    \b
    Examples:
      pycluster restart 7001
      pycluster restart --rolling --all-hosts
    """
    ignore_hangup()
    if all_hosts and not rolling:
        raise InputError("--all-hosts requires --rolling")
    if rolling == (node is not None):
        raise InputError("specify either a NODE, or --rolling to restart all nodes")
    if force and rolling:
        raise InputError("--force applies to a single node and cannot be combined with --rolling")
    directory, config = open_cluster(path)
    if not (config.nodes or rolling):
        raise InputError("a witness has no nodes; restart it with `restart --rolling`")
    try:
        check_together(config.settings)
    except InputError as exc:
        raise InputError(
            f"restart refused, because the nodes would fail to start with the current settings: {exc}"
        ) from exc
    for note in notes_on_writes(config, replicas_of_all(directory, config)):
        click.echo(note, err=True)
    if node is not None:
        plan = config.node(node)
        with control.supervisor_needed(path, f"{plan.name} cannot be restarted"):
            request = {"t": "Restart", "node": plan.node_id, "force": force}
            reply = control.request(directory.control_socket, request)
        click.echo(f"{plan.name} restarted")
        if problem := reply.get("problem"):
            raise SupervisorError(problem)
        return
    with control.supervisor_needed(path, "this cluster cannot be restarted"):
        _roll(directory, config, all_hosts=all_hosts)


def _roll(directory: ClusterDirectory, config: ClusterConfig, *, all_hosts: bool) -> None:
    """Perform a rolling restart of this host and, with `all_hosts`, of the others. Each uses its installed
    version.
    """
    from pycluster.supervisor.renewal.all_hosts import others_in_order, restart_hosts, tell_by_bus
    from pycluster.supervisor.renewal.renewal import renew_host
    from pycluster.supervisor.renewal.replacement import look_around
    from pycluster.supervisor.renewal.rolling import wait_until_whole

    note = partial(click.echo, err=True)
    renew_host(directory, config, click.echo, note)
    if all_hosts:
        memory = load_memory(directory)
        restart_hosts(
            others_in_order(memory.committed_map, memory.host_id),
            partial(tell_by_bus, directory),
            lambda: wait_until_whole(lambda: look_around(directory, config), note),
            click.echo,
        )
