//! Flow control: bounds the memory of the replies that a client has not read.
//!
//! A shared link cannot pause for one client, so the proxy limits what it requests instead. It estimates the size
//! of the next replies from the previous ones. If reads return far more than estimated, their replies are dropped,
//! and the reads are repeated once the client has caught up.

use super::Client;
use super::batch::OPERATIONS_MAX;
use super::operation::Kind;
use crate::backend::Lane;

/// Backpressure: no request is parsed or sent while this much output is unsent. The replies in flight are
/// estimated to fit into the same size.
pub(super) const OUTPUT_PAUSE_BYTES: usize = 256 << 10;
/// The size of a client's unsent replies above which the replies to its reads are dropped.
pub(super) const REPLIES_BYTES_MAX: usize = 3 * OUTPUT_PAUSE_BYTES;
/// The estimate for a write until the client's first reply. The reply to a write cannot be dropped, and neither can
/// those to the reads between the writes of a segment.
const FIRST_WRITE_REPLY_BYTES: usize = 32 << 10;
/// The most operations in a batch that reads have extended.
const READ_WINDOW_MAX: usize = 2_048;

impl Client {
    #[inline]
    pub(crate) fn is_output_blocked(&self) -> bool {
        self.output.queue.len() > OUTPUT_PAUSE_BYTES
    }

    /// Updates the estimate, which rises at once and falls gradually.
    #[inline]
    pub(super) fn record_reply_size(&mut self, bytes: usize) {
        let previous = self.schedule.reply_bytes.unwrap_or(0);
        self.schedule.reply_bytes = Some(bytes.max(previous - previous / 8));
    }

    /// Returns the read window for the batch after the current, answered one. Each batch costs a round trip, so the
    /// window opens once a full batch has shown that the replies are small.
    #[inline]
    pub(super) fn next_read_window(&self) -> usize {
        match self.schedule.reply_bytes {
            Some(bytes @ 1..) if self.batch.operations.len() >= OPERATIONS_MAX => {
                (OUTPUT_PAUSE_BYTES / bytes).min(READ_WINDOW_MAX)
            }
            _ => 0,
        }
    }

    /// Returns whether the client's buffers have the capacity for the reply to an operation.
    #[inline]
    pub(super) fn has_capacity_for(&self, index: usize) -> bool {
        let (schedule, operation) = (&self.schedule, &self.batch.operations[index]);
        if self.is_output_blocked() {
            // Messages have their own limit.
            return operation.lane == Lane::Subscription;
        }
        let unknown_bytes = if operation.kind == Kind::Write { FIRST_WRITE_REPLY_BYTES } else { 0 };
        schedule.in_flight == 0
            || (schedule.in_flight * schedule.reply_bytes.unwrap_or(unknown_bytes) < OUTPUT_PAUSE_BYTES
                && self.bytes_waiting_before(index) <= OUTPUT_PAUSE_BYTES)
    }

    /// Returns whether the reply to an operation must be dropped and requested again.
    #[inline]
    pub(super) fn must_drop_reply(&mut self, index: usize, bytes: usize) -> bool {
        let (output_bytes, stored_bytes) = (self.output.queue.len(), self.batch.large_reply_bytes);
        if output_bytes + stored_bytes <= REPLIES_BYTES_MAX {
            return false;
        }
        // One shard's parts of the first response must not pile up while another shard's part is missing.
        let is_early_in_burst =
            self.schedule.in_flight * bytes > REPLIES_BYTES_MAX && !self.batch.is_done_until(index);
        let operation = &self.batch.operations[index];
        (is_early_in_burst || output_bytes + self.bytes_waiting_before(index) > REPLIES_BYTES_MAX)
            && operation.kind == Kind::Read
            && operation.lane == Lane::Shared
            // The later writes may have run.
            && operation.token.is_none()
    }

    /// Returns the size of the stored replies, or 0 if passing them on requires the reply to this operation.
    #[inline]
    fn bytes_waiting_before(&self, index: usize) -> usize {
        let batch = &self.batch;
        let is_needed = || {
            let first_group = batch.groups.front().filter(|group| group.operations.start == batch.head);
            index < first_group.map_or(batch.head + 1, |group| group.operations.end)
        };
        if batch.large_reply_bytes == 0 || is_needed() { 0 } else { batch.large_reply_bytes }
    }
}
