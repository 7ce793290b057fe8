//! The source side of slot migration: sends all keys of some slots, and every later change to them, to the
//! target node.
//!
//! A [`ExportWalk`] serializes the keys as commands and a [`Tap`](crate::replication::Tap) copies changes
//! from the replication stream. Both write to one ordered queue, which a [`Link`] sends from a background
//! thread. When the target has nearly caught up, writes to the slots are paused. The migration is complete
//! once the target acknowledges the mark that follows the last write.
//!
//! An export can run during a save or a full sync. Effects are sent without MULTI and EXEC, because the keys
//! are not yet visible on the target. A flush of either node aborts the export, and the target deletes its
//! keys in the slots before a restarted export. Unlike in Valkey, streams keep their consumers' times and
//! their deleted pending entries.

mod access_stats;
mod link;
mod queued_chunk;
mod sending;
mod walk;

pub use link::Link;
pub(crate) use queued_chunk::queued_memory_bytes;
pub(crate) use walk::{ExportWalk, WalkProgress};

use pycluster_resp::slot::{SlotIndex, SlotSet};
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::Keyspace;

use crate::persistence::snapshot::{OverrunLimit, Pacer};

/// The state of an outgoing slot migration.
#[derive(Debug)]
pub struct Export {
    slots: SlotSet,
    /// `None` once all keys have been sent.
    walk: Option<ExportWalk>,
    /// The connection to the target. If it is `None`, the caller consumes the output.
    link: Option<Link>,
    /// True once sending has stopped. The final state can still be queried.
    is_closed: bool,
    pub(crate) pacer: Pacer,
    overrun_limit: OverrunLimit,
    /// The part of the send queue that holds large values which writes have waited for.
    overrun_bytes: u64,
    keys_total: u64,
    keys_sent: u64,
    /// The number of marks sent. A mark is a numbered progress probe that the target echoes.
    marks_sent: u64,
    /// The output offset of the last mark, and when it was sent on the monotonic clock.
    mark_offset: u64,
    mark_sent_us: u64,
    /// The number of the last mark that the target acknowledged.
    acked_mark: u64,
    /// The number of marks sent before writes were paused. The acknowledgements of those marks do not cover
    /// the replicas that the target has now.
    marks_before_pause: u64,
    /// The number of bytes that the target has executed.
    executed_bytes: u64,
    /// The time since which the send queue has exceeded the soft limit.
    over_soft_limit_since_us: Option<u64>,
    pub(crate) was_caught_up: bool,
    /// The digest of the search catalog that was last sent. An unused catalog has the digest 0.
    pub(crate) sent_catalog_digest: u64,
    error: Option<String>,
}

/// The progress of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportState {
    pub keys_total: u64,
    pub keys_sent: u64,
    /// Bytes of keys and changes that the target has not executed yet.
    pub bytes_behind: u64,
    /// True if writes are paused and the target has executed all earlier writes.
    pub is_caught_up: bool,
    /// The error that ended the export, if any.
    pub error: Option<String>,
}

impl Export {
    /// Creates an export of `slots`. Idle times or access frequencies are sent too if the eviction `policy`
    /// uses them.
    pub fn new(slots: SlotSet, keyspace: &Keyspace, policy: Policy) -> Self {
        let keys_total = slots.iter().map(|slot| keyspace.slot_len(slot) as u64).sum();
        Self {
            walk: Some(ExportWalk::new(slots.clone(), policy)),
            slots,
            link: None,
            is_closed: false,
            pacer: Pacer::default(),
            overrun_limit: OverrunLimit::default(),
            overrun_bytes: 0,
            keys_total,
            keys_sent: 0,
            marks_sent: 0,
            mark_offset: 0,
            mark_sent_us: 0,
            acked_mark: 0,
            marks_before_pause: 0,
            executed_bytes: 0,
            over_soft_limit_since_us: None,
            was_caught_up: false,
            sent_catalog_digest: 0,
            error: None,
        }
    }

    /// Attaches the connection to the target.
    pub fn with_link(self, link: Link) -> Self {
        Self { link: Some(link), ..self }
    }

    /// Returns true if some keys have not been sent yet.
    pub(crate) fn has_unsent_keys(&self) -> bool {
        self.walk.is_some()
    }

    /// Returns true once sending has stopped. The final state can still be queried.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns the progress. `tapped_bytes` is the number of bytes that the tap has collected, or `None` if
    /// there is no tap any more. `is_paused` is true if writes to the slots are paused.
    pub fn state(&self, tapped_bytes: Option<u64>, is_paused: bool) -> ExportState {
        ExportState {
            keys_total: self.keys_total,
            keys_sent: self.keys_sent,
            bytes_behind: tapped_bytes.unwrap_or(self.executed_bytes) - self.executed_bytes,
            is_caught_up: is_paused
                && self.walk.is_none()
                && self.error.is_none()
                && self.acked_mark > self.marks_before_pause
                && tapped_bytes.is_none_or(|tapped_bytes| tapped_bytes == self.executed_bytes),
            error: self.error.clone(),
        }
    }

    /// Records that writes to the slots are now paused.
    pub(crate) fn record_pause(&mut self) {
        self.marks_before_pause = self.marks_sent;
    }

    /// Stops sending. `error` is the error if the export ends prematurely.
    pub fn close(&mut self, error: Option<&str>) {
        (self.is_closed, self.link, self.walk) = (true, None, None);
        self.error = error.map(str::to_owned);
    }

    pub fn slots(&self) -> &SlotSet {
        &self.slots
    }

    /// Returns true if `slot` is being exported.
    #[inline]
    pub fn includes(&self, slot: SlotIndex) -> bool {
        self.slots.contains(slot)
    }
}
