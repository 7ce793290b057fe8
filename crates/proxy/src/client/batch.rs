//! The operations of one client that have not been answered yet, in the order of their requests.
//!
//! A batch grows until it is full or closed, and is reset when all its replies have been passed on. That bounds
//! the memory of a pipeline, and lets all requests and replies share two buffers.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use pycluster_protocol::proxy_link::SHARED_BYTES_MAX;
use pycluster_resp::{Args, Reply, push_i64};

use super::buffers::BufferUsage;
use super::completion::Completion;
use super::operation::{Kind, Operation, State, StoredReply};
use crate::backend::Lane;

/// No further request is parsed once a batch has this many operations, except in a long pipeline of reads.
pub(super) const OPERATIONS_MAX: usize = 256;
/// A buffer that has grown beyond this size is freed when the batch is reset.
const RETAINED_BYTES_MAX: usize = 64 << 10;

/// A larger reply is not copied into the batch's reply buffer, which is reused only after the whole batch.
const BUFFERED_REPLY_BYTES_MAX: usize = 2 << 10;

/// Consecutive operations that answer one request.
pub(crate) struct Group {
    pub operations: Range<usize>,
    pub(crate) completion: Completion,
}

/// A client's unanswered operations.
#[derive(Default)]
pub(crate) struct Batch {
    pub operations: Vec<Operation>,
    pub groups: VecDeque<Group>,
    /// The index of the first operation whose reply has not been passed on.
    pub head: usize,
    /// The operations before this index have their replies.
    done_until: usize,
    /// No further request is parsed until the batch has been answered.
    pub is_closed: bool,
    /// Consecutive reads may extend the batch to this many operations (`flow.rs`).
    pub(super) read_window: usize,
    requests: Vec<u8>,
    /// The large arguments, which are not copied, each with its offset in `requests`.
    large_args: Vec<(usize, Arc<Vec<u8>>)>,
    replies: Vec<u8>,
    /// The size of the replies that have not been copied into `replies`.
    pub(crate) large_reply_bytes: usize,
}

impl Batch {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.operations.is_empty() && self.groups.is_empty()
    }

    #[inline]
    pub(crate) fn accepts_requests(&self) -> bool {
        let count = self.operations.len();
        let has_capacity = count < OPERATIONS_MAX
            || (count < self.read_window && self.operations[count - 1].kind == Kind::Read);
        !self.is_closed && has_capacity && self.requests.len() < SHARED_BYTES_MAX
    }

    /// Returns the memory of the operations, their requests and their replies.
    #[inline]
    pub(super) fn buffer_usage(&self) -> BufferUsage {
        let mut usage = BufferUsage::default();
        usage.input_bytes = usage.measure(self.requests.len(), self.requests.capacity())
            + self.large_args.iter().map(|(_, large)| large.capacity()).sum::<usize>();
        usage.output_bytes =
            usage.measure(self.replies.len(), self.replies.capacity()) + self.large_reply_bytes;
        usage.measure(0, self.operations.capacity() * size_of::<Operation>());
        usage
    }

    /// Returns the size of the stored replies.
    #[inline]
    pub(crate) fn reply_bytes(&self) -> usize {
        self.replies.len() + self.large_reply_bytes
    }

    /// Returns the offset at which the next argument is written.
    #[inline]
    pub(crate) fn position(&self) -> usize {
        self.requests.len()
    }

    /// Writes the array header of a command in a prefix.
    pub(crate) fn write_array(&mut self, count: usize) {
        self.write_header(b'*', count);
    }

    #[inline]
    pub(crate) fn write_arg(&mut self, arg: &[u8]) {
        self.write_header(b'$', arg.len());
        self.requests.extend_from_slice(arg);
        self.requests.extend_from_slice(b"\r\n");
    }

    /// Writes bytes that [`Self::copy_request`] has returned, and returns their range.
    pub(crate) fn write_encoded(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.position();
        self.requests.extend_from_slice(bytes);
        start..self.position()
    }

    /// Writes argument `index` of a client's request.
    #[inline]
    pub(crate) fn copy_arg(&mut self, args: Args<'_>, index: usize) {
        match args.large_arg(index).filter(|large| large.len() > SHARED_BYTES_MAX) {
            None => self.write_arg(args.get(index)),
            Some(large) => {
                self.write_header(b'$', large.len());
                self.large_args.push((self.requests.len(), Arc::clone(large)));
                self.requests.extend_from_slice(b"\r\n");
            }
        }
    }

    /// Writes all arguments of a client's request.
    #[inline]
    pub(crate) fn copy_args(&mut self, args: Args<'_>) {
        (0..args.len()).for_each(|index| self.copy_arg(args, index));
    }

    /// Adds an operation whose main command is a client's request.
    #[inline]
    pub(crate) fn push_request(&mut self, operation: Operation, args: Args<'_>) {
        let start = self.position();
        self.copy_args(args);
        self.push(operation, start, args.len());
    }

    /// Adds an operation whose main command is `args`.
    pub(crate) fn push_command(&mut self, operation: Operation, args: &[&[u8]]) {
        let start = self.position();
        args.iter().for_each(|arg| self.write_arg(arg));
        self.push(operation, start, args.len());
    }

    /// Adds an operation whose main command is the `arg_count` arguments that were written since `start`.
    #[inline]
    pub(crate) fn push(&mut self, mut operation: Operation, start: usize, arg_count: usize) {
        (operation.body, operation.arg_count) = (start..self.position(), arg_count);
        let first = if operation.prefix.is_empty() { start } else { operation.prefix.start };
        // Only a large request that has been split can take the buffer beyond twice the limit.
        let is_large = self.position() - first > SHARED_BYTES_MAX
            || self.position() > 2 * SHARED_BYTES_MAX
            || self.large_args.last().is_some_and(|(at, _)| *at > first);
        if is_large && operation.lane == Lane::Shared {
            (operation.lane, self.is_closed) = (Lane::Private, true);
        }
        self.operations.push(operation);
    }

    /// Makes the operations from index `first` a group.
    pub(crate) fn group_from(&mut self, first: usize, completion: Completion) {
        self.groups.push_back(Group { operations: first..self.operations.len(), completion });
    }

    /// Like [`Self::group_from`], for a request that runs after all earlier requests and before all later ones.
    pub(crate) fn barrier_from(&mut self, first: usize, completion: Completion) {
        if let Some(operation) = self.operations.get_mut(first) {
            operation.is_barrier = true;
        }
        self.is_closed = true;
        self.group_from(first, completion);
    }

    /// Makes the last `count` operations a group of checks, for which the group that precedes them so far waits.
    pub(crate) fn move_before_last_group(&mut self, count: usize, completion: Completion) {
        let mut request =
            self.groups.pop_back().expect("the checks should follow the group of their request");
        let checks = request.operations.start..request.operations.start + count;
        self.operations[checks.start..].rotate_right(count);
        self.operations[checks.end].awaits_checks = true;
        request.operations = checks.end..self.operations.len();
        self.groups.extend([Group { operations: checks, completion }, request]);
    }

    /// Copies a range of the request buffer to a link's output.
    #[inline]
    pub(crate) fn copy_request(&self, range: Range<usize>, out: &mut Reply) {
        let mut from = range.start;
        for (at, large) in self.large_args.iter().filter(|(at, _)| range.contains(at)) {
            out.raw(&self.requests[from..*at]);
            out.raw_shared(large);
            from = *at;
        }
        out.raw(&self.requests[from..range.end]);
    }

    /// Completes an operation with a copy of `reply`.
    #[inline]
    pub(crate) fn complete(&mut self, index: usize, reply: &[u8]) {
        if reply.len() > BUFFERED_REPLY_BYTES_MAX {
            return self.store(index, StoredReply::Large(Arc::new(reply.to_vec())));
        }
        let start = self.replies.len();
        self.replies.extend_from_slice(reply);
        self.store(index, StoredReply::Buffered(start..self.replies.len()));
    }

    #[inline]
    pub(crate) fn store(&mut self, index: usize, reply: StoredReply) {
        self.release_replies(index..index + 1);
        if let StoredReply::Large(large) = &reply {
            self.large_reply_bytes += large.len();
        }
        let operation = &mut self.operations[index];
        (operation.reply, operation.state, operation.token) = (reply, State::Done, None);
    }

    /// Frees the large replies of operations that no longer need them.
    #[inline]
    pub(crate) fn release_replies(&mut self, operations: Range<usize>) {
        for operation in &mut self.operations[operations] {
            if let StoredReply::Large(large) = &operation.reply {
                self.large_reply_bytes -= large.len();
                operation.reply = StoredReply::Buffered(0..0);
            }
        }
    }

    #[inline]
    pub(crate) fn reply(&self, index: usize) -> &[u8] {
        match &self.operations[index].reply {
            StoredReply::Buffered(range) => &self.replies[range.clone()],
            StoredReply::Large(bytes) => bytes,
        }
    }

    /// Returns whether all operations before index `end` have their replies.
    #[inline]
    pub(crate) fn is_done_until(&mut self, end: usize) -> bool {
        while self.done_until < end && self.operations[self.done_until].state == State::Done {
            self.done_until += 1;
        }
        self.done_until >= end
    }

    /// Drops the operations from index `end`, none of which may be in flight.
    pub(crate) fn truncate(&mut self, end: usize) {
        self.release_replies(end..self.operations.len());
        self.operations.truncate(end);
        self.groups.retain(|group| group.operations.end <= end);
    }

    /// Drops all operations, none of which may be in flight.
    #[inline]
    pub(crate) fn reset(&mut self) {
        self.operations.clear();
        self.groups.clear();
        self.requests.clear();
        self.large_args.clear();
        self.replies.clear();
        (self.head, self.done_until, self.is_closed, self.large_reply_bytes) = (0, 0, false, 0);
        if self.requests.capacity().max(self.replies.capacity()) > RETAINED_BYTES_MAX
            || self.operations.capacity() > 2 * OPERATIONS_MAX
        {
            *self = Self::default();
        }
    }

    #[inline]
    fn write_header(&mut self, kind: u8, length: usize) {
        if length < 10 {
            self.requests.extend_from_slice(&[kind, b'0' + length as u8, b'\r', b'\n']);
        } else {
            self.requests.push(kind);
            push_i64(&mut self.requests, length as i64);
            self.requests.extend_from_slice(b"\r\n");
        }
    }
}
