"""Queries nodes for the shard layout and for per-slot key counts."""

from collections.abc import Mapping, Sequence
from typing import Any, Self

import attrs
import hiredis

from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.view import NodeId, ShardId
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import multi_host_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.probe import Target, execute, reply_to_dict
from pycluster.supervisor.monitoring.sample import locate_node
from pycluster.supervisor.wording import join_truncated

REPLY_TIMEOUT_S = 10.0
"""Generous, because a busy node may take a while to count its keys."""
SLOT_STATS_COMMAND = ("CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", str(SLOT_COUNT - 1))


@attrs.frozen(kw_only=True)
class ShardNode:
    """A node of a shard, with its display name, host and health."""

    node_id: NodeId
    name: str
    host: str
    is_up: bool
    target: Target = attrs.field(repr=False)
    addresses: tuple[str, ...] = ()
    """The `HOST:PORT` forms that identify the node, even if it is local."""


@attrs.frozen(kw_only=True)
class Shard:
    """A shard that owns slots or can receive them. Its first node is the primary."""

    shard_id: ShardId
    slots: tuple[SlotRange, ...]
    nodes: tuple[ShardNode, ...]

    @property
    def primary(self) -> str:
        """The primary's display name."""
        return self.nodes[0].name

    @classmethod
    def from_reply(
        cls, fields: Mapping[str, Any], config: ClusterConfig, targets: Mapping[NodeId, Target]
    ) -> Self:
        """Parse one entry of CLUSTER SHARDS. Raise `KeyError` or `ValueError` if it is invalid.

        `targets` has the nodes' direct addresses, because this host may have no route to an announced one.
        """
        names = {plan.node_id: plan.name for plan in config.nodes}
        addresses = {plan.node_id: (f"{config.public_host}:{plan.port}",) for plan in config.nodes}
        nodes = sorted(map(reply_to_dict, fields["nodes"]), key=lambda node: bool(node["role"] != "master"))
        if not nodes or nodes[0]["role"] != "master":
            raise ValueError(f"shard {fields['id']} has no primary")
        bounds = fields["slots"]
        return cls(
            shard_id=fields["id"],
            slots=tuple(SlotRange(start, end) for start, end in zip(bounds[::2], bounds[1::2], strict=True)),
            nodes=tuple(
                ShardNode(
                    node_id=node["id"],
                    name=names.get(node["id"], f"{node['endpoint']}:{node['port']}"),
                    host=node["endpoint"],
                    is_up=node["health"] == "online",
                    target=targets.get(node["id"]) or Target.for_node(config, node["endpoint"], node["port"]),
                    addresses=(f"{node['endpoint']}:{node['port']}", *addresses.get(node["id"], ())),
                )
                for node in nodes
            ),
        )


def query_shards(directory: ClusterDirectory, config: ClusterConfig) -> tuple[Shard, ...]:
    """Return all shards that own or can receive slots, sorted by primary name. Blocks.

    Raises:
        SupervisorError: no node responds.
    """
    problem, targets = "no node is running", _direct_targets(directory, config)
    for plan in config.sharded_nodes:
        try:
            [reply] = execute(Target.for_local_node(config, plan), [("CLUSTER", "SHARDS")])
            if isinstance(reply, hiredis.ReplyError):
                raise ValueError(str(reply))
            if not isinstance(reply, list):
                raise ValueError(f"unexpected reply {reply!r:.80}")
            found = [Shard.from_reply(reply_to_dict(fields), config, targets) for fields in reply]
        except (OSError, ValueError, KeyError) as exc:
            problem = str(exc)
        else:
            return tuple(sorted(found, key=lambda shard: (len(shard.primary), shard.primary)))
    raise SupervisorError(
        f"cannot get the shard layout from any node; is the cluster up? Last error: {problem}"
    )


def _direct_targets(directory: ClusterDirectory, config: ClusterConfig) -> dict[NodeId, Target]:
    targets = {plan.node_id: Target.for_local_node(config, plan) for plan in config.nodes}
    if state := multi_host_state(directory):
        for node_id in state.committed_map.members_by_id.keys() - targets.keys():
            targets[node_id] = locate_node(config, state.committed_map.addressed_member(node_id), 0).target
    return targets


def shard_of(name: str, shards: Sequence[Shard]) -> Shard:
    """Find a node's shard by port, address or id. Raise `InputError` unless exactly one shard matches."""
    found = [
        shard
        for shard in shards
        if any(name in (node.name, node.node_id, *node.addresses) for node in shard.nodes)
    ]
    if not found and len(name) >= 8:
        found = [shard for shard in shards if any(node.node_id.startswith(name) for node in shard.nodes)]
    if len(found) != 1:
        raise InputError(
            f"{name!r} is not a node that can own slots; the primaries are "
            f"{join_truncated([shard.primary for shard in shards])}"
        )
    return found[0]


def count_keys(shards: Sequence[Shard]) -> list[int]:
    """Return the key count of every slot in all databases, with 0 for unassigned slots. Blocks; raises
    `SupervisorError` on failure.
    """
    counts = [0] * SLOT_COUNT
    for shard in shards:
        [reply] = query_primary(shard, [SLOT_STATS_COMMAND])
        for slot, stats in reply if isinstance(reply, list) else ():
            counts[slot] = int(str(reply_to_dict(stats)["key-count"]))
    return counts


def query_primary(shard: Shard, commands: Sequence[tuple[str, ...]]) -> list[object]:
    """Send commands to a shard's primary. Raise `SupervisorError` on a connection failure or an error
    reply.
    """
    return query_node(shard.nodes[0], commands)


def query_node(node: ShardNode, commands: Sequence[tuple[str, ...]]) -> list[object]:
    """Send commands to a node. Raise `SupervisorError` on a connection failure or an error reply."""
    try:
        replies = execute(node.target, commands, timeout_s=REPLY_TIMEOUT_S) if commands else []
    except OSError as exc:
        raise SupervisorError(f"{node.name} is not responding: {exc}") from exc
    for reply in replies:
        if isinstance(reply, hiredis.ReplyError):
            raise SupervisorError(f"{node.name} returned an error: {reply}")
    return replies
