"""The ``CLUSTER`` subcommands handled in Python. The engine handles those about this node's keys and
slots.
"""

from collections.abc import Callable, Mapping
from typing import Protocol

import attrs

from pycluster.cluster.care.handover import SwitchoverOutcome
from pycluster.cluster.topology import NO_VIEW_YET
from pycluster.cluster.view import ClusterView, NodeId, NodeRecord, Role
from pycluster.node.answers import OK, Answer, CommandError, Verbatim
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import Call, Handler, Table


@attrs.frozen(kw_only=True)
class Standing:
    """A node's current knowledge of its cluster, and whether it is serving.

    ``heard`` is False until the first topology arrives; until then ``replies`` shows only this node.
    ``offsets`` returns the known replication offsets of this shard's nodes. ``has_left`` is True once the
    node is no longer a member.
    """

    replies: ClusterReplies
    heard: bool
    serving: bool
    counters: LinkCounters
    offsets: Callable[[], Mapping[NodeId, int]]
    has_left: bool = False


class HandOver(Protocol):
    """Requests a switchover in the node's shard. See ``BusLink.hand_over``."""

    async def __call__(self, *, to_me: bool, is_forced: bool = False) -> str:
        """Return an error message, or an empty string on success."""


class ClusterCommands:
    """Handlers that reply from the node's current view of the cluster.

    ``hand_over`` requests a switchover in this node's shard from the bus.
    """

    def __init__(
        self,
        standing: Callable[[], Standing],
        hand_over: HandOver,
    ) -> None:
        self._standing = standing
        self._hand_over = hand_over

    def table(self) -> Table:
        """Return the handlers by command name."""
        answered: dict[str, Handler] = {
            "SLOTS": self.slots,
            "SHARDS": self.shards,
            "NODES": self.nodes,
            "INFO": self.info,
            "MYID": self.my_id,
            "MYSHARDID": self.my_shard_id,
            "LINKS": self.links,
            "REPLICAS": self.replicas,
            "SLAVES": self.replicas,
            "COUNT-FAILURE-REPORTS": self.count_failure_reports,
            "FAILOVER": self.failover,
        }
        return {f"CLUSTER {name}": handler for name, handler in answered.items()}

    def slots(self, call: Call) -> Answer:
        """``CLUSTER SLOTS``"""
        return self._replies.slots(call.local_address)

    def shards(self, call: Call) -> Answer:
        """``CLUSTER SHARDS``"""
        standing = self._standing()
        return standing.replies.shards(call.local_address, standing.offsets())

    def nodes(self, call: Call) -> Answer:
        """``CLUSTER NODES``"""
        return Verbatim(self._replies.nodes(call.local_address))

    def info(self, _call: Call) -> Answer:
        """``CLUSTER INFO``"""
        standing = self._standing()
        return Verbatim(standing.replies.info(serving=standing.serving, counters=standing.counters))

    def my_id(self, _call: Call) -> Answer:
        """``CLUSTER MYID``"""
        return self._replies.me.node_id

    def my_shard_id(self, _call: Call) -> Answer:
        """``CLUSTER MYSHARDID``"""
        standing = self._standing()
        if not standing.heard:
            raise CommandError(f"CLUSTERDOWN {NO_VIEW_YET}")
        return standing.replies.me.shard_id

    def links(self, _call: Call) -> Answer:
        """``CLUSTER LINKS``"""
        return self._replies.links()

    def replicas(self, call: Call) -> Answer:
        """``CLUSTER REPLICAS node-id``"""
        primary = named(self._replies.view, call)
        if primary.role is not Role.PRIMARY:
            raise CommandError("ERR The specified node is not a master")
        return self._replies.replicas(primary, call.local_address)

    def count_failure_reports(self, call: Call) -> Answer:
        """``CLUSTER COUNT-FAILURE-REPORTS node-id``: at most 1, because a single bus monitors each node."""
        return int(named(self._replies.view, call).is_failing)

    async def failover(self, call: Call) -> Answer:
        """``CLUSTER FAILOVER [FORCE | TAKEOVER]``: promote this replica.

        The reply is sent once the promotion is complete. FORCE promotes it even if the primary is down and
        other replicas may have more data. TAKEOVER is treated like FORCE, because a single coordinator
        decides.
        """
        words = [word.upper() for word in call.arguments]
        if words not in ([], [b"FORCE"], [b"TAKEOVER"]):
            raise CommandError("ERR syntax error")
        if self._replies.me.role is Role.PRIMARY:
            raise CommandError("ERR You should send CLUSTER FAILOVER to a replica")
        problem = await self._hand_over(promote_self=True, is_forced=bool(words))
        if problem == SwitchoverOutcome.PRIMARY_DOWN.value:
            raise CommandError("ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
        if problem:
            raise CommandError(f"ERR {problem}")
        return OK

    @property
    def _replies(self) -> ClusterReplies:
        return self._standing().replies


def named(view: ClusterView, call: Call) -> NodeRecord:
    """Return the node named by the command's first argument. Raises `CommandError` if it is unknown."""
    text = call.arguments[0].decode("utf-8", "replace")
    record = view.get(text.lower())
    if record is None:
        raise CommandError(f"ERR Unknown node {text}")
    return record
