"""CLUSTER MIGRATESLOTS and related commands: starting, listing and cancelling migrations, and
Valkey-compatible errors.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, cast

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.plans import node_id, planned_view

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.requests import TransferProgress, TransferState
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import OpenSlot
from pycluster.node.commands import migration as migration_commands
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.migration import MigrationCommands
from pycluster.node.replies import OK, CommandError, CommandReply

VIEW = planned_view()


def cluster_state(index: int = 0, **changes: Any) -> ClusterState:
    """Return the cluster state of a node in a cluster of three shards, with `changes` applied to its
    record.
    """
    view = VIEW.with_node(attrs.evolve(VIEW.node(node_id(index)), **changes)) if changes else VIEW
    replies = ClusterReplies(view, node_id(index))
    return ClusterState(replies=replies, has_view=True, serving=True, counters=LinkCounters(), offsets=dict)


class FakeBus:
    """A fake bus whose transfers finish when the test sets `finished`."""

    def __init__(self) -> None:
        self.started: list[Transfer] = []
        self.on_progress: Callable[[TransferProgress], None] | None = None
        self.finished = trio.Event()
        self.problem = ""

    async def transfer(
        self, transfers: tuple[Transfer, ...], on_progress: Callable[[TransferProgress], None]
    ) -> str:
        """Stand in for `BusLink.transfer_slots`."""
        self.started += transfers
        self.on_progress = on_progress
        await self.finished.wait()
        return self.problem


def run(commands: MigrationCommands, line: str) -> CommandReply:
    """Run a CLUSTER subcommand. An argument `@N` stands for the id of node N."""
    name, *args = line.split()
    arguments = tuple(node_id(int(arg[1:])).encode() if arg.startswith("@") else arg.encode() for arg in args)
    return cast(CommandReply, commands.table()[f"CLUSTER {name}"](CommandCall(arguments=arguments)))


def states(commands: MigrationCommands) -> list[tuple[str, str]]:
    """Return the slot ranges and the state of each migration."""
    jobs = cast(list[dict[str, str]], run(commands, "GETSLOTMIGRATIONS"))
    return [(job["slot_ranges"], job["state"]) for job in jobs]


async def test_migration_is_listed_with_its_state_from_start_to_success(nursery: trio.Nursery) -> None:
    bus = FakeBus()
    commands = MigrationCommands(cluster_state, bus.transfer)
    nursery.start_soon(commands.run)
    await trio.testing.wait_all_tasks_blocked()
    assert run(commands, "MIGRATESLOTS SLOTSRANGE 0 4 9 9 NODE @1") == OK
    assert states(commands) == [("0-4 9-9", "connecting")]
    await trio.testing.wait_all_tasks_blocked()
    shards = [VIEW.node(node_id(index)).shard_id for index in (0, 1)]
    slots = (SlotRange(0, 4), SlotRange(9, 9))
    assert bus.started == [Transfer(source=shards[0], target=shards[1], slots=slots)]
    assert bus.on_progress is not None
    bus.on_progress(TransferProgress(request_id=1, states=(TransferState(keys_total=5, keys_sent=5),)))
    assert states(commands) == [("0-4 9-9", "replicating")]
    bus.finished.set()
    await trio.testing.wait_all_tasks_blocked()
    assert states(commands) == [("0-4 9-9", "success")]


async def test_a_cancelled_migration_stays_in_the_list(nursery: trio.Nursery) -> None:
    commands = MigrationCommands(cluster_state, FakeBus().transfer)
    nursery.start_soon(commands.run)
    await trio.testing.wait_all_tasks_blocked()
    run(commands, "MIGRATESLOTS SLOTSRANGE 0 4 NODE @1 SLOTSRANGE 7 7 NODE @2")
    with pytest.raises(CommandError, match=r"^ERR I am already migrating slot 3\.$"):
        run(commands, "MIGRATESLOTS SLOTSRANGE 3 3 NODE @2")
    assert run(commands, "CANCELSLOTMIGRATIONS") == OK
    assert states(commands) == [("7-7", "cancelled"), ("0-4", "cancelled")]
    with pytest.raises(CommandError, match=r"^ERR No migrations ongoing$"):
        run(commands, "CANCELSLOTMIGRATIONS")


async def test_migrations_beyond_the_job_limit_are_rejected(
    nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(migration_commands, "JOBS_MAX", 1)
    commands = MigrationCommands(cluster_state, FakeBus().transfer)
    nursery.start_soon(commands.run)
    await trio.testing.wait_all_tasks_blocked()
    with pytest.raises(CommandError, match="too many slot migrations"):
        run(commands, "MIGRATESLOTS SLOTSRANGE 0 0 NODE @1 SLOTSRANGE 1 1 NODE @1")


ERRORS = {
    "RANGE 1 2 NODE @1": "syntax error",
    "SLOTSRANGE NODE @1 1 2": "No slot ranges specified",
    "SLOTSRANGE 1 2 3 NODE @1": "Invalid or out of range slot",
    "SLOTSRANGE 1 2 3": "No end slot for final slot range",
    "SLOTSRANGE 1 99999 NODE @1": "Invalid or out of range slot",
    "SLOTSRANGE 2 1 NODE @1": "Start slot number 2 is greater than end slot number 1.",
    "SLOTSRANGE 5000 6000 NODE @1": "Requested slots span multiple shards",
    "SLOTSRANGE 6000 6000 NODE @0": "Slots are not served by this node.",
    "SLOTSRANGE 1 5 5 6 NODE @1": "Slot range 5-6 overlaps with previous range 1-5.",
    "SLOTSRANGE 1 5 NODE @1 SLOTSRANGE 5 5 NODE @2": "Slot ranges in migrations overlap",
    "SLOTSRANGE 1 5 TO @1": "syntax error",
    "SLOTSRANGE 1 5 NODE x": "Invalid node name: x",
    f"SLOTSRANGE 1 5 NODE {'f' * 40}": f"Unknown node name: {'f' * 40}",
    "SLOTSRANGE 1 5 NODE @0": "Target node can not be this node.",
    "SLOTSRANGE 1 5 NODE @4": "Target node is not a master",
}


@pytest.mark.parametrize("arguments", ERRORS)
def test_errors_match_valkey(arguments: str) -> None:
    commands = MigrationCommands(cluster_state, FakeBus().transfer)
    with pytest.raises(CommandError) as raised:
        run(commands, f"MIGRATESLOTS {arguments}")
    assert str(raised.value) == f"ERR {ERRORS[arguments]}"


def test_migrateslots_is_rejected_with_open_slots_or_on_a_replica() -> None:
    opened = (OpenSlot(slot=7, peer_id=node_id(1), is_import=False),)
    for get_state, message in (
        (partial(cluster_state, open_slots=opened), "Slots are being manually migrated"),
        (partial(cluster_state, 3), r"Slot migration can only be used on primary nodes\."),
    ):
        with pytest.raises(CommandError, match=f"^ERR {message}$"):
            run(MigrationCommands(get_state, FakeBus().transfer), "MIGRATESLOTS SLOTSRANGE 1 1 NODE @1")
