"""CLUSTER ADDSLOTS, SETSLOT and related commands: their requests to the bus and their Valkey-compatible
errors.
"""

from collections.abc import Awaitable, Callable
from typing import cast

import attrs
import pytest
from unit.cluster.plans import node_id, planned_cluster_map
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.changes import AtomicChanges, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.requests import ChangeSlots
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.slots import SlotCommands
from pycluster.node.replies import OK, CommandError, CommandReply


@attrs.define
class FakeNode(EngineStandIn):
    """A fake node in a cluster of three shards with one replica each, whose bus commits changes
    immediately.
    """

    index: int = 0
    cluster_map: ClusterMap = attrs.field(factory=planned_cluster_map)
    keys: dict[int, int] = attrs.field(factory=dict)

    def cluster_state(self) -> ClusterState:
        """Return the node's cluster state."""
        replies = ClusterReplies(build_view(self.cluster_map, {}, version=1), node_id(self.index))
        return ClusterState(
            replies=replies, has_view=True, serving=True, counters=LinkCounters(), offsets=dict
        )

    def count_keys_in_slot(self, slot: int) -> int:
        return self.keys.get(slot, 0)

    def dbsize(self) -> int:
        return sum(self.keys.values())

    async def change(self, request_of: Callable[[int], ChangeSlots]) -> str:
        """Apply a slot change as the bus would; return its error, or an empty string."""
        changed, refused = apply_changes(self.cluster_map, [AtomicChanges(request_of(1).changes)])
        if refused:
            return refused[0][1]
        self.cluster_map = changed
        return ""

    async def run(self, command: str) -> CommandReply:
        """Run a CLUSTER subcommand. An argument `@N` stands for the id of node N."""
        name, *args = command.split()
        arguments = tuple(
            node_id(int(arg[1:])).encode() if arg.startswith("@") else arg.encode() for arg in args
        )
        handler = SlotCommands(self.cluster_state, self, self.change).table()[f"CLUSTER {name}"]
        return await cast(Awaitable[CommandReply], handler(CommandCall(arguments=arguments)))

    def slots(self, index: int) -> str:
        """Format a node's slots, including its open slots."""
        node = self.cluster_state().replies.view.node(node_id(index))
        opened = [f"[{each.slot}{'<' if each.is_import else '>'}]" for each in node.open_slots]
        return " ".join([*map(str, node.slots), *opened])


async def test_slots_can_be_deleted_added_and_flushed():
    node = FakeNode()
    assert await node.run("DELSLOTSRANGE 1 5460") == OK
    assert node.slots(0) == "0"
    assert await node.run("ADDSLOTS 1 3 2") == OK
    assert await node.run("ADDSLOTSRANGE 5 7 9 10") == OK
    assert node.slots(0) == "0-3 5-7 9-10"
    assert await node.run("FLUSHSLOTS") == await node.run("FLUSHSLOTS") == OK
    assert node.slots(0) == ""


async def test_setslot_opens_a_slot_on_both_sides_and_reassigns_it():
    node = FakeNode(keys={7: 2})
    assert await node.run("SETSLOT 7 MIGRATING @1") == OK
    node.index = 1
    assert await node.run("SETSLOT 7 IMPORTING @0 TIMEOUT 100") == OK
    assert (node.slots(0), node.slots(1)) == ("0-5460 [7>]", "5461-10922 [7<]")
    node.keys = {}
    # Send it to one node after another, as redis-cli does.
    for node.index in (1, 0, 2):
        assert await node.run("SETSLOT 7 NODE @1") == OK
    assert (node.slots(0), node.slots(1)) == ("0-6 8-5460", "7 5461-10922")


async def test_setslot_stable_or_node_closes_an_open_slot():
    node = FakeNode()
    await node.run("SETSLOT 7 MIGRATING @1")
    assert await node.run("SETSLOT 7 STABLE") == OK
    await node.run("SETSLOT 7 MIGRATING @1")
    assert await node.run("SETSLOT 7 NODE @0") == OK
    assert node.slots(0) == "0-5460"


async def test_migrating_slot_gets_another_target_only_after_stable():
    node = FakeNode()
    assert await node.run("SETSLOT 7 MIGRATING @1") == await node.run("SETSLOT 7 MIGRATING @1") == OK
    with pytest.raises(CommandError, match=f"already migrating to {node_id(1)}"):
        await node.run("SETSLOT 7 MIGRATING @2")
    assert await node.run("SETSLOT 7 STABLE") == await node.run("SETSLOT 7 MIGRATING @2") == OK


async def test_empty_slot_can_be_reassigned_without_opening_it():
    node = FakeNode()
    assert await node.run("SETSLOT 7 NODE @1") == OK
    assert (node.slots(0), node.slots(1)) == ("0-6 8-5460", "7 5461-10922")


ERRORS = {
    "ADDSLOTS x": "Invalid or out of range slot",
    "ADDSLOTS 16384": "Invalid or out of range slot",
    "ADDSLOTS 01": "Invalid or out of range slot",
    "ADDSLOTS 5461": "Slot 5461 is already busy",
    "ADDSLOTS 1": "Slot 1 is already busy",
    "ADDSLOTS 0 0": "Slot 0 specified multiple times",
    "ADDSLOTSRANGE 0 0 5": "wrong number of arguments for 'cluster|addslotsrange' command",
    "ADDSLOTSRANGE 5 4": "start slot number 5 is greater than end slot number 4",
    "DELSLOTS 0": "Slot 0 is already unassigned",
    "DELSLOTS 1 1": "Slot 1 specified multiple times",
    "FLUSHSLOTS": "DB must be empty to perform CLUSTER FLUSHSLOTS.",
    "SETSLOT 16384 STABLE": "Invalid or out of range slot",
    "SETSLOT 1 MIGRATING": "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
    "SETSLOT 1 GONE @1": "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
    "SETSLOT 6000 MIGRATING @1": "I'm not the owner of hash slot 6000",
    "SETSLOT 1 IMPORTING @1": "I'm already the owner of hash slot 1",
    "SETSLOT 1 MIGRATING me": "I don't know about node me",
    "SETSLOT 1 NODE me": "Unknown node me",
    "SETSLOT 1 MIGRATING @4": "Target node is not a master",
    "SETSLOT 2 NODE @1": "Can't assign hashslot 2 to a different node while I still hold keys for this hash "
    "slot.",
    "SETSLOT 1 STABLE TIMEOUT": "Missing timeout value",
    "SETSLOT 1 STABLE TIMEOUT x": "timeout is not an integer or out of range",
    "SETSLOT 1 STABLE TIMEOUT -1": "timeout is negative",
}


@pytest.mark.parametrize("command", ERRORS)
async def test_errors_match_valkey_and_change_nothing(command):
    node = FakeNode()
    await node.run("DELSLOTS 0")
    node.keys = {2: 1}
    before = node.cluster_map
    with pytest.raises(CommandError) as raised:
        await node.run(command)
    assert str(raised.value) == f"ERR {ERRORS[command]}"
    assert node.cluster_map is before


async def test_setslot_is_rejected_on_a_replica():
    node = FakeNode(index=3)
    with pytest.raises(CommandError, match=r"^ERR Please use SETSLOT only with masters\.$"):
        await node.run("SETSLOT 1 STABLE")
