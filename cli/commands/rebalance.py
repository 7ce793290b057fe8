"""`pycluster rebalance`: distributes the slots evenly over the primaries."""

import json
from collections.abc import Container, Sequence
from pathlib import Path

import click

from pycluster.cli.options.common import directory_option
from pycluster.cli.slots.auto_placement import complete_state, describe_steps, follow_plan, print_preview
from pycluster.cli.slots.resharding import Resharding, open_resharding
from pycluster.cli.slots.slot_costs import costs_by_cpu_load, costs_by_key_count
from pycluster.cluster.controller.primary_balancing import ShardPlacement, balance_primaries
from pycluster.cluster.map.placement_changes import current_goals, is_placement_pending
from pycluster.cluster.map.rebalancing import UNIFORM_COSTS, NoRecipientError, Transfer, rebalance
from pycluster.cluster.placement.assessment import missing_replicas
from pycluster.cluster.placement.messages import ChangePlacement
from pycluster.cluster.placement.preview import preview_plan
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.confirmation import yes_option
from pycluster.supervisor.diagnostics.hosts import REMOVED_MESSAGE, is_removed
from pycluster.supervisor.diagnostics.shards import Shard, ShardNode, query_node, query_shards, shard_of
from pycluster.supervisor.directory.bus_state import has_auto_placement
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.backfills import wait_for_aof, wait_for_backfills
from pycluster.supervisor.monitoring.connections.placement_requests import local_client
from pycluster.supervisor.monitoring.convergence import wait_for_view

TOLERANCES = {"slots": 0.0, "keys": 0.02, "load": 0.1}
"""Relative imbalance that is tolerated before slots move, as measured values are never exactly even."""


@click.command("rebalance")
@click.option(
    "--by",
    type=click.Choice(list(TOLERANCES)),
    default="slots",
    help="Quantity to balance.  [default: slots]",
)
@click.option(
    "--weight",
    "weights",
    multiple=True,
    metavar="NODE=WEIGHT",
    help="Relative share of a primary: 1 by default, 0 to drain it. May be repeated.",
)
@click.option("--dry-run", is_flag=True, help="Print the plan without moving anything.")
@yes_option
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def rebalance_command(
    *, by: str, weights: tuple[str, ...], dry_run: bool, yes: bool, path: Path, as_json: bool
) -> None:
    """Balance slots, keys or load across the primaries.

    Moves as few slots as necessary, while the cluster keeps serving clients. Ctrl-C cancels the migration;
    slots that have already moved stay on their new shard.

    In a multi-host cluster, it also promotes replicas to spread the primaries evenly over the hosts. With
    `up --placement auto`, it runs the cluster's own plan, which weights the shards by their memory.

    \b
    Examples:
      pycluster rebalance
      pycluster rebalance --by keys --dry-run
      pycluster rebalance --weight 7000=2
    """
    ignore_hangup()
    if has_auto_placement(directory := ClusterDirectory(path)):
        if by != "slots" or weights:
            command = format_command("up --placement manual", path)
            raise InputError(f"--by and --weight need manual placement; switch to it with `{command}`")
        _run_placement(directory, dry_run=dry_run, as_json=as_json)
        return
    change, config = open_resharding(path)
    transfers = _plan(change, by, weights)
    moved = 0
    if not dry_run:
        options = "".join(f" --weight {each}" for each in weights)
        resume_command = format_command(f"rebalance{'' if by == 'slots' else f' --by {by}'}{options}", path)
        moved = change.execute(transfers, resume_command=resume_command, assume_yes=yes)
    if moved:
        wait_for_view(change.directory, config)
    # A failover may have happened during the migration.
    switchovers = _choose_switchovers(query_shards(change.directory, config) if moved else change.shards)
    if switchovers and not dry_run:
        for node, _before in switchovers:
            _promote(change.directory, node)
        wait_for_view(change.directory, config)
    if as_json:
        promotions = {before.name: node.name for node, before in switchovers}
        click.echo(change.format_plan_json(transfers, moved=moved, takeovers=promotions))
        return
    for line in change.format_plan(transfers):
        click.echo(line)
    count = sum(transfer.slot_count for transfer in transfers)
    if count:
        click.echo(f"would move {count} slots" if dry_run else f"moved {moved} slots")
    elif not switchovers:
        click.echo("the cluster is already balanced")
    for node, before in switchovers:
        click.echo(f"{node.name} {'would replace' if dry_run else 'replaces'} {before.name} as primary")


def _promote(directory: ClusterDirectory, replica: ShardNode) -> None:
    """Switch over to a replica as soon as it has a complete AOF and its primary's search indexes."""
    wait_for_aof(directory, replica.node_id, replica.name)
    wait_for_backfills(
        directory,
        lambda each: each.node_id == replica.node_id and each.is_behind,
        lambda note: click.echo(note, err=True),
    )
    query_node(replica, [("CLUSTER", "FAILOVER")])


def _run_placement(directory: ClusterDirectory, *, dry_run: bool, as_json: bool) -> None:
    """Print the plan of automatic placement or, unless `dry_run`, start it and wait for its end."""
    if is_removed(directory):
        raise SupervisorError(REMOVED_MESSAGE)
    client = local_client(directory)
    state = complete_state(client)
    cluster_map = state.cluster_map
    preview = preview_plan(state.layout, current_goals(cluster_map))
    if not dry_run:
        if preview.steps and not is_placement_pending(cluster_map):
            client.change(ChangePlacement(replicas=cluster_map.placement.replicas))
        if preview.steps or not preview.obstacle:
            follow_plan(client, lambda now: now is not None and not is_placement_pending(now.cluster_map))
        else:
            raise SupervisorError(preview.obstacle)
        if unmet := missing_replicas(preview.result):
            raise SupervisorError(f"the slots are balanced, but {unmet}")
    if as_json:
        click.echo(json.dumps({"steps": describe_steps(preview, cluster_map), "obstacle": preview.obstacle}))
    elif dry_run:
        print_preview(preview, cluster_map)
    else:
        click.echo("the cluster is now balanced" if preview.steps else "the cluster is already balanced")


def _choose_switchovers(shards: Sequence[Shard]) -> list[tuple[ShardNode, ShardNode]]:
    """Plan switchovers with `plan_switchovers`, excluding replicas that have
    `cluster-replica-no-failover` set.
    """
    excluded: set[str] = set()
    while True:
        switchovers = plan_switchovers(shards, excluded)
        found = {node.node_id for node, _before in switchovers if _has_failover_disabled(node)}
        if not found:
            return switchovers
        excluded |= found


def _has_failover_disabled(node: ShardNode) -> bool:
    (reply,) = query_node(node, [("CONFIG", "GET", "cluster-replica-no-failover")])
    return isinstance(reply, list) and reply[-1:] == ["yes"]


def plan_switchovers(
    shards: Sequence[Shard], excluded: Container[str] = ()
) -> list[tuple[ShardNode, ShardNode]]:
    """Choose the replicas to promote to spread primaries over hosts. Return pairs of replica and current
    primary.
    """
    placements = [
        ShardPlacement(
            shard_id=shard.shard_id,
            primary=shard.nodes[0].node_id,
            hosts={
                node.node_id: node.host
                for node in shard.nodes
                if node is shard.nodes[0] or (node.is_up and node.node_id not in excluded)
            },
        )
        for shard in shards
    ]
    chosen = balance_primaries(placements)
    return [
        (node, shard.nodes[0])
        for shard in shards
        for node in shard.nodes
        if node.node_id == chosen.get(shard.shard_id)
    ]


def _plan(change: Resharding, by: str, weights: Sequence[str]) -> tuple[Transfer, ...]:
    chosen = dict(_parse_weight(each, change) for each in weights)
    costs = UNIFORM_COSTS
    if by == "keys":
        costs = costs_by_key_count(change.keys)
    elif by == "load":
        costs = costs_by_cpu_load(change.shards, change.keys)
    try:
        return rebalance(change.weighted_shards(chosen), costs, tolerance=TOLERANCES[by])
    except NoRecipientError as exc:
        raise InputError(f"{exc}: at least one --weight must be greater than 0") from exc


def _parse_weight(text: str, change: Resharding) -> tuple[str, float]:
    name, equals, number = text.partition("=")
    try:
        weight = float(number)
    except ValueError:
        weight = -1.0
    if not equals or not 0 <= weight < float("inf"):
        raise InputError(f"invalid --weight {text!r}: expected NODE=WEIGHT, such as 7000=2")
    return shard_of(name, change.shards).primary, weight
