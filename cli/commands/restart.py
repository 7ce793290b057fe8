"""`pycluster restart`: restarts one node gracefully, or performs a rolling restart."""

from functools import partial
from pathlib import Path

import click

from pycluster.cli.completion import complete_node
from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.settings import check_combination
from pycluster.supervisor.directory.bus_state import load_persistent_state, min_replica_count
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import ack_replicas_warnings
from pycluster.supervisor.monitoring.connections import control
lazy from pycluster.supervisor.monitoring.backfills import ProgressNotes, query_backfills
lazy from pycluster.supervisor.monitoring.convergence import wait_for_view
lazy from pycluster.supervisor.runner.rolling_restart.all_hosts import (
    other_hosts_in_restart_order,
    restart_hosts,
    send_via_bus,
)
lazy from pycluster.supervisor.runner.rolling_restart.host import rolling_restart_host
lazy from pycluster.supervisor.runner.rolling_restart.nodes import wait_until_healthy
lazy from pycluster.supervisor.runner.rolling_restart.replacement import collect_cluster_state
lazy from pycluster.supervisor.runner.rolling_restart.resync import resync_replica


@click.command()
@click.argument("node", required=False, shell_complete=complete_node)
@click.option(
    "--rolling",
    is_flag=True,
    help="Restart the supervisor, the bus, all nodes and the proxy of this host one at a time, using "
    "the installed version.",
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
    help="Do not save first, and kill the node if it does not exit: data that is on no replica and not on "
    "disk is lost. Waits up to a minute for a full sync in progress.",
)
@click.option(
    "--resync",
    is_flag=True,
    help="Restart only the replication of the replica NODE, with a full sync from its primary.",
)
@directory_option
def restart(
    *, node: str | None, rolling: bool, all_hosts: bool, force: bool, path: Path, resync: bool = False
) -> None:
    """Restart a node, or upgrade with a rolling restart.

    NODE is a port, a node id or `proxy`. A primary first switches over to a replica. If no replica is in
    sync, the primary saves its data and reloads it after the restart; if the save fails, it keeps running.

    The number of a Redis port restarts this host's nodes of that port, one at a time.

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
    if resync and (rolling or force):
        raise InputError(
            "--resync applies to a single replica and cannot be combined with --rolling or --force"
        )
    directory, config = open_cluster(path)
    check_shared(directory, Shared.ALL if rolling else Shared.STATE)
    if resync and node is not None:
        plan = config.find_node(node)
        resync_replica(config, plan)
        click.echo(f"{plan.name} has completed a full sync")
        return
    if node == "proxy" and config.proxy_ports:
        with control.require_supervisor(path, "the proxy cannot be restarted"):
            control.request(directory.control_socket, {"t": "RestartProxy"})
        click.echo("proxy restarted")
        return
    if not (config.nodes or rolling):
        raise InputError("a witness has no nodes; restart it with `restart --rolling`")
    try:
        check_combination(config.settings)
    except InputError as exc:
        raise InputError(
            f"restart refused, because the nodes would fail to start with the current settings: {exc}"
        ) from exc
    plans = config.active_nodes if node is None else _find_nodes(config, node)
    if force and len(plans) > 1:
        raise InputError(f"--force applies to a single node, but port {node} has {len(plans)} nodes")
    for warn in ack_replicas_warnings(config, min_replica_count(directory, config)):
        click.echo(warn, err=True)
    if node is not None:
        for plan in plans:
            _restart_node(path, directory, config, plan, force=force)
        return
    with control.require_supervisor(path, "this cluster cannot be restarted"):
        _rolling_restart(directory, config, all_hosts=all_hosts)
    wait_for_view(directory, config)


def _find_nodes(config: ClusterConfig, name: str) -> list[NodePlan]:
    """Return the named node, or this host's nodes of the named port. Raise `InputError` if there is none."""
    if plans := config.nodes_of_port(name):
        return plans
    if any(str(each.number) == name for each in config.proxy_ports):
        raise InputError(
            f"port {name} has no nodes of its own on this host; use `restart proxy` or `restart --rolling`"
        )
    return [config.find_node(name)]


def _restart_node(
    path: Path, directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan, *, force: bool
) -> None:
    notes = ProgressNotes(partial(click.echo, err=True))

    def show_progress() -> None:
        notes.show(query_backfills(directory, lambda each: each.awaited_by == plan.node_id))

    with control.require_supervisor(path, f"{plan.name} cannot be restarted"):
        request = {"t": "Restart", "node": plan.node_id, "force": force}
        reply = control.request(directory.control_socket, request, on_heartbeat=show_progress)
    wait_for_view(directory, config)
    click.echo(f"{plan.name} restarted")
    if problem := reply.get("problem"):
        raise SupervisorError(problem)


def _rolling_restart(directory: ClusterDirectory, config: ClusterConfig, *, all_hosts: bool) -> None:
    """Perform a rolling restart of this host and, with `all_hosts`, of the other hosts. Each host uses its
    installed version.
    """
    warn = partial(click.echo, err=True)
    rolling_restart_host(directory, config, click.echo, warn)
    if all_hosts:
        state = load_persistent_state(directory)
        restart_hosts(
            other_hosts_in_restart_order(state.committed_map, state.host_id),
            partial(send_via_bus, directory),
            lambda: wait_until_healthy(lambda: collect_cluster_state(directory, config), warn),
            click.echo,
        )
