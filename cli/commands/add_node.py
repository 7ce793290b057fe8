"""``pycluster add-node``: adds nodes to a running cluster."""

import contextlib
import json
from pathlib import Path

import attrs
import click

from pycluster.cli.options.common import directory_option
from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.changes.checks.data_loss import predict_impact, predict_new_replicas
from pycluster.supervisor.changes.checks.machine import memory_warnings
from pycluster.supervisor.changes.checks.ports import check_announced_port
from pycluster.supervisor.changes.checks.settings_validation import check_maxmemory_shares
from pycluster.supervisor.changes.new_nodes import AddNodesOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.confirmation import Impact, confirm_impact, yes_option
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.bus_state import has_auto_placement, has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command, program_name
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.convergence import wait_for_view
from pycluster.supervisor.monitoring.report.report import SERVING
from pycluster.supervisor.progress import create_progress
from pycluster.supervisor.wording import join_with_and


@click.command("add-node")
@click.option(
    "--replica-of",
    metavar="NODE",
    help="Add a replica of NODE: a port, a node id, or HOST:PORT on another host.",
)
@click.option(
    "--count",
    type=click.IntRange(1, NODE_COUNT_MAX),
    default=1,
    help="Number of primaries to add, or of replicas with --replica-of.  [default: 1]",
)
@click.option(
    "--replicas",
    type=click.IntRange(0),
    help="Replicas per new primary on this host.  [default: as given to `up`, or as many as "
    "acknowledged writes need]",
)
@click.option(
    "--port",
    type=click.IntRange(1, PORT_MAX),
    help="Port of the first new node; the rest use consecutive ports.  [default: free ports above "
    "the cluster's]",
)
@yes_option
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def add_node(
    *,
    replica_of: str | None,
    count: int,
    replicas: int | None,
    port: int | None,
    yes: bool,
    path: Path,
    as_json: bool,
) -> None:
    """Add a primary with its replicas, or add a replica.

    Returns once the new nodes are serving. A new primary owns no slots until you run `rebalance` or
    `move-slots`.

    With `up --cache`, adding nodes lowers the memory limit of every node. The command first reports the new
    limits and any eviction they cause.

    \b
    Examples:
      pycluster add-node && pycluster rebalance
      pycluster add-node --replica-of 7000
    """
    ignore_hangup()
    directory, config = open_cluster(path)
    check_shared(directory, Shared.STATE)
    check_process_versions(directory, config)
    with control.require_supervisor(path, "nodes cannot be added"):
        control.request(directory.control_socket, {"t": "Ping"})
    new_nodes = AddNodesOptions(count=count, replicas=replicas, replica_of=replica_of, port=port)
    confirm_impact(_predict_memory_impact(directory, config, new_nodes), assume_yes=yes)
    request = {"t": "AddNodes", **attrs.asdict(new_nodes)}
    progress = create_progress("starting")

    def show_progress() -> None:
        """Show how many of the new nodes are serving."""
        with contextlib.suppress(SupervisorError):
            nodes = control.request_report(directory.control_socket).nodes
            new = [node for node in nodes if node.node_id not in known]
            progress.show(sum(node.state == SERVING for node in new), len(new), "nodes ready")

    known = {plan.node_id for plan in config.nodes}
    try:
        with progress, control.require_supervisor(path, "nodes cannot be added"):
            reply = control.request(directory.control_socket, request, on_heartbeat=show_progress)
    except KeyboardInterrupt:
        click.echo(
            f"interrupted, but the nodes will still join; check with `{format_command('status', path)}`",
            err=True,
        )
        raise
    wait_for_view(directory, directory.load_config() or config)
    joined = reply["joined"]
    has, replicates = ("has", "replicates") if len(joined) == 1 else ("have", "replicate")
    if as_json:
        click.echo(json.dumps({"joined": joined}))
    elif has_auto_placement(directory):
        click.echo(f"{join_with_and(joined)} {has} joined; placement is automatic")
    elif replica_of is not None:
        click.echo(f"{join_with_and(joined)} {replicates} {reply['replicated']}")
    else:
        click.echo(f"{join_with_and(joined)} {has} joined")
        click.echo(f"run `{format_command('rebalance', path)}` to move slots to the new primaries")
        if has_other_hosts(directory):
            command = f"{program_name()} add-node --replica-of {config.public_host}:{joined[0]}"
            click.echo(f"to survive the loss of this host, add a replica on another host: `{command}`")


def _predict_memory_impact(
    directory: ClusterDirectory, config: ClusterConfig, new_nodes: AddNodesOptions
) -> Impact:
    """Predict the effect on memory. Raise `InputError` if the supervisor would reject the new nodes."""
    cluster_map = load_cluster_map(directory)
    plans = new_nodes.plan_nodes(config, cluster_map)
    after = config.with_nodes(plans)
    check_maxmemory_shares(directory, config, after)
    check_announced_port(config, after)
    impact, known = predict_impact(directory, config, after), memory_warnings(config)
    new_notes = [note for note in memory_warnings(after) if note not in known]
    remote = predict_new_replicas(after, plans, cluster_map)
    return Impact(notes=[*impact.notes, *new_notes], losses=[*impact.losses, *remote.losses])
