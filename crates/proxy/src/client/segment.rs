//! Sends the writes of a pipeline without waiting for earlier reads of their slots, as a *segment*
//! (`pycluster_protocol::proxy_link`).
//!
//! A segment is the client's only traffic: it begins with nothing in flight, and nothing follows until it has been
//! answered. A node that interrupts it therefore skips all later operations of the client. Those are sent again, and
//! their writes then wait for the reads.

use pycluster_protocol::proxy_link::{SEGMENT_BEGIN, SEGMENT_COMMAND, SEGMENT_END};
use pycluster_resp::slot::SlotSet;

use super::Client;
use super::batch::OPERATIONS_MAX;
use super::operation::{Encoding, Kind, Operation, Scope, State};
use crate::backend::{Backend, Lane};
use crate::table::Key;

/// How long a client sends no segment after a node has interrupted one.
const BACKOFF_US: u64 = 100_000;
/// A write with a larger reply keeps its client from sending segments for [`LARGE_REPLY_BACKOFF_US`]. After a failover,
/// the records of many such writes in flight would exceed the node's limit, and their retries would fail.
pub(super) const WRITE_REPLY_BYTES_MAX: usize = 128;
const LARGE_REPLY_BACKOFF_US: u64 = 10_000_000;
/// Waiting for the reads once is cheaper than recording more than this many replies.
const RECORDS_PER_WAIT_MAX: usize = 16;

/// Whether the operations in flight are a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Segment {
    #[default]
    None,
    Sending,
    Sent,
}

impl Client {
    /// Sends the next operations as a segment if that saves a wait. Nothing may be in flight.
    #[inline(never)]
    pub(super) fn send_segment(&mut self, backend: &mut Backend) {
        let Some(end) = self.plan_segment(backend) else { return };
        self.schedule.segment = Segment::Sending;
        self.send_until(backend, end);
        self.schedule.segment = Segment::Sent;
        let now_us = backend.now_us();
        while let Some(key) = backend.links_in_segment.pop() {
            if let Some(link) = backend.link_for_writing(key) {
                link.write_unanswered(&[SEGMENT_COMMAND, SEGMENT_END], now_us);
            }
        }
    }

    /// Prepares a link and an operation of the segment for writing.
    pub(super) fn add_to_segment(&mut self, backend: &mut Backend, index: usize, node: usize, key: Key) {
        if !backend.links_in_segment.contains(&key) {
            backend.links_in_segment.push(key);
            let now_us = backend.now_us();
            if let Some(link) = backend.link_for_writing(key) {
                link.write_unanswered(&[SEGMENT_COMMAND, SEGMENT_BEGIN], now_us);
            }
        }
        let operation = &mut self.batch.operations[index];
        if operation.needs_record {
            (operation.token, operation.token_shard_id) =
                (Some(backend.issue_token(node)), backend.routes.nodes[node].shard_id);
        }
    }

    /// Records that a node has skipped an operation, whose token is therefore unused.
    #[cold]
    pub(super) fn receive_skip(&mut self, backend: &Backend, index: usize) {
        self.batch.operations[index].token = None;
        self.suspend_segments(backend, BACKOFF_US);
    }

    /// Records that the reply to a write has exceeded [`WRITE_REPLY_BYTES_MAX`].
    pub(super) fn receive_large_write_reply(&mut self, backend: &Backend) {
        self.suspend_segments(backend, LARGE_REPLY_BACKOFF_US);
    }

    fn suspend_segments(&mut self, backend: &Backend, duration_us: u64) {
        let until_us = &mut self.schedule.no_segments_until_us;
        *until_us = (*until_us).max(backend.now_us() + duration_us);
    }

    /// Marks the reads that need a record, and returns the end of the segment, if there is to be one.
    fn plan_segment(&mut self, backend: &Backend) -> Option<usize> {
        let schedule = &self.schedule;
        let resumes_us =
            schedule.no_segments_until_us.max(schedule.isolated_until_us).max(schedule.paused_until_us);
        // A replayed read would not register its keys for invalidation.
        if backend.now_us() < resumes_us || self.tracking().is_some() {
            return None;
        }
        let start = schedule.next;
        let candidates = self.batch.operations[start..].iter().take(OPERATIONS_MAX);
        let (mut count, mut turns_count, mut has_read) = (0, 0, false);
        for operation in candidates.take_while(|operation| fits_segment(operation)) {
            let is_read = operation.kind == Kind::Read;
            turns_count += usize::from(has_read && !is_read);
            (count, has_read) = (count + 1, is_read);
        }
        if turns_count == 0 {
            return None;
        }
        let records_count = mark_reads(&mut self.batch.operations[start..start + count]);
        (1..=turns_count * RECORDS_PER_WAIT_MAX).contains(&records_count).then_some(start + count)
    }
}

/// Returns whether an operation is the first attempt of a single data command that depends on no connection state.
#[inline]
fn fits_segment(operation: &Operation) -> bool {
    matches!(operation.kind, Kind::Read | Kind::Write)
        && operation.state == State::Waiting
        && operation.scope != Scope::None
        && operation.encoding == Encoding::Verbatim
        && matches!(operation.lane, Lane::Shared | Lane::Dedicated)
        && !(operation.is_barrier || operation.needs_round || operation.runs_script)
        && operation.prefix.is_empty()
        && operation.token.is_none()
        && operation.details.is_none()
}

/// Marks each read that overlaps a later write. A read that overlaps a later marked read is marked too, because its retry
/// would otherwise return a newer value than that read's record. Returns the number of marked reads.
fn mark_reads(operations: &mut [Operation]) -> usize {
    let (mut slots, mut has_any, mut has_all, mut count) = (SlotSet::default(), false, false, 0);
    for operation in operations.iter_mut().rev() {
        let overlaps = match operation.scope {
            Scope::Slot(slot) => has_all || slots.contains(slot),
            _ => has_any,
        };
        operation.needs_record = operation.kind == Kind::Read && overlaps;
        count += usize::from(operation.needs_record);
        if operation.needs_record || operation.kind == Kind::Write {
            has_any = true;
            match operation.scope {
                Scope::Slot(slot) => slots.insert(slot),
                _ => has_all = true,
            }
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use pycluster_resp::slot::SlotIndex;

    use super::*;
    use crate::routes::Route;

    /// Returns the indexes of the marked reads. A slot of `None` stands for all slots.
    fn marked(pipeline: &[(Kind, Option<u16>)]) -> Vec<usize> {
        let create = |&(kind, slot): &(Kind, Option<u16>)| Operation {
            scope: slot.and_then(SlotIndex::new).map_or(Scope::All, Scope::Slot),
            ..Operation::new(Route::Home, kind)
        };
        let mut operations: Vec<_> = pipeline.iter().map(create).collect();
        mark_reads(&mut operations);
        (0..operations.len()).filter(|index| operations[*index].needs_record).collect()
    }

    #[test]
    fn only_the_reads_before_a_write_of_their_slot_are_marked() {
        let (read, other, write) = ((Kind::Read, Some(1)), (Kind::Read, Some(2)), (Kind::Write, Some(1)));
        assert_eq!(marked(&[read, other, read, write, read]), [0, 2]);
        assert_eq!(marked(&[read, other, (Kind::Write, None)]), [0, 1]);
    }

    #[test]
    fn read_that_overlaps_a_later_marked_read_is_marked() {
        assert_eq!(marked(&[(Kind::Read, Some(1)), (Kind::Read, None), (Kind::Write, Some(2))]), [0, 1]);
    }
}
