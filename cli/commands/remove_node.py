"""``pycluster remove-node``: removes a node from a running cluster."""

import json
from pathlib import Path

import click

from pycluster.cli.completion import complete_node
from pycluster.cli.options.common import directory_option
from pycluster.cli.slots.resharding import Resharding
from pycluster.cluster.map.rebalancing import plan_drain
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.changes.node_removal import plan_removal
from pycluster.supervisor.confirmation import yes_option
from pycluster.supervisor.diagnostics.shards import shard_of
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError, NotRunningError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.convergence import wait_for_view
from pycluster.supervisor.processes.shutdown.nodes import disk_problem
from pycluster.supervisor.wording import join_with_and


@click.command("remove-node")
@click.argument("node", shell_complete=complete_node)
@click.option("--force", is_flag=True, help="Remove the node even if it is the last replica of its primary.")
@yes_option
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def remove_node(*, node: str, force: bool, yes: bool, path: Path, as_json: bool) -> None:
    """Remove a node and delete its files.

    NODE is a port or a node id. A primary's slots and keys first migrate to the other primaries. Its replicas
    are reassigned to primaries that have too few, or are removed as well.

    Ctrl-C cancels the removal; the node keeps the slots that have not moved yet.

    \b
    Examples:
      pycluster remove-node 7006
    """
    ignore_hangup()
    directory, config = open_cluster(path)
    check_shared(directory, Shared.STATE)
    check_process_versions(directory, config)
    plan = config.find_node(node)
    resume_command, moved_count = format_command(f"remove-node {node}{' --force' if force else ''}", path), 0
    with control.require_supervisor(path, "nodes cannot be removed"):
        control.request(directory.control_socket, {"t": "Ping"})
        # The removal is planned again after the migration. Planning it now reports errors before any slot
        # moves.
        cluster_map = load_cluster_map(directory)
        plan_removal(config, cluster_map, plan, is_forced=force)
        if any(shard.slots for shard in cluster_map.shards if shard.primary_id == plan.node_id):
            change = Resharding.begin(directory, config)
            if problem := disk_problem(directory.path):
                raise SupervisorError(f"{problem}; no slots were moved")
            leaving = shard_of(plan.node_id, change.shards).shard_id
            shards = change.weighted_shards()
            if cluster_map.placement.is_auto:
                # A spare has no replicas, so it must not receive slots.
                shards = [shard for shard in shards if shard.slots]
                if len(shards) == 1:
                    raise InputError(
                        f"{plan.name} has all slots; run CLUSTER FAILOVER on one of its replicas first"
                    )
            transfers = plan_drain(shards, [leaving])
            moved_count = change.execute(transfers, resume_command=resume_command, assume_yes=yes)
        request = {"t": "RemoveNode", "node": plan.node_id, "is_forced": force}
        try:
            reply = control.request(directory.control_socket, request)
        except NotRunningError:
            raise
        except SupervisorError as exc:
            if not moved_count:
                raise
            raise SupervisorError(
                f"moved {moved_count} slots, but could not remove {plan.name}: {exc}; retry with "
                f"`{resume_command}`, or give it slots again with `{format_command('rebalance', path)}`"
            ) from exc
    wait_for_view(directory, config)
    if as_json:
        click.echo(json.dumps({"left": reply["left"], "moved": reply["moved"]}))
        return
    click.echo(
        f"{join_with_and(reply['left'])} {'has' if len(reply['left']) == 1 else 'have'} left the cluster"
    )
    for replica, primary in reply["moved"].items():
        click.echo(f"{replica} now replicates {primary}")
