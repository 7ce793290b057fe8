"""Slot and shard requests that nodes, the supervisor and the command line send to the bus.

Each request has an id that its replies echo, so a connection can have several requests in flight.
"""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.map.changes import Change, RecordLoss
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.map.shard_changes import DissolveShard
from pycluster.cluster.map.slot_changes import AssignSlots, CloseSlots, OpenSlots, UnassignSlots
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.view import NodeId, ShardId, is_counter, is_hex_id
from pycluster.cluster.wire import LATER, wire_names


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class RequestDone:
    """The final reply to a request. `problem` is empty on success.

    `version` is the cluster map version at that point, which the requesting host may not have received yet.
    """

    wire_name = "RequestEnded"

    request_id: int = attrs.field(validator=is_counter)
    problem: str = attrs.field(default="", validator=instance_of(str))
    version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class ChangeSlots:
    """Requests that slots be unassigned, assigned, closed and opened, in that order and in one map
    version. `losses` name the shards that take over lost slots or a lost port.
    """

    wire_name = "ChangeSlots"

    request_id: int = attrs.field(validator=is_counter)
    unassign: tuple[UnassignSlots, ...] = ()
    assign: tuple[AssignSlots, ...] = ()
    close: tuple[CloseSlots, ...] = ()
    open: tuple[OpenSlots, ...] = ()
    losses: tuple[RecordLoss, ...] = attrs.field(default=(), metadata={LATER: True})

    @property
    def changes(self) -> tuple[Change, ...]:
        """The requested cluster map changes."""
        return (*self.unassign, *self.assign, *self.close, *self.open, *self.losses)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class JoinShard:
    """Requests that a primary without data become a replica in another shard."""

    wire_name = "JoinShard"

    request_id: int = attrs.field(validator=is_counter)
    node_id: NodeId = attrs.field(validator=is_hex_id)
    shard_id: ShardId = attrs.field(validator=is_hex_id)

    @property
    def changes(self) -> tuple[Change, ...]:
        """The requested cluster map changes."""
        return (DissolveShard(node_id=self.node_id, shard_id=self.shard_id),)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class ForgetNode:
    """Requests that a node be removed from the cluster. Its process continues as a standalone node."""

    wire_name = "ForgetNode"

    request_id: int = attrs.field(validator=is_counter)
    node_id: NodeId = attrs.field(validator=is_hex_id)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class TransferSlots:
    """Requests live slot migrations, which may run concurrently between several pairs of shards.

    The bus sends `TransferProgress` while they run. If it receives `CancelTransfer`, or the connection closes
    before `RequestDone`, slots that have not moved yet stay with their source.
    """

    wire_name = "TransferSlots"

    request_id: int = attrs.field(validator=is_counter)
    transfers: tuple[Transfer, ...]


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class CancelTransfer:
    """Cancels the `TransferSlots` request with this id. That request's `RequestDone` confirms the
    cancellation.
    """

    wire_name = "CancelTransfer"

    request_id: int = attrs.field(validator=is_counter)


@attrs.frozen(kw_only=True)
class TransferState:
    """The progress of one transfer. `keys_total` is 0 until the source has started sending.

    `waits_for` describes the target's backfill while it delays the cutover.
    """

    keys_total: int = attrs.field(default=0, validator=is_counter)
    keys_sent: int = attrs.field(default=0, validator=is_counter)
    has_moved: bool = False
    waits_for: str = attrs.field(default="", validator=instance_of(str), metadata={LATER: True})
    problem: str = attrs.field(default="", validator=instance_of(str))


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class TransferProgress:
    """The progress of the transfers of a `TransferSlots` request, in request order."""

    wire_name = "TransferProgress"

    request_id: int = attrs.field(validator=is_counter)
    states: tuple[TransferState, ...]
