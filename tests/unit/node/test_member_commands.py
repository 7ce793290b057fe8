"""CLUSTER FORGET, REPLICATE, RESET and related commands: their requests to the bus and their
Valkey-compatible errors.
"""

from inspect import isawaitable

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.plans import node_id, planned_view

from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.members import MemberCommands
from pycluster.node.replies import OK, CommandError, CommandReply, SimpleString

VIEW = planned_view()


@attrs.define
class Node:
    """A fake node in a cluster of three shards with one replica each. `asked` records its requests to the bus
    and the supervisor.
    """

    index: int = 0
    slots: bool = True
    keys_count: int = 0
    has_left: bool = False
    problem: str = ""
    asked: list[tuple[str, str]] = attrs.field(factory=list)

    def standing(self) -> ClusterState:
        """Return the node's cluster state."""
        me = VIEW.node(node_id(self.index))
        view = VIEW if self.slots else VIEW.with_node(attrs.evolve(me, slots=()))
        return ClusterState(
            replies=ClusterReplies(view, me.node_id),
            has_view=True,
            serving=True,
            counters=LinkCounters(),
            offsets=dict,
            has_left=self.has_left,
        )

    async def move(self, shard_id: str) -> str:
        return self._note("move", shard_id)

    async def create_shard(self, shard_id: str) -> str:
        return self._note("create", shard_id)

    async def demote_into_shard(self, shard_id: str) -> str:
        return self._note("demote", shard_id)

    async def forget(self, node_id: str) -> str:
        return self._note("forget", node_id)

    async def end(self) -> str:
        """Record the request to the supervisor to stop this node."""
        return self._note("end", "")

    def _note(self, wish: str, about: str) -> str:
        self.asked.append((wish, about))
        return self.problem

    def commands(self) -> MemberCommands:
        return MemberCommands(self.standing, lambda: self.keys_count, self, self.end)


async def run(node: Node | MemberCommands, line: str) -> CommandReply:
    """Run a CLUSTER subcommand. An argument `@N` stands for the id of node N."""
    commands = node.commands() if isinstance(node, Node) else node
    name, *args = line.split()
    arguments = tuple(node_id(int(arg[1:])).encode() if arg.startswith("@") else arg.encode() for arg in args)
    answer = commands.table()[f"CLUSTER {name}"](CommandCall(arguments=arguments))
    return await answer if isawaitable(answer) else answer


def shard(index: int) -> str:
    """Return the shard id of the node at `index`."""
    return VIEW.node(node_id(index)).shard_id


async def test_replicate_moves_a_replica_to_another_shard_or_to_a_new_one():
    node = Node(index=3)
    assert await run(node, "REPLICATE @0") == await run(node, "REPLICATE @1") == OK
    assert await run(node, "REPLICATE no one") == OK
    assert node.asked[0] == ("move", shard(1))
    assert node.asked[1][0] == "create"
    node.problem = "the shard needs this replica"
    with pytest.raises(CommandError, match=r"^ERR the shard needs this replica$"):
        await run(node, "REPLICATE @2")


async def test_replicate_demotes_an_empty_primary():
    node = Node(slots=False)
    assert await run(node, "REPLICATE @1") == OK
    assert node.asked == [("demote", shard(1))]


async def test_forget_asks_the_bus_to_remove_the_node():
    node = Node()
    assert await run(node, "FORGET @5") == OK
    assert node.asked == [("forget", node_id(5))]


@pytest.mark.parametrize("has_left", [False, True])
async def test_reset_removes_the_node_from_the_cluster_and_stops_it(
    has_left: bool, nursery: trio.Nursery
) -> None:
    node = Node(index=3, keys_count=5, has_left=has_left)
    commands = node.commands()
    nursery.start_soon(commands.run)
    assert await run(commands, "RESET SOFT") == OK
    await trio.testing.wait_all_tasks_blocked()
    assert node.asked == [*([] if has_left else [("forget", node_id(3))]), ("end", "")]


async def test_bumpepoch_and_saveconfig_change_nothing():
    epoch = VIEW.node(node_id(0)).config_epoch
    assert await run(Node(), "BUMPEPOCH") == SimpleString(f"STILL {epoch}")
    assert await run(Node(), "SAVECONFIG") == OK


MISTAKES = {
    "REPLICATE @0": (Node(), "Can't replicate myself"),
    "REPLICATE @4": (Node(index=3), "I can only replicate a master, not a replica."),
    "REPLICATE @1": (Node(), "To set a master the node must be empty and without assigned slots."),
    "REPLICATE @2": (
        Node(slots=False, keys_count=1),
        "To set a master the node must be empty and without assigned slots.",
    ),
    "REPLICATE x": (Node(), "Unknown node x"),
    "REPLICATE no two": (Node(), "syntax error"),
    "FORGET @3": (Node(index=3), "I tried hard but I can't forget myself..."),
    "FORGET @0": (Node(index=3), "Can't forget my master!"),
    "FORGET x": (Node(), "Unknown node x"),
    "RESET NOW": (Node(), "syntax error"),
    "RESET HARD": (Node(keys_count=1), "CLUSTER RESET can't be called with master nodes containing keys"),
    "SET-CONFIG-EPOCH x": (Node(), "value is not an integer or out of range"),
    "SET-CONFIG-EPOCH -1": (Node(), "Invalid config epoch specified: -1"),
    "SET-CONFIG-EPOCH 1": (
        Node(),
        "The user can assign a config epoch only when the node does not know any other node.",
    ),
}


@pytest.mark.parametrize("line", MISTAKES)
async def test_errors_match_valkey(line):
    node, words = MISTAKES[line]
    with pytest.raises(CommandError) as raised:
        await run(node, line)
    assert (str(raised.value), node.asked) == (f"ERR {words}", [])
