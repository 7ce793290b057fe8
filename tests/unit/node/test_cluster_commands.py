"""The replies and errors of the CLUSTER subcommands."""

from collections.abc import Awaitable
from typing import cast

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.view import Health
from pycluster.node.commands.cluster import FAILOVER_ATTEMPTS_MAX, ClusterCommands, ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.replies import OK, CommandError, CommandReply, VerbatimString

REPLIES = ClusterReplies(planned_view(), node_id(0))
STATE = ClusterState(replies=REPLIES, has_view=True, serving=True, counters=LinkCounters(), offsets=dict)
STATE_WITHOUT_VIEW = ClusterState(
    replies=REPLIES, has_view=False, serving=False, counters=LinkCounters(), offsets=dict
)


SWITCHOVER_ERRORS: list[str] = []
"""Errors that the fake bus returns for the next switchover requests. When the list is empty, they succeed."""


async def switch_over(*, promote_self: bool, is_forced: bool = False) -> str:
    assert promote_self
    return SWITCHOVER_ERRORS.pop() if SWITCHOVER_ERRORS and not is_forced else ""


def execute(subcommand: str, *arguments: bytes, state: ClusterState = STATE) -> CommandReply:
    handler = ClusterCommands(lambda: state, switch_over).table()[f"CLUSTER {subcommand}"]
    return cast(CommandReply, handler(CommandCall(arguments=arguments, local_address="127.0.0.1")))


def test_each_subcommand_returns_its_rendered_reply() -> None:
    assert execute("SLOTS") == REPLIES.slots("127.0.0.1")
    assert execute("SHARDS") == REPLIES.shards("127.0.0.1", {})
    assert execute("NODES") == VerbatimString(REPLIES.nodes("127.0.0.1"))
    assert execute("INFO") == VerbatimString(REPLIES.info(serving=True, counters=LinkCounters()))
    assert execute("LINKS") == REPLIES.links()
    assert execute("MYID") == node_id(0)
    assert execute("MYSHARDID") == REPLIES.me.shard_id


@pytest.mark.parametrize("subcommand", ["REPLICAS", "SLAVES"])
def test_cluster_replicas_lists_a_primarys_replicas(subcommand: str) -> None:
    listed = REPLIES.replicas(REPLIES.view.nodes[0], "127.0.0.1")
    assert execute(subcommand, node_id(0).encode()) == listed != []


def test_cluster_replicas_rejects_a_replica_id() -> None:
    with pytest.raises(CommandError, match=r"^ERR The specified node is not a master$"):
        execute("REPLICAS", node_id(3).encode())


@pytest.mark.parametrize("subcommand", ["REPLICAS", "SLAVES", "COUNT-FAILURE-REPORTS"])
def test_unknown_node_error_includes_the_id(subcommand: str) -> None:
    with pytest.raises(CommandError, match=r"^ERR Unknown node x\ufffdy$"):
        execute(subcommand, b"x\xffy")


def test_failure_report_count_is_nonzero_only_for_a_failed_node() -> None:
    view = REPLIES.view.with_node(attrs.evolve(REPLIES.view.nodes[1], health=Health.FAIL))
    state = attrs.evolve(STATE, replies=ClusterReplies(view, node_id(0)))
    reports = [execute("COUNT-FAILURE-REPORTS", node_id(index).encode(), state=state) for index in (1, 2)]
    assert reports == [1, 0]


def test_myshardid_returns_clusterdown_before_the_first_view() -> None:
    assert execute("MYID", state=STATE_WITHOUT_VIEW) == node_id(0)
    with pytest.raises(CommandError, match=r"^CLUSTERDOWN The cluster is down"):
        execute("MYSHARDID", state=STATE_WITHOUT_VIEW)


AS_REPLICA = attrs.evolve(STATE, replies=ClusterReplies(planned_view(), node_id(3)))


async def fail_over(*args: bytes, state: ClusterState = AS_REPLICA) -> CommandReply:
    reply = execute("FAILOVER", *args, state=state)
    assert isinstance(reply, Awaitable)
    return cast(CommandReply, await reply)


@pytest.mark.parametrize("args", [(), (b"force",), (b"TAKEOVER",)])
async def test_failover_on_a_replica_returns_ok(args):
    assert await fail_over(*args) == OK


async def test_primary_that_waits_for_another_copy_can_force_its_failover():
    waiting = attrs.evolve(STATE, serving=False)
    assert await fail_over(b"FORCE", state=waiting) == OK
    for args, state in (((), waiting), ((b"FORCE",), STATE)):
        with pytest.raises(CommandError, match="You should send CLUSTER FAILOVER to a replica"):
            await fail_over(*args, state=state)


async def test_failover_waits_for_the_aof_for_a_limited_time(autojump_clock):
    problem = SwitchoverOutcome.INCOMPLETE_AOF.value
    SWITCHOVER_ERRORS.extend([problem] * (FAILOVER_ATTEMPTS_MAX[problem] + 10))
    with pytest.raises(CommandError, match="still writing its append-only file"):
        await fail_over()
    assert await fail_over() == OK


async def test_failover_errors_match_redis():
    with pytest.raises(CommandError, match="You should send CLUSTER FAILOVER to a replica"):
        await fail_over(state=STATE)
    with pytest.raises(CommandError, match="syntax error"):
        await fail_over(b"NOW")
    SWITCHOVER_ERRORS.append(SwitchoverOutcome.PRIMARY_DOWN.value)
    with pytest.raises(CommandError, match="please use CLUSTER FAILOVER FORCE"):
        await fail_over()
    SWITCHOVER_ERRORS.append("no replica caught up before the timeout")
    with pytest.raises(CommandError, match="ERR no replica caught up before the timeout"):
        await fail_over()
