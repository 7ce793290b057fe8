"""The messages between the run of a node and the coordinator; the buses of their hosts pass them on."""

import attrs

from pycluster.cluster.charter.charter import Run, RunId
from pycluster.cluster.copies import Place
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, ShardId, is_counter, is_hex_id, is_host, is_port
from pycluster.cluster.wire import LATER


@attrs.frozen(kw_only=True)
class ExportReport:
    """How far a run is with slots that it sends to another shard.

    Attributes:
        number: The import in the charter that it is for.
        keys_total, keys_sent: Equal when all keys are out, and only changes follow.
        bytes_behind: What the other run has not executed yet.
        pause: The version in which it was asked to pause writes to these slots, if it does; 0: it does not.
        is_level: They are paused, and the other run has everything.
        problem: Why nothing more is sent; empty if all is well.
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
    """What a run's copy of its shard is worth.

    Attributes:
        follows: The run whose stream it has from the beginning and goes on with; None: no run's.
        history: The replication id that ``offset`` counts in.
        offset: Bytes of the stream that it has run.
        keys_count: Keys it holds.
        written_unix_ms: Until when its data was current: when its link with an owner ended, or when the files
            that it was loaded from were written; None: neither is known.
        seal: The version of its shard's entry in which it was asked for its offset. It takes nothing from its
            owner until there is a later one.
        pause: The version of its shard's entry in which it was asked to accept no more writes.
        copies: Runs of which enough have all that it ever confirmed; so they can be the sync set.
        moves_slots: It can send slots to another shard, and take them.
        export: How far that is, if it sends some.
        entry_version: The version of its shard's entry that it goes by; 0: it does not say.
        data_version: The newest version of its shard's entry in which its data was the owner's, whether it
            led or had all that the leader had; files keep it. 0: unknown.
        counting: Of an owner: the runs that have at least what it had ``COUNTS_WITHIN_MS`` ago. None: an
            earlier version does not say.
        refuses: Why it would refuse writes if it led, such as a disk that is full; empty: it would not.
        no_failover: As a replica it leads only if a person says so.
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
    def place(self) -> Place:
        """How far the copy is, as a place."""
        return Place(version=self.data_version, history=self.history, offset=self.offset)


@attrs.frozen(kw_only=True)
class RunEnd:
    """Where the stream of a run that has ended stops.

    Attributes:
        history: The replication id that the offsets count in; empty if it had not said so.
        offset: All that it had.
        counted_offset: What it had ``COUNTS_WITHIN_MS`` before: a copy with less does not count.
        is_kept: It ended in order, with all its data in a file that the node's next run loads.
    """

    run: Run
    history: str = ""
    offset: int = attrs.field(validator=is_counter)
    counted_offset: int = attrs.field(validator=is_counter)
    is_kept: bool = False


@attrs.frozen(kw_only=True)
class RunReport:
    """The present run of a member, and where clients reach it.

    ``is_silent``: its bus has seen no sign of life lately. ``is_spared``: it hangs, and its bus leaves it
    alive for the sake of its data. ``data`` is None until it has loaded its files.
    """

    run: Run
    host: str = attrs.field(default="", validator=is_host)
    port: int = attrs.field(default=0, validator=is_port)
    is_connected: bool
    is_silent: bool = False
    is_spared: bool = attrs.field(default=False, metadata={LATER: True})
    data: RunData | None = None


@message_class
@attrs.frozen(kw_only=True)
class NodeData:
    """A node tells its bus what its copy is worth now."""

    data: RunData


@message_class
@attrs.frozen(kw_only=True)
class EndsInOrder:
    """The last message of a node to its bus: it accepts nothing more, and ends.

    ``is_kept``: all its data is in a file that its next run loads, so it is worth waiting for that run.
    """

    offset: int = attrs.field(validator=is_counter)
    is_kept: bool


@message_class
@attrs.frozen(kw_only=True)
class HandoverRequest:
    """A node asks for another owner of its shard: itself, or any replica if ``to_me`` is false.

    ``is_forced`` accepts the loss of confirmed writes if there is no other way.
    """

    number: int = attrs.field(validator=is_counter)
    to_me: bool
    is_forced: bool = False


@message_class
@attrs.frozen(kw_only=True)
class MoveRequest:
    """A replica asks to move to another shard; ``begins``: to a new one of its own, without slots."""

    number: int = attrs.field(validator=is_counter)
    shard_id: ShardId = attrs.field(validator=is_hex_id)
    begins: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class HandoverEnded:
    """The answer to HandoverRequest and MoveRequest; ``problem`` is empty after success."""

    number: int = attrs.field(validator=is_counter)
    problem: str


@message_class
@attrs.frozen(kw_only=True)
class Errand:
    """What the coordinator wants of a run, passed on to its node. The same errand is answered each time it
    comes.

    Attributes:
        seal: Take nothing more from the owner and show the offset; a version of the shard's entry, 0 if not
            wanted.
        reach: Do so when this offset is reached; 0: when nothing more comes.
        pause: Accept no more writes and show the offset; a version as well.
        copies: Confirm writes only with enough copies among these runs too, and say when they have all.
        probe: Try to connect to the shard's other nodes, and report the result under this round number; 0 if
            not wanted. An errand with a probe has no other field set.
    """

    run: Run
    seal: int = attrs.field(default=0, validator=is_counter)
    reach: int = attrs.field(default=0, validator=is_counter)
    pause: int = attrs.field(default=0, validator=is_counter)
    copies: tuple[RunId, ...] = ()
    probe: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class ExportErrand:
    """What the coordinator wants of a run whose slots are on their way to another shard.

    It holds for as long as the charter has the import; the newest counts.

    Attributes:
        number: The import.
        slots: Those to be sent.
        target: The node that is to have them.
        pause: Accept no more writes to them: the version that the import has as its ``since``; 0 if not
            wanted yet.
    """

    run: Run
    number: int = attrs.field(validator=is_counter)
    slots: tuple[SlotRange, ...]
    target: NodeId = attrs.field(validator=is_hex_id)
    pause: int = attrs.field(default=0, validator=is_counter)
