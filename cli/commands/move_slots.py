"""``pycluster move-slots``: moves slots with their data to another shard."""

from pathlib import Path

import click

from pycluster.cli.completion import complete_node
from pycluster.cli.options.common import directory_option
from pycluster.cli.slots.resharding import open_resharding
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import SlotRange, compress_to_ranges
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.confirmation import yes_option
from pycluster.supervisor.diagnostics.shards import Shard, shard_of
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, parse_slots
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
lazy from pycluster.supervisor.monitoring.convergence import wait_for_view


@click.command("move-slots")
@click.argument("slots", nargs=-1, required=True)
@click.option(
    "--to",
    "node",
    required=True,
    metavar="NODE",
    help="Any node of the target shard.",
    shell_complete=complete_node,
)
@yes_option
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def move_slots(*, slots: tuple[str, ...], node: str, yes: bool, path: Path, as_json: bool) -> None:
    """Migrate slots and their keys to another shard.

    SLOTS are slot numbers or ranges, such as 0-100 or 7,9. The cluster keeps serving clients during the
    migration. Ctrl-C cancels it; slots that have already moved stay on the target.

    \b
    Examples:
      pycluster move-slots 0-100 --to 7002
      pycluster move-slots 7,9 --to 7001
    """
    ignore_hangup()
    wanted = parse_slots(slots)
    change, config = open_resharding(path)
    target = shard_of(node, change.shards)
    transfers = plan_transfers(wanted, target, change.shards)
    slot_args = " ".join(slots)
    moved = change.execute(
        transfers, resume_command=format_command(f"move-slots {slot_args} --to {node}", path), assume_yes=yes
    )
    if moved:
        wait_for_view(change.directory, config)
    if as_json:
        click.echo(change.format_plan_json(transfers, moved=moved))
    elif moved:
        click.echo(f"{target.primary} now owns {format_slots(wanted)}")
    else:
        click.echo(f"{target.primary} already owns {format_slots(wanted)}")


def plan_transfers(
    wanted: tuple[SlotRange, ...], target: Shard, shards: tuple[Shard, ...]
) -> tuple[Transfer, ...]:
    """Plan the transfers of the wanted slots that `target` does not own yet. Raise `InputError` for
    unassigned slots.
    """
    slots = {slot for each in wanted for slot in each}
    owned = {shard.shard_id: {slot for each in shard.slots for slot in each} & slots for shard in shards}
    if unassigned := slots.difference(*owned.values()):
        verb = "belongs" if len(unassigned) == 1 else "belong"
        raise InputError(
            f"{format_slots(compress_to_ranges(unassigned))} {verb} to no shard: assign slots with "
            "CLUSTER ADDSLOTS"
        )
    return tuple(
        Transfer(source=shard_id, target=target.shard_id, slots=compress_to_ranges(taken))
        for shard_id, taken in owned.items()
        if taken and shard_id != target.shard_id
    )
