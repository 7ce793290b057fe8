//! The replication state of a node.

use super::backoff::FullSyncBackoff;
use super::change_offsets::ChangeOffsets;
use super::comparisons::Comparisons;
use super::history::History;
use super::in_sync_replicas::{InSyncReplicas, RemoteReplicas};
use super::primary::ReconnectHold;
use super::progress::ReplicaProgress;
use super::unapplied_command::UnappliedCommand;
use super::upstream::{LinkError, ReplicationEvent, Upstream};
use super::waits::ReplicaWaits;
use crate::clients::ClientKey;

/// A node's replication role, history, replicas and counters.
#[derive(Debug)]
pub struct Replication {
    pub history: History,
    /// The newest version of the shard's cluster map entry in which this data was the primary's. 0 if unknown.
    pub version: u64,
    /// The shard that `version` refers to. Empty if unknown or on a standalone node.
    pub(crate) data_shard: String,
    /// On a primary that keeps no stream: the value of the change counter when the primary stopped keeping
    /// the stream.
    pub(crate) streamless_since_changes: Option<u64>,
    /// The data was loaded from files, and no primary has since accepted the data as a prefix of that
    /// primary's history.
    pub is_from_files: bool,
    /// This replica's data may differ from the primary's at the same offset. Data files record it.
    pub needs_full_sync: bool,
    /// This process has been promoted from replica to primary at least once.
    pub(crate) was_promoted: bool,
    /// This node's primary, or `None` if this node is a primary itself.
    pub upstream: Option<Upstream>,
    /// The old data has been dropped, and the snapshot of a full sync is being loaded from its file.
    pub is_loading_snapshot: bool,
    /// The reason why replication from the primary keeps failing.
    pub(crate) link_error: Option<LinkError>,
    /// The replicated command that has just failed. The code that reads the primary's stream picks it up.
    pub unapplied_command: Option<UnappliedCommand>,
    /// The database selected in the primary's stream.
    pub upstream_db: usize,
    /// This node's replicas.
    pub replicas: Vec<ClientKey>,
    pub(super) reconnect_hold: Option<ReconnectHold>,
    /// Backoff for replicas whose full syncs have failed.
    pub full_sync_backoff: FullSyncBackoff,
    /// The stream offset of each slot's latest change. Maintained by a primary in acknowledged mode.
    pub(crate) change_offsets: ChangeOffsets,
    /// Whether a replica may be waiting for a snapshot to start.
    pub(crate) has_waiting_replicas: bool,
    /// Whether a backlog is kept for partial resyncs.
    pub has_backlog: bool,
    /// Whether the stream is kept even without replicas, because writes need acknowledgements.
    pub keeps_stream: bool,
    /// The final save has started. Nothing may be appended to the stream, because no file would contain it.
    pub is_stream_ended: bool,
    /// The state of a FAILOVER, as reported by INFO.
    pub failover_state: String,
    /// The stream offset up to which replicas have been scheduled for sending.
    pub(crate) notified_offset: u64,
    /// Whether replicas must be asked to acknowledge the current offset.
    pub acknowledgement_wanted: bool,
    /// Whether a replica has acknowledged more data or disconnected since the last check.
    pub acks_changed: bool,
    /// Tracks which replicas are up to date.
    pub progress: ReplicaProgress,
    /// The replicas whose acknowledgements confirm writes.
    pub in_sync: InSyncReplicas,
    pub remote: RemoteReplicas,
    /// The stream offset since which replies wait for `remote.next`.
    pub next_remote_since_offset: u64,
    /// When the shard may last have lost confirmed writes, according to the cluster map; 0 for never.
    pub loss_unix_ms: i64,
    /// When the shard may last have lost writes that a checkpoint had covered; 0 for never.
    pub rollback_unix_ms: i64,
    /// The stream offset at which `copies` was set. Earlier primaries may have confirmed everything up to it.
    pub in_sync_since_offset: u64,
    /// Clients blocked in WAIT or WAITAOF.
    pub waits: ReplicaWaits,
    /// When a replica last disconnected, in microseconds on the monotonic clock.
    pub(crate) no_replicas_since_us: u64,
    /// When replicas were last sent a PING, in microseconds on the monotonic clock.
    pub(crate) last_ping_us: u64,
    /// When [`crate::server::Core::replication_tick`] last ran its once-per-second tasks.
    pub(crate) last_second_tick_us: u64,
    /// Whether those tasks found a condition that [`ReplicationEvent::Degraded`] reports.
    pub(crate) was_degraded: bool,
    /// The numbers of full syncs served, and of partial resyncs accepted and refused.
    pub full_syncs: u64,
    pub partial_syncs: u64,
    pub partial_syncs_refused: u64,
    pub(super) comparisons: Comparisons,
    events: Vec<ReplicationEvent>,
}

impl Replication {
    /// Creates the state of a primary without replicas.
    pub fn new(history: History) -> Self {
        Self {
            history,
            version: 0,
            data_shard: String::new(),
            streamless_since_changes: Some(0),
            is_from_files: false,
            needs_full_sync: false,
            was_promoted: false,
            upstream: None,
            is_loading_snapshot: false,
            link_error: None,
            unapplied_command: None,
            upstream_db: 0,
            replicas: Vec::new(),
            reconnect_hold: None,
            full_sync_backoff: FullSyncBackoff::default(),
            change_offsets: ChangeOffsets::default(),
            has_waiting_replicas: false,
            has_backlog: false,
            keeps_stream: false,
            is_stream_ended: false,
            failover_state: "no-failover".to_owned(),
            notified_offset: 0,
            acknowledgement_wanted: false,
            acks_changed: false,
            progress: ReplicaProgress::default(),
            in_sync: InSyncReplicas::default(),
            remote: RemoteReplicas::default(),
            next_remote_since_offset: 0,
            loss_unix_ms: 0,
            rollback_unix_ms: 0,
            in_sync_since_offset: 0,
            waits: ReplicaWaits::default(),
            no_replicas_since_us: 0,
            last_ping_us: 0,
            last_second_tick_us: 0,
            was_degraded: false,
            full_syncs: 0,
            partial_syncs: 0,
            partial_syncs_refused: 0,
            comparisons: Comparisons::default(),
            events: Vec::new(),
        }
    }

    /// Returns whether this node is a replica.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Queues an event for Python.
    pub fn queue_event(&mut self, event: ReplicationEvent) {
        self.events.push(event);
    }

    /// Returns whether events are pending for Python.
    #[inline]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Takes the pending events.
    pub fn take_events(&mut self) -> Vec<ReplicationEvent> {
        std::mem::take(&mut self.events)
    }
}
