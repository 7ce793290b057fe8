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
class FakeNode:
    """A fake node in a cluster of three shards with one replica each. `requests` records its requests to the
    bus and the supervisor.
    """

    index: int = 0
    slots: bool = True
    keys_count: int = 0
    has_left: bool = False
    problem: str = ""
    requests: list[tuple[str, str]] = attrs.field(factory=list)

    def cluster_state(self) -> ClusterState:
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

    async def move_to_shard(self, shard_id: str) -> str:
        return self._record("move", shard_id)

    async def create_shard(self, shard_id: str) -> str:
        return self._record("create", shard_id)

    async def demote_into_shard(self, shard_id: str) -> str:
        return self._record("demote", shard_id)

    async def forget(self, node_id: str) -> str:
        return self._record("forget", node_id)

    async def end(self) -> str:
        """Record the request to the supervisor to stop this node."""
        return self._record("end", "")

    def _record(self, kind: str, subject: str) -> str:
        self.requests.append((kind, subject))
        return self.problem

    def commands(self) -> MemberCommands:
        return MemberCommands(self.cluster_state, lambda: self.keys_count, self, self.end)


async def run(node: FakeNode | MemberCommands, line: str) -> CommandReply:
    """Run a CLUSTER subcommand. An argument `@N` stands for the id of node N."""
    commands = node.commands() if isinstance(node, FakeNode) else node
    name, *args = line.split()
    arguments = tuple(node_id(int(arg[1:])).encode() if arg.startswith("@") else arg.encode() for arg in args)
    reply = commands.table()[f"CLUSTER {name}"](CommandCall(arguments=arguments))
    return await reply if isawaitable(reply) else reply


def shard(index: int) -> str:
    """Return the shard id of the node at `index`."""
    return VIEW.node(node_id(index)).shard_id


async def test_replicate_moves_a_replica_to_another_shard_or_to_a_new_one():
    node = FakeNode(index=3)
    assert await run(node, "REPLICATE @0") == await run(node, "REPLICATE @1") == OK
    assert await run(node, "REPLICATE no one") == OK
    assert node.requests[0] == ("move", shard(1))
    assert node.requests[1][0] == "create"
    node.problem = "the shard needs this replica"
    with pytest.raises(CommandError, match=r"^ERR the shard needs this replica$"):
        await run(node, "REPLICATE @2")


async def test_replicate_demotes_an_empty_primary():
    node = FakeNode(slots=False)
    assert await run(node, "REPLICATE @1") == OK
    assert node.requests == [("demote", shard(1))]


async def test_forget_asks_the_bus_to_remove_the_node():
    node = FakeNode()
    assert await run(node, "FORGET @5") == OK
    assert node.requests == [("forget", node_id(5))]


@pytest.mark.parametrize("has_left", [False, True])
async def test_reset_removes_the_node_from_the_cluster_and_stops_it(
    has_left: bool, nursery: trio.Nursery
) -> None:
    node = FakeNode(index=3, keys_count=5, has_left=has_left)
    commands = node.commands()
    nursery.start_soon(commands.shut_down_on_reset)
    assert await run(commands, "RESET SOFT") == OK
    await trio.testing.wait_all_tasks_blocked()
    assert node.requests == [*([] if has_left else [("forget", node_id(3))]), ("end", "")]


async def test_bumpepoch_and_saveconfig_change_nothing():
    epoch = VIEW.node(node_id(0)).config_epoch
    assert await run(FakeNode(), "BUMPEPOCH") == SimpleString(f"STILL {epoch}")
    assert await run(FakeNode(), "SAVECONFIG") == OK


ERRORS = {
    "REPLICATE @0": (FakeNode(), "Can't replicate myself"),
    "REPLICATE @4": (FakeNode(index=3), "I can only replicate a master, not a replica."),
    "REPLICATE @1": (FakeNode(), "To set a master the node must be empty and without assigned slots."),
    "REPLICATE @2": (
        FakeNode(slots=False, keys_count=1),
        "To set a master the node must be empty and without assigned slots.",
    ),
    "REPLICATE x": (FakeNode(), "Unknown node x"),
    "REPLICATE no two": (FakeNode(), "syntax error"),
    "FORGET @3": (FakeNode(index=3), "I tried hard but I can't forget myself..."),
    "FORGET @0": (FakeNode(index=3), "Can't forget my master!"),
    "FORGET x": (FakeNode(), "Unknown node x"),
    "RESET NOW": (FakeNode(), "syntax error"),
    "RESET HARD": (FakeNode(keys_count=1), "CLUSTER RESET can't be called with master nodes containing keys"),
    "SET-CONFIG-EPOCH x": (FakeNode(), "value is not an integer or out of range"),
    "SET-CONFIG-EPOCH -1": (FakeNode(), "Invalid config epoch specified: -1"),
    "SET-CONFIG-EPOCH 1": (
        FakeNode(),
        "The user can assign a config epoch only when the node does not know any other node.",
    ),
}


@pytest.mark.parametrize("line", ERRORS)
async def test_errors_match_valkey(line):
    node, message = ERRORS[line]
    with pytest.raises(CommandError) as raised:
        await run(node, line)
    assert (str(raised.value), node.requests) == (f"ERR {message}", [])
