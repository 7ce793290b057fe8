//! The source side of slot migration: sends all keys of some slots, and every later change to them, to the
//! target node.
//!
//! A [`Walk`] serializes the keys as commands and a [`Tap`](crate::replication::Tap) copies changes from the
//! replication stream. Both write to one ordered queue, which a [`Link`] sends from a background thread. When
//! the target has nearly caught up, writes to the slots are paused. The migration is complete once the target
//! acknowledges the mark that follows the last write.

mod link;
mod sending;
#[cfg(test)]
mod tests;
mod uses;
mod walk;

pub use link::Link;
pub use walk::{Walk, WalkProgress};

use crate::evict::Policy;
use crate::image::Pacer;
use crate::keyspace::Keyspace;
use crate::slot::{SlotIndex, SlotSet};

/// The state of an outgoing slot migration.
#[derive(Debug)]
pub struct Export {
    slots: SlotSet,
    /// `None` once all keys have been sent.
    walk: Option<Walk>,
    /// The connection to the target. If it is `None`, the caller consumes the output.
    link: Option<Link>,
    /// True once sending has stopped. The final state can still be queried.
    is_over: bool,
    pub pacer: Pacer,
    keys_total: u64,
    keys_sent: u64,
    /// The number of marks sent. A mark is a numbered progress probe that the target echoes.
    marks: u64,
    /// The output offset of the last mark, and when it was sent on the monotonic clock.
    marked: u64,
    marked_us: u64,
    /// The number of the last mark that the target acknowledged.
    answered: u64,
    /// The number of marks sent before writes were paused. Their acknowledgements do not cover the replicas
    /// that the target has now.
    marks_before_pause: u64,
    /// The number of bytes that the target has executed.
    executed: u64,
    /// The time since which the send queue has exceeded the soft limit.
    over_soft_limit_since_us: Option<u64>,
    pub was_level: bool,
    problem: Option<String>,
}

/// The progress of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportState {
    pub keys_total: u64,
    pub keys_sent: u64,
    /// Bytes of keys and changes that the target has not executed yet.
    pub bytes_behind: u64,
    /// True if writes are paused and the target has executed all earlier writes.
    pub is_level: bool,
    /// The error that ended the export, if any.
    pub problem: Option<String>,
}

impl Export {
    /// Creates an export of `slots`. Idle times or access frequencies are sent too if the eviction `policy`
    /// uses them.
    pub fn new(slots: SlotSet, keyspace: &Keyspace, policy: Policy) -> Self {
        let database = keyspace.database(0);
        let keys_total = slots.iter().map(|slot| database.slot_len(slot) as u64).sum();
        Self {
            walk: Some(Walk::new(slots.clone(), policy)),
            slots,
            link: None,
            is_over: false,
            pacer: Pacer::default(),
            keys_total,
            keys_sent: 0,
            marks: 0,
            marked: 0,
            marked_us: 0,
            answered: 0,
            marks_before_pause: 0,
            executed: 0,
            over_soft_limit_since_us: None,
            was_level: false,
            problem: None,
        }
    }

    /// Attaches the connection to the target.
    pub fn over(self, link: Link) -> Self {
        Self { link: Some(link), ..self }
    }

    /// Returns true if some keys have not been sent yet.
    pub fn has_keys(&self) -> bool {
        self.walk.is_some()
    }

    /// Returns true once sending has stopped. The final state can still be queried.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns the progress. `taken` is the number of bytes that the tap has collected, or `None` if there is
    /// no tap any more. `is_paused` is true if writes to the slots are paused.
    pub fn state(&self, taken: Option<u64>, is_paused: bool) -> ExportState {
        ExportState {
            keys_total: self.keys_total,
            keys_sent: self.keys_sent,
            bytes_behind: taken.unwrap_or(self.executed) - self.executed,
            is_level: is_paused
                && self.walk.is_none()
                && self.problem.is_none()
                && self.answered > self.marks_before_pause
                && taken.is_none_or(|taken| taken == self.executed),
            problem: self.problem.clone(),
        }
    }

    /// Returns the number of bytes queued for the socket.
    pub fn waiting_bytes(&self) -> u64 {
        self.link.as_ref().map_or(0, Link::waiting_bytes)
    }

    /// Records that writes to the slots are now paused.
    pub fn note_pause(&mut self) {
        self.marks_before_pause = self.marks;
    }

    /// Stops sending. `problem` is the error if the export ends prematurely.
    pub fn close(&mut self, problem: Option<&str>) {
        (self.is_over, self.link, self.walk) = (true, None, None);
        self.problem = problem.map(str::to_owned);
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
