//! The deferred replies of one client.

use std::collections::VecDeque;

use super::{ReachedOffsets, Until};
use crate::resp::memcached_binary::RequestId;

/// The deferred replies of one client.
#[derive(Debug, Default)]
pub struct DeferredReplies {
    pub marks: VecDeque<DeferredReply>,
    /// What has to be added to the places of all marks, wrapping around, since replies before them were exchanged for
    /// longer or shorter ones.
    pub shift: u64,
    /// Whether the client is among those that have any.
    pub listed: bool,
}

/// A reply, or several whose writes become durable together.
#[derive(Clone, Copy, Debug)]
pub struct DeferredReply {
    /// Bytes of output before it, and before what follows it, since the client connected, without
    /// [`DeferredReplies::shift`].
    pub start: u64,
    pub end: u64,
    /// Up to where that has to be reached: an offset of the stream, or the number of a portion of
    /// announcements.
    pub offset: u64,
    pub until: Until,
    /// When it waits no longer, on the monotonic clock in microseconds.
    pub deadline_us: Option<u64>,
    /// The request has changed data itself; otherwise it has only read an unconfirmed change.
    pub is_write: bool,
    /// The range is exactly one complete reply, so an error can replace it without desynchronising the client.
    pub is_one_reply: bool,
    /// The request that such an error answers, in memcached's binary protocol.
    pub request: RequestId,
}

impl DeferredReply {
    /// A mark that delays the output from `start` on until `deadline_us` at the latest, and never replaces it.
    pub fn delay(start: u64, offset: u64, until: Until, deadline_us: u64) -> Self {
        let (deadline_us, request) = (Some(deadline_us), RequestId::default());
        Self { start, end: start, offset, until, deadline_us, is_write: false, is_one_reply: false, request }
    }
}

impl DeferredReplies {
    /// Whether nothing is deferred.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Bytes that may be sent when `sent_bytes` have been and `waiting_bytes` wait.
    #[inline]
    pub fn sendable(&self, sent_bytes: u64, waiting_bytes: usize) -> usize {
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
            // What is written together becomes durable together, nearly always; but each that may fail has its own
            // error.
            Some(last)
                if last.deadline_us.is_none() && last.until == mark.until && last.end == mark.start =>
            {
                (last.end, last.offset) = (mark.end, last.offset.max(mark.offset));
                (last.is_write, last.is_one_reply) = (last.is_write || mark.is_write, false);
            }
            // Other nodes hear of them together.
            Some(last)
                if last.until == Until::Heard && (last.until, last.offset) == (mark.until, mark.offset) => {}
            _ => {
                // The reply to a transaction that writes is deferred from its beginning on, and it may have subscribed in
                // its middle.
                for deferred in self.marks.iter_mut().rev().take_while(|deferred| deferred.start > mark.start)
                {
                    (deferred.start, deferred.end) = (mark.start, mark.start);
                }
                self.marks.push_back(mark);
            }
        }
    }

    /// Let go what is durable; whether that was something.
    pub fn release(&mut self, reached: &ReachedOffsets) -> bool {
        let before = self.marks.len();
        while self.marks.front().is_some_and(|mark| reached.cover(mark.offset, mark.until)) {
            self.marks.pop_front();
        }
        self.marks.len() < before
    }

    /// Take the first reply if its time is over. Those behind it could not be sent before it anyway.
    pub fn take_overdue(&mut self, now_us: u64) -> Option<DeferredReply> {
        self.next_deadline_us().filter(|deadline_us| *deadline_us <= now_us)?;
        self.marks.pop_front()
    }

    pub fn next_deadline_us(&self) -> Option<u64> {
        self.marks.front()?.deadline_us
    }
}
