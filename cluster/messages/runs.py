"""The messages between a node's incarnation and the coordinator, forwarded by the buses of their hosts."""

import attrs

from pycluster.cluster.charter.charter import Incarnation, RunId
from pycluster.cluster.copies import ReplicationPosition
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, ShardId, is_counter, is_hex_id, is_host, is_port
from pycluster.cluster.wire import LATER, wire_names


@attrs.frozen(kw_only=True)
class ExportReport:
    """The progress of a primary that is sending slots to another shard.

    Attributes:
        number: The id of the corresponding import in the cluster map.
        keys_total, keys_sent: Equal once all keys have been sent and only changes follow.
        bytes_behind: The backlog that the target has not applied yet.
        pause: The map version for which writes to these slots are paused; 0 if they are not paused.
        is_level: Writes are paused and the target has caught up.
        problem: The error that stopped the export; empty if there is none.
    """

    number: int = attrs.field(validator=is_counter)
    keys_total: int = attrs.field(default=0, validator=is_counter)
    keys_sent: int = attrs.field(default=0, validator=is_counter)
    bytes_behind: int = attrs.field(default=0, validator=is_counter)
    pause: int = attrs.field(default=0, validator=is_counter)
    is_level: bool = False
    problem: str = ""


@attrs.frozen(kw_only=True)
class ProbeReport:
    """The other nodes of its shard that a node could and could not connect to in the probe round `number`."""

    number: int = attrs.field(validator=is_counter)
    reachable: tuple[NodeId, ...] = ()
    unreachable: tuple[NodeId, ...] = ()


@attrs.frozen(kw_only=True)
class RunData:
    """The replication state that an incarnation reports about itself.

    Attributes:
        follows: The run id of the primary that it has fully synced with and is replicating from, or None.
        history: The replication id that `offset` refers to.
        offset: The number of bytes of the replication stream that it has applied.
        keys_count: The number of keys that it holds.
        written_unix_ms: When its data was last current: the time at which its replication link ended, or at
            which the files that it loaded were written. None if neither is known.
        seal: The shard entry version at which it was fenced and reported its offset. It accepts nothing from
            its primary until there is a later version.
        pause: The shard entry version at which it was directed to pause writes.
        copies: A proposed in-sync set in which enough replicas now have every write that this primary has
            acknowledged, so that the set can be committed.
        moves_slots: It supports exporting and importing slots.
        export: The progress of its slot export, if there is one.
        entry_version: The shard entry version that it has applied; 0 if not reported.
        data_version: The latest shard entry version in which it was the primary or had all of the primary's
            data. The data files record it too. 0 if unknown.
        counting: For a primary, the replicas that have everything it had `COUNTS_WITHIN_MS` ago. None if not
            reported, as in earlier releases.
        refuses: The reason why it would refuse writes as a primary, such as a full disk; empty if none.
        no_failover: As a replica, it may only be promoted manually.
        is_syncing: It is receiving a full sync.
        probe: The result of its latest probe round; None if it has not probed.
    """

    follows: RunId | None = None
    history: str = ""
    offset: int = attrs.field(default=0, validator=is_counter)
    keys_count: int = attrs.field(default=0, validator=is_counter)
    written_unix_ms: int | None = None
    seal: int = attrs.field(default=0, validator=is_counter)
    pause: int = attrs.field(default=0, validator=is_counter)
    copies: tuple[RunId, ...] = ()
    moves_slots: bool = attrs.field(default=False, metadata={LATER: True})
    export: ExportReport | None = attrs.field(default=None, metadata={LATER: True})
    entry_version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    data_version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    counting: tuple[RunId, ...] | None = attrs.field(default=None, metadata={LATER: True})
    refuses: str = attrs.field(default="", metadata={LATER: True})
    no_failover: bool = attrs.field(default=False, metadata={LATER: True})
    is_syncing: bool = attrs.field(default=False, metadata={LATER: True})
    probe: ProbeReport | None = attrs.field(default=None, metadata={LATER: True})

    @property
    def position(self) -> ReplicationPosition:
        """The replication position of the data."""
        return ReplicationPosition(version=self.data_version, history=self.history, offset=self.offset)


@wire_names(incarnation="run")
@attrs.frozen(kw_only=True)
class RunEnd:
    """The final position of the replication stream of an incarnation that has exited.

    Attributes:
        history: The replication id that the offsets refer to; empty if it was never reported.
        offset: The offset at exit.
        counted_offset: The offset `COUNTS_WITHIN_MS` earlier. A replica below it is not up to date.
        is_kept: It shut down cleanly and saved all its data to a file that the next incarnation loads.
    """

    incarnation: Incarnation
    history: str = ""
    offset: int = attrs.field(validator=is_counter)
    counted_offset: int = attrs.field(validator=is_counter)
    is_kept: bool = False


@wire_names(incarnation="run")
@attrs.frozen(kw_only=True)
class IncarnationReport:
    """A bus's report on the current incarnation of a node, including its address for clients.

    Attributes:
        is_silent: The bus has seen no recent heartbeat.
        is_spared: The process is hung, but the bus keeps it alive to preserve its data.
        data: Its replication state; None until it has loaded its files.
    """

    incarnation: Incarnation
    host: str = attrs.field(default="", validator=is_host)
    port: int = attrs.field(default=0, validator=is_port)
    is_connected: bool
    is_silent: bool = False
    is_spared: bool = attrs.field(default=False, metadata={LATER: True})
    data: RunData | None = None


@message_class
@attrs.frozen(kw_only=True)
class NodeData:
    """A node's report of its current replication state to its bus."""

    wire_name = "NodeData"

    data: RunData


@message_class
@attrs.frozen(kw_only=True)
class EndsInOrder:
    """A node's last message to its bus: it has stopped accepting writes and is shutting down cleanly.

    `is_kept` means that all its data is saved in a file, so a failover should wait for its next incarnation.
    """

    wire_name = "EndsInOrder"

    offset: int = attrs.field(validator=is_counter)
    is_kept: bool


@message_class
@attrs.frozen(kw_only=True)
class SwitchoverRequest:
    """A node's request for a switchover of its shard: to itself, or to any replica if `to_me` is false.

    `is_forced` accepts the loss of acknowledged writes if there is no other way.
    """

    wire_name = "HandoverRequest"

    number: int = attrs.field(validator=is_counter)
    to_me: bool
    is_forced: bool = False


@message_class
@attrs.frozen(kw_only=True)
class MoveRequest:
    """A replica's request to move to another shard or, if `begins` is set, to a new shard without slots."""

    wire_name = "MoveRequest"

    number: int = attrs.field(validator=is_counter)
    shard_id: ShardId = attrs.field(validator=is_hex_id)
    begins: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class SwitchoverReply:
    """The reply to `SwitchoverRequest` and `MoveRequest`. `problem` is empty on success."""

    wire_name = "HandoverEnded"

    number: int = attrs.field(validator=is_counter)
    problem: str


@message_class
@wire_names(incarnation="run")
@attrs.frozen(kw_only=True)
class NodeDirective:
    """A directive from the coordinator to an incarnation. The node replies every time, even to a duplicate.

    Attributes:
        seal: Stop replicating from the primary and report the offset. The value is the shard entry version
            for which the fence holds; 0 for no fence.
        reach: Apply the fence once this offset is reached; 0 to apply it when no more data arrives.
        pause: Pause writes and report the offset. The value is a shard entry version too.
        copies: A proposed in-sync set. Require enough acknowledgements from these replicas as well, and
            report when they have every acknowledged write.
        probe: Try to connect to the shard's other nodes, and report the result under this round number; 0 for
            no probe. A probe directive has no other field set.
    """

    wire_name = "Errand"

    incarnation: Incarnation
    seal: int = attrs.field(default=0, validator=is_counter)
    reach: int = attrs.field(default=0, validator=is_counter)
    pause: int = attrs.field(default=0, validator=is_counter)
    copies: tuple[RunId, ...] = ()
    probe: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@message_class
@wire_names(incarnation="run")
@attrs.frozen(kw_only=True)
class ExportDirective:
    """A directive from the coordinator to a primary to send slots to another shard.

    It applies for as long as the import is in the cluster map. A newer directive replaces an older one.

    Attributes:
        number: The id of the import.
        slots: The slots to send.
        target: The node that receives them.
        pause: Pause writes to these slots. The value is the import's `since` version; 0 for no pause yet.
    """

    wire_name = "ExportErrand"

    incarnation: Incarnation
    number: int = attrs.field(validator=is_counter)
    slots: tuple[SlotRange, ...]
    target: NodeId = attrs.field(validator=is_hex_id)
    pause: int = attrs.field(default=0, validator=is_counter)
