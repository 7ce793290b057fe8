"""The ``CLUSTER`` subcommands that change cluster and shard membership."""

import logging
import re
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from pycluster.cluster.view import NodeId, Role, ShardId
from pycluster.node.commands.cluster import ClusterState, node_from_argument
from pycluster.node.commands.handling import CommandCall, HandlerTable, require_integer
from pycluster.node.replies import OK, CommandError, CommandReply, SimpleString, ok_or_raise
from pycluster.runtime import clock

log = logging.getLogger(__name__)


class Membership(Protocol):
    """Membership requests to the bus (see ``BusLink``). Each returns an error message, or an empty string on
    success.
    """

    async def move_to_shard(self, shard_id: ShardId) -> str:
        """Move this replica to another shard."""

    async def create_shard(self, shard_id: ShardId) -> str:
        """Make this replica the primary of a new shard without slots."""

    async def demote_into_shard(self, shard_id: ShardId) -> str:
        """Make this empty primary a replica in another shard."""

    async def forget(self, node_id: NodeId) -> str:
        """Remove a node from the cluster."""


class MemberCommands:
    """Handlers that change the membership of this node or other nodes.

    Args:
        cluster_state: Returns the node's current cluster state.
        keys_count: Returns the node's number of keys.
        membership: Sends requests to the bus.
        shut_down: Shuts the node down and discards its data, once it is no longer a member.
    """

    def __init__(
        self,
        cluster_state: Callable[[], ClusterState],
        keys_count: Callable[[], int],
        membership: Membership,
        shut_down: Callable[[], Awaitable[str]],
    ) -> None:
        self._cluster_state = cluster_state
        self._keys_count = keys_count
        self._membership = membership
        self._shut_down = shut_down
        self._has_been_reset = trio.Event()

    async def shut_down_on_reset(self) -> None:
        """Wait for ``CLUSTER RESET``, then shut the node down."""
        await self._has_been_reset.wait()
        if problem := await self._shut_down():
            log.warning("this node has left the cluster but is still running: %s", problem)

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "CLUSTER BUMPEPOCH": self.bump_epoch,
            "CLUSTER FORGET": self.forget,
            "CLUSTER REPLICATE": self.replicate,
            "CLUSTER RESET": self.reset,
            "CLUSTER SAVECONFIG": self.save_config,
            "CLUSTER SET-CONFIG-EPOCH": self.set_config_epoch,
        }

    async def replicate(self, call: CommandCall) -> CommandReply:
        """``CLUSTER REPLICATE <node-id | NO ONE>``: replicate the given primary, or stop replicating."""
        me = self._cluster_state().replies.me
        if len(call.arguments) > 1:
            if [argument.upper() for argument in call.arguments] != [b"NO", b"ONE"]:
                raise CommandError("ERR syntax error")
            return OK if me.role is Role.PRIMARY else ok_or_raise(await self._create_shard())
        primary = node_from_argument(self._cluster_state().replies.view, call)
        if primary.node_id == me.node_id:
            raise CommandError("ERR Can't replicate myself")
        if primary.role is not Role.PRIMARY:
            raise CommandError("ERR I can only replicate a master, not a replica.")
        if primary.shard_id == me.shard_id:
            return OK
        if me.role is Role.REPLICA:
            return ok_or_raise(await self._membership.move_to_shard(primary.shard_id))
        if me.slots or self._keys_count():
            raise CommandError("ERR To set a master the node must be empty and without assigned slots.")
        return ok_or_raise(await self._membership.demote_into_shard(primary.shard_id))

    async def _create_shard(self) -> str:
        return await self._membership.create_shard(clock.new_node_id())

    async def forget(self, call: CommandCall) -> CommandReply:
        """``CLUSTER FORGET node-id``: remove a node without slots. This takes effect on all nodes at once."""
        node_id = call.arguments[0].decode("utf-8", "replace")
        replies = self._cluster_state().replies
        primary = replies.view.primary_of(replies.me)
        if node_id == replies.me.node_id:
            raise CommandError("ERR I tried hard but I can't forget myself...")
        if primary is not None and node_id == primary.node_id:
            raise CommandError("ERR Can't forget my master!")
        if not re.fullmatch("[0-9a-f]{40}", node_id):
            raise CommandError(f"ERR Unknown node {node_id}")
        return ok_or_raise(await self._membership.forget(node_id))

    async def reset(self, call: CommandCall) -> CommandReply:
        """``CLUSTER RESET [HARD | SOFT]``: leave the cluster and exit."""
        if [argument.upper() for argument in call.arguments] not in ([], [b"HARD"], [b"SOFT"]):
            raise CommandError("ERR syntax error")
        cluster_state = self._cluster_state()
        me = cluster_state.replies.me
        if not cluster_state.has_left:
            if me.role is Role.PRIMARY and self._keys_count():
                raise CommandError("ERR CLUSTER RESET can't be called with master nodes containing keys")
            ok_or_raise(await self._membership.forget(me.node_id))
        self._has_been_reset.set()
        return OK

    def set_config_epoch(self, call: CommandCall) -> CommandReply:
        """``CLUSTER SET-CONFIG-EPOCH``: always rejected, because epochs come from the cluster map."""
        epoch = require_integer(call.arguments[0])
        if epoch < 0:
            raise CommandError(f"ERR Invalid config epoch specified: {epoch}")
        if len(self._cluster_state().replies.view.nodes) > 1:
            raise CommandError(
                "ERR The user can assign a config epoch only when the node does not know any other node."
            )
        raise CommandError("ERR Node config epoch is already non-zero")

    def bump_epoch(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER BUMPEPOCH``: a no-op, because every change of primary already gets a unique epoch."""
        replies = self._cluster_state().replies
        primary = replies.view.primary_of(replies.me)
        return SimpleString(f"STILL {0 if primary is None else primary.config_epoch}")

    def save_config(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER SAVECONFIG``: a no-op, because the bus persists every change before publishing it to
        nodes.
        """
        return OK
