"""The messages between a node's incarnation and the coordinator, forwarded by the buses of their hosts."""

import attrs

from pycluster.cluster.map.cluster_map import Incarnation, RunId
from pycluster.cluster.messages.backfills import Backfill
from pycluster.cluster.messages.delays import NO_DELAYS, Delays
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.replication_position import ReplicationPosition
from pycluster.cluster.shard_mode import Consistency, ShardMode
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, ShardId, is_counter, is_hex_id, is_host, is_port
from pycluster.cluster.wire import LATER, wire_names


@wire_names(import_id="number", pause_version="pause", is_caught_up="is_level")
@attrs.frozen(kw_only=True)
class ExportReport:
    """The progress of a primary that is sending slots to another shard.

    Attributes:
        import_id: The id of the corresponding import in the cluster map.
        keys_total, keys_sent: Equal once all keys have been sent and only changes follow.
        bytes_behind: The backlog that the target has not applied yet.
        pause_version: The map version for which writes to these slots are paused; 0 if they are not paused.
        is_caught_up: Writes are paused and the target has caught up.
        problem: The error that stopped the export; empty if there is none.
        is_persisting: The target is writing the keys to its disk. Writes have resumed until it has finished.
    """

    import_id: int = attrs.field(validator=is_counter)
    keys_total: int = attrs.field(default=0, validator=is_counter)
    keys_sent: int = attrs.field(default=0, validator=is_counter)
    bytes_behind: int = attrs.field(default=0, validator=is_counter)
    pause_version: int = attrs.field(default=0, validator=is_counter)
    is_caught_up: bool = False
    problem: str = ""
    is_persisting: bool = attrs.field(default=False, metadata={LATER: True})


@wire_names(round="number")
@attrs.frozen(kw_only=True)
class ProbeReport:
    """A node's result for the probe round `round`: which other nodes of its shard it could and could not
    connect to.
    """

    round: int = attrs.field(validator=is_counter)
    reachable: tuple[NodeId, ...] = ()
    unreachable: tuple[NodeId, ...] = ()


@attrs.frozen(kw_only=True)
class SaveRequest:
    """A request that `nodes`, a primary followed by replicas, write the primary's current data to disk."""

    request_id: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeId, ...] = attrs.field(validator=attrs.validators.min_len(1))


@attrs.frozen(kw_only=True)
class SaveReport:
    """The outcome of the last `SaveRequest` that has ended. `problem` is empty on success."""

    request_id: int = attrs.field(default=0, validator=is_counter)
    problem: str = ""


@attrs.frozen(kw_only=True)
class SetProposal:
    """The in-sync replicas on other hosts that are proposed for the version after `entry_version`."""

    entry_version: int = attrs.field(validator=is_counter)
    run_ids: tuple[RunId, ...]


@wire_names(
    upstream_run_id="follows",
    replication_id="history",
    fence_version="seal",
    pause_version="pause",
    caught_up_set="copies",
    supports_migration="moves_slots",
    up_to_date_replicas="counting",
    write_error="refuses",
)
@attrs.frozen(kw_only=True)
class ReplicationState:
    """The replication state that an incarnation reports about itself.

    Attributes:
        upstream_run_id: The run id of the primary that it has fully synced with and is replicating from, or
            None.
        replication_id: The replication id that `offset` refers to.
        offset: The number of bytes of the replication stream that it has applied.
        keys_count: The number of keys that it holds.
        written_unix_ms: When its data was last current: the time at which its replication link ended, or at
            which the files that it loaded were written. None if neither is known.
        fence_version: The shard entry version at which it was fenced and reported its offset. It accepts
            nothing from its primary until there is a later version.
        pause_version: The shard entry version at which it was directed to pause writes.
        caught_up_set: A proposed in-sync set that can now be committed, because enough of its replicas have
            all of this primary's acknowledged writes.
        supports_migration: Unused; it only reserves its wire name.
        export: The progress of its slot export, if there is one.
        entry_version: The shard entry version that it has applied; 0 before the first.
        data_version: The latest shard entry version in which it was the primary or had all of the primary's
            data. The data files record it too. 0 if unknown.
        up_to_date_replicas: For a primary, the replicas that have everything that the primary had
            `IN_SYNC_LAG_MAX_MS` ago. None if its data is another shard's.
        write_error: The reason why it would refuse writes as a primary, such as a full disk; empty if none.
        no_failover: As a replica, it may only be promoted manually.
        paused_keys_count: While it is paused, the number of its keys, including those that are migrating.
        needs_full_sync: Its data may differ from the primary's at the same position.
        is_syncing: It is receiving a full sync, or loading its snapshot from disk.
        probe: The result of its latest probe round; None if it has not probed.
        backfill: Its incomplete search indexes; None if there are none.
        save: The outcome of its last `SaveRequest`.
        settings_version: The latest `ClusterSettings.version` that it has applied completely.
        is_memory_only: It has no persistence, and none of its data came from a file.
        has_persistence: It writes snapshots or an AOF. True if not reported.
        has_aof: Its AOF is enabled.
        is_aof_incomplete: Its AOF awaits the first rewrite, as after a full sync. A restart would load older
            data.
        files_settings_version: The latest map version at which persistence is known to have maintained the
            files that it loaded. None for other files, and once it has rejoined its shard.
        obsolete_version, obsolete_offset: The position at which an earlier incarnation began to serve without
            persistence. 0 if none did, and once it has rejoined its shard.
        evicts_any_key: It is a cache, by `runtime.shard_kind.is_cache`.
        mode: Its durability settings. None stands for those of its host.
        proposal: The proposal that it has accepted at `entry_version`, as a primary.
        is_proposal_confirmed: One of the proposed replicas has every answered write, or none is proposed.
        is_stopping: It is shutting down, and has handed over its primary role if it had one.
        has_damaged_files: It could not load a data file, and no primary has replaced its data yet.
        is_repaired: It has loaded a file that was damaged, and it has not rejoined its shard.
        is_from_shutdown: Its data is the snapshot of a cache's clean stop, and it has not rejoined its shard.
        last_stop: The position that its node saved at the last full stop, until it has rejoined its shard.
        is_live_cache: It has a cache's default persistence, and has been a primary or a synced replica.
        delays: Its disk and CPU delays. Its bus adds those that only the bus can measure.
    """

    upstream_run_id: RunId | None = None
    replication_id: str = ""
    offset: int = attrs.field(default=0, validator=is_counter)
    keys_count: int = attrs.field(default=0, validator=is_counter)
    written_unix_ms: int | None = None
    fence_version: int = attrs.field(default=0, validator=is_counter)
    pause_version: int = attrs.field(default=0, validator=is_counter)
    caught_up_set: tuple[RunId, ...] = ()
    supports_migration: bool = attrs.field(default=False, metadata={LATER: True})
    export: ExportReport | None = attrs.field(default=None, metadata={LATER: True})
    entry_version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    data_version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    up_to_date_replicas: tuple[RunId, ...] | None = attrs.field(default=None, metadata={LATER: True})
    write_error: str = attrs.field(default="", metadata={LATER: True})
    no_failover: bool = attrs.field(default=False, metadata={LATER: True})
    is_syncing: bool = attrs.field(default=False, metadata={LATER: True})
    probe: ProbeReport | None = attrs.field(default=None, metadata={LATER: True})
    backfill: Backfill | None = attrs.field(default=None, metadata={LATER: True})
    save: SaveReport | None = attrs.field(default=None, metadata={LATER: True})
    settings_version: int | None = attrs.field(default=None, metadata={LATER: True})
    is_memory_only: bool = attrs.field(default=False, metadata={LATER: True})
    has_persistence: bool = attrs.field(default=True, metadata={LATER: True})
    has_aof: bool = attrs.field(default=False, metadata={LATER: True})
    is_aof_incomplete: bool = attrs.field(default=False, metadata={LATER: True})
    files_settings_version: int | None = attrs.field(default=None, metadata={LATER: True})
    obsolete_version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    obsolete_offset: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    evicts_any_key: bool = attrs.field(default=False, metadata={LATER: True})
    paused_keys_count: int | None = attrs.field(default=None, metadata={LATER: True})
    needs_full_sync: bool = attrs.field(default=False, metadata={LATER: True})
    has_damaged_files: bool = attrs.field(default=False, metadata={LATER: True})
    is_repaired: bool = attrs.field(default=False, metadata={LATER: True})
    is_from_shutdown: bool = attrs.field(default=False, metadata={LATER: True})
    is_live_cache: bool = attrs.field(default=False, metadata={LATER: True})
    delays: Delays = attrs.field(default=NO_DELAYS, metadata={LATER: True})
    mode: ShardMode | None = attrs.field(default=None, metadata={LATER: True})
    proposal: SetProposal | None = attrs.field(default=None, metadata={LATER: True})
    is_proposal_confirmed: bool = attrs.field(default=False, metadata={LATER: True})
    is_stopping: bool = attrs.field(default=False, metadata={LATER: True})
    last_stop: FinalPosition | None = attrs.field(default=None, metadata={LATER: True})

    @property
    def position(self) -> ReplicationPosition:
        """The replication position of the data."""
        return ReplicationPosition(
            version=self.data_version, replication_id=self.replication_id, offset=self.offset
        )

    @property
    def logs_before_reply(self) -> bool:
        """Whether it belongs to a Redis port whose primary writes to its AOF, if any, before it answers."""
        is_replicated = self.mode is not None and self.mode.consistency is Consistency.REPLICATED
        return is_replicated and self.has_persistence


@wire_names(
    incarnation="run", replication_id="history", up_to_date_offset="counted_offset", is_persisted="is_kept"
)
@attrs.frozen(kw_only=True)
class FinalPosition:
    """The final position of the replication stream of an incarnation that has exited.

    Attributes:
        replication_id: The replication id that the offsets refer to; empty if it was never reported.
        offset: The offset at exit.
        up_to_date_offset: The offset `IN_SYNC_LAG_MAX_MS` earlier, or the end of the answered writes if their
            replies waited for the AOF. A replica below this offset is not up to date.
        is_persisted: It shut down cleanly and saved all its data to a file that the next incarnation loads.
        is_copied: The position is from a copy of the cluster directory, whose original may have continued.
    """

    incarnation: Incarnation
    replication_id: str = ""
    offset: int = attrs.field(validator=is_counter)
    up_to_date_offset: int = attrs.field(validator=is_counter)
    is_persisted: bool = False
    is_copied: bool = attrs.field(default=False, metadata={LATER: True})


@wire_names(incarnation="run", is_unresponsive="is_silent")
@attrs.frozen(kw_only=True)
class IncarnationReport:
    """A bus's report on the current incarnation of a node, including its address for clients.

    Attributes:
        is_unresponsive: The bus has seen no recent heartbeat.
        is_spared: The process is hung, but the bus keeps it alive to preserve its data.
        data: Its replication state; None until it has loaded its files.
        has_damaged_files: It cannot load its files, so `data` is None until it has synced with a primary.
    """

    incarnation: Incarnation
    host: str = attrs.field(default="", validator=is_host)
    port: int = attrs.field(default=0, validator=is_port)
    is_connected: bool
    is_unresponsive: bool = False
    is_spared: bool = attrs.field(default=False, metadata={LATER: True})
    data: ReplicationState | None = None
    has_damaged_files: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class ReplicationStateUpdate:
    """A node's report of its current replication state to its bus."""

    wire_name = "NodeData"

    data: ReplicationState


@message_class
@wire_names(is_persisted="is_kept")
@attrs.frozen(kw_only=True)
class CleanShutdown:
    """A node's last message to its bus: it has stopped accepting writes and is shutting down cleanly.

    `is_persisted` means that all its data is saved in a file, so a failover should wait for its next
    incarnation.
    """

    wire_name = "EndsInOrder"

    offset: int = attrs.field(validator=is_counter)
    is_persisted: bool


@message_class
@wire_names(request_id="number", promote_self="to_me")
@attrs.frozen(kw_only=True)
class SwitchoverRequest:
    """A node's request for a switchover of its shard: to itself, or to any replica if `promote_self` is
    false.

    `is_forced` accepts the loss of acknowledged writes if there is no other way. With `needs_indexes`, the
    switchover fails instead of promoting a replica that lacks a search index or the settings of the primary.
    """

    wire_name = "HandoverRequest"

    request_id: int = attrs.field(validator=is_counter)
    promote_self: bool
    is_forced: bool = False
    needs_indexes: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@wire_names(request_id="number", creates_shard="begins")
@attrs.frozen(kw_only=True)
class MoveRequest:
    """A replica's request to move to another shard or, if `creates_shard` is set, to a new shard without
    slots.
    """

    wire_name = "MoveRequest"

    request_id: int = attrs.field(validator=is_counter)
    shard_id: ShardId = attrs.field(validator=is_hex_id)
    creates_shard: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class SwitchoverReply:
    """The reply to `SwitchoverRequest` and `MoveRequest`. `problem` is empty on success."""

    wire_name = "HandoverEnded"

    request_id: int = attrs.field(validator=is_counter)
    problem: str


@message_class
@wire_names(
    incarnation="run",
    fence_version="seal",
    until_offset="reach",
    pause_version="pause",
    proposed_in_sync_set="copies",
)
@attrs.frozen(kw_only=True)
class NodeDirective:
    """A directive from the coordinator to an incarnation. The node replies every time, even to a duplicate.

    Attributes:
        fence_version: Stop replicating from the primary and report the offset. The value is the shard entry
            version for which the fence holds; 0 for no fence.
        until_offset: Apply the fence once this offset is reached; 0 to apply it when no more data arrives.
        keys_count: The primary's `paused_keys_count` at `until_offset`. A replica with another count reports
            that it needs a full sync.
        pause_version: Pause writes and report the offset. The value is a shard entry version too.
        proposed_in_sync_set: A proposed in-sync set. Require enough acknowledgements from these replicas as
            well, and report when they have every acknowledged write.
        proposal: Also wait for one of these replicas, and report when it has every answered write. A primary
            ignores a second proposal for the same version of the shard's entry.
        probe: Try to connect to the shard's other nodes, and report the result under this round number; 0 for
            no probe. A probe directive has no other field set.
        save: Make the shard's data durable, and report the outcome. No other field is set.
        discards_leftovers: Restart without the files from before persistence was turned off, or without
            the outdated data of a cache.
    """

    wire_name = "Errand"

    incarnation: Incarnation
    fence_version: int = attrs.field(default=0, validator=is_counter)
    until_offset: int = attrs.field(default=0, validator=is_counter)
    pause_version: int = attrs.field(default=0, validator=is_counter)
    proposed_in_sync_set: tuple[RunId, ...] = ()
    probe: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    save: SaveRequest | None = attrs.field(default=None, metadata={LATER: True})
    keys_count: int | None = attrs.field(default=None, metadata={LATER: True})
    discards_leftovers: bool = attrs.field(default=False, metadata={LATER: True})
    proposal: SetProposal | None = attrs.field(default=None, metadata={LATER: True})


@message_class
@wire_names(incarnation="run", import_id="number", pause_version="pause")
@attrs.frozen(kw_only=True)
class ExportDirective:
    """A directive from the coordinator to a primary to send slots to another shard.

    It applies for as long as the import is in the cluster map. A newer directive replaces an older one.

    Attributes:
        import_id: The id of the import.
        slots: The slots to send.
        target: The node that receives them.
        pause_version: Pause writes to these slots. The value is the import's `since` version; 0 for no pause
            yet.
        bytes_max: Fail if the keys are estimated to be larger, or if the target runs out of memory; 0 to
            let the target evict keys.
        ack_replicas: The number of the target's replicas that confirm the keys; None for the configured
            number.
    """

    wire_name = "ExportErrand"

    incarnation: Incarnation
    import_id: int = attrs.field(validator=is_counter)
    slots: tuple[SlotRange, ...]
    target: NodeId = attrs.field(validator=is_hex_id)
    pause_version: int = attrs.field(default=0, validator=is_counter)
    bytes_max: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    ack_replicas: int | None = attrs.field(
        default=None, validator=attrs.validators.optional(is_counter), metadata={LATER: True}
    )
