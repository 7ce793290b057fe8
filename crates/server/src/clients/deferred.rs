//! Holds back a client's replies until a condition, such as durability, is met.

use std::collections::VecDeque;

use pycluster_resp::memcached_binary::RequestId;

use super::{ReachedOffsets, ReleaseCondition};

/// The deferred replies of one client, in output order.
#[derive(Debug, Default)]
pub struct DeferredReplies {
    pub marks: VecDeque<DeferredReply>,
    /// A wrapping offset to add to the positions of all marks. It accounts for earlier replies that were
    /// replaced by longer or shorter replies.
    pub shift: u64,
    /// Whether the client is in the server's list of clients with deferred replies.
    pub listed: bool,
}

/// A deferred range of output: one reply, or several replies whose writes become durable together.
#[derive(Clone, Copy, Debug)]
pub struct DeferredReply {
    /// The range's position in the client's output since it connected, excluding [`DeferredReplies::shift`].
    pub start: u64,
    pub end: u64,
    /// The value that `condition` must reach: a replication offset, or the sequence number of an announcement
    /// batch or a save.
    pub offset: u64,
    pub condition: ReleaseCondition,
    /// When the wait times out, on the monotonic clock in microseconds.
    pub deadline_us: Option<u64>,
    /// True if the request changed data, false if it only read an unconfirmed change.
    pub(crate) is_write: bool,
    /// The range is exactly one complete reply, so an error can replace it without desynchronising the
    /// client.
    pub(crate) is_one_reply: bool,
    /// In memcached's binary protocol, the request that the error answers if the reply is replaced by an
    /// error.
    pub request: RequestId,
}

impl DeferredReply {
    /// Creates a mark that holds back the output from `start` until `deadline_us` at the latest, and never
    /// replaces that output.
    pub(crate) fn with_deadline(
        start: u64,
        offset: u64,
        condition: ReleaseCondition,
        deadline_us: u64,
    ) -> Self {
        let (deadline_us, request) = (Some(deadline_us), RequestId::default());
        Self {
            start,
            end: start,
            offset,
            condition,
            deadline_us,
            is_write: false,
            is_one_reply: false,
            request,
        }
    }
}

impl DeferredReplies {
    /// Returns whether no reply is deferred.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Returns how many of the `waiting_bytes` may be sent, given that `sent_bytes` have been sent so far.
    #[inline]
    pub fn sendable_bytes(&self, sent_bytes: u64, waiting_bytes: usize) -> usize {
        match self.marks.front() {
            None => waiting_bytes,
            Some(first) => {
                waiting_bytes.min(first.start.wrapping_add(self.shift).saturating_sub(sent_bytes) as usize)
            }
        }
    }

    pub fn push(&mut self, mut mark: DeferredReply) {
        (mark.start, mark.end) = (mark.start.wrapping_sub(self.shift), mark.end.wrapping_sub(self.shift));
        match self.marks.back_mut() {
            // Merge adjacent replies, as their writes nearly always become durable together. Replies with a
            // deadline stay separate because each needs its own error.
            Some(last)
                if last.deadline_us.is_none()
                    && last.condition == mark.condition
                    && last.end == mark.start =>
            {
                (last.end, last.offset) = (mark.end, last.offset.max(mark.offset));
                (last.is_write, last.is_one_reply) = (last.is_write || mark.is_write, false);
            }
            // The previous mark already waits for the same announcement batch.
            Some(last)
                if last.condition == ReleaseCondition::Announced
                    && (last.condition, last.offset) == (mark.condition, mark.offset) => {}
            _ => {
                // Keep the marks ordered: a writing transaction is deferred from the start of its reply, but
                // a subscription inside it may already have added a later mark.
                for deferred in self.marks.iter_mut().rev().take_while(|deferred| deferred.start > mark.start)
                {
                    (deferred.start, deferred.end) = (mark.start, mark.start);
                }
                self.marks.push_back(mark);
            }
        }
    }

    /// Releases the leading replies whose condition is met, and returns whether there were any.
    pub fn release(&mut self, reached: &ReachedOffsets) -> bool {
        let before = self.marks.len();
        while self.marks.front().is_some_and(|mark| reached.satisfies(mark.offset, mark.condition)) {
            self.marks.pop_front();
        }
        self.marks.len() < before
    }

    /// Removes and returns the first mark if its deadline has passed. Later marks need no check, as they
    /// cannot be sent before the first mark.
    pub(crate) fn pop_expired(&mut self, now_us: u64) -> Option<DeferredReply> {
        self.next_deadline_us().filter(|deadline_us| *deadline_us <= now_us)?;
        self.marks.pop_front()
    }

    pub fn next_deadline_us(&self) -> Option<u64> {
        self.marks.front()?.deadline_us
    }
}
