"""The replies and errors of the CLUSTER subcommands."""

from collections.abc import Awaitable
from typing import cast

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.view import Health
from pycluster.node.commands.cluster import ClusterCommands, ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall
from pycluster.node.replies import OK, CommandError, CommandReply, VerbatimString

SHOWN = ClusterReplies(planned_view(), node_id(0))
STANDING = ClusterState(replies=SHOWN, has_view=True, serving=True, counters=LinkCounters(), offsets=dict)
UNHEARD = ClusterState(replies=SHOWN, has_view=False, serving=False, counters=LinkCounters(), offsets=dict)


PROBLEMS: list[str] = []
"""Errors that the fake bus returns for the next switchover requests. When the list is empty, they succeed."""


async def hand_over(*, promote_self: bool, is_forced: bool = False) -> str:
    assert promote_self
    return PROBLEMS.pop() if PROBLEMS and not is_forced else ""


def ask(subcommand: str, *arguments: bytes, standing: ClusterState = STANDING) -> CommandReply:
    handler = ClusterCommands(lambda: standing, hand_over).table()[f"CLUSTER {subcommand}"]
    return cast(CommandReply, handler(CommandCall(arguments=arguments, local_address="127.0.0.1")))


def test_each_subcommand_returns_its_rendered_reply() -> None:
    assert ask("SLOTS") == SHOWN.slots("127.0.0.1")
    assert ask("SHARDS") == SHOWN.shards("127.0.0.1", {})
    assert ask("NODES") == VerbatimString(SHOWN.nodes("127.0.0.1"))
    assert ask("INFO") == VerbatimString(SHOWN.info(serving=True, counters=LinkCounters()))
    assert ask("LINKS") == SHOWN.links()
    assert ask("MYID") == node_id(0)
    assert ask("MYSHARDID") == SHOWN.me.shard_id


@pytest.mark.parametrize("subcommand", ["REPLICAS", "SLAVES"])
def test_replicas_of_a_primary_are_listed(subcommand: str) -> None:
    listed = SHOWN.replicas(SHOWN.view.nodes[0], "127.0.0.1")
    assert ask(subcommand, node_id(0).encode()) == listed != []


def test_replicas_of_a_replica_is_an_error() -> None:
    with pytest.raises(CommandError, match=r"^ERR The specified node is not a master$"):
        ask("REPLICAS", node_id(3).encode())


@pytest.mark.parametrize("subcommand", ["REPLICAS", "SLAVES", "COUNT-FAILURE-REPORTS"])
def test_unknown_node_error_includes_the_id(subcommand: str) -> None:
    with pytest.raises(CommandError, match=r"^ERR Unknown node x\ufffdy$"):
        ask(subcommand, b"x\xffy")


def test_failure_report_count_is_one_for_a_failed_node_and_zero_otherwise() -> None:
    view = SHOWN.view.with_node(attrs.evolve(SHOWN.view.nodes[1], health=Health.FAIL))
    standing = attrs.evolve(STANDING, replies=ClusterReplies(view, node_id(0)))
    reports = [ask("COUNT-FAILURE-REPORTS", node_id(index).encode(), standing=standing) for index in (1, 2)]
    assert reports == [1, 0]


def test_myshardid_returns_clusterdown_before_the_first_view() -> None:
    assert ask("MYID", standing=UNHEARD) == node_id(0)
    with pytest.raises(CommandError, match=r"^CLUSTERDOWN The cluster is down"):
        ask("MYSHARDID", standing=UNHEARD)


AS_REPLICA = attrs.evolve(STANDING, replies=ClusterReplies(planned_view(), node_id(3)))


async def fail_over(*args: bytes, standing: ClusterState = AS_REPLICA) -> CommandReply:
    answer = ask("FAILOVER", *args, standing=standing)
    assert isinstance(answer, Awaitable)
    return cast(CommandReply, await answer)


@pytest.mark.parametrize("args", [(), (b"force",), (b"TAKEOVER",)])
async def test_failover_on_a_replica_returns_ok(args):
    assert await fail_over(*args) == OK


async def test_failover_errors_match_redis():
    with pytest.raises(CommandError, match="You should send CLUSTER FAILOVER to a replica"):
        await fail_over(standing=STANDING)
    with pytest.raises(CommandError, match="syntax error"):
        await fail_over(b"NOW")
    PROBLEMS.append(SwitchoverOutcome.PRIMARY_DOWN.value)
    with pytest.raises(CommandError, match="please use CLUSTER FAILOVER FORCE"):
        await fail_over()
    PROBLEMS.append("no replica caught up before the timeout")
    with pytest.raises(CommandError, match="ERR no replica caught up before the timeout"):
        await fail_over()
