//! Passes the replies of a batch on to the client, in the order of its requests.

use std::ops::Range;

use pycluster_resp::frames::{error_text, string};
use pycluster_resp::{Reply, SHARED_BYTES_MIN};

use super::Client;
use super::fan_out::FanOut;
use super::operation::{Encoding, StoredReply};
use super::streaming::StreamedArray;
use crate::backend::Backend;
use crate::{memcached, redis};

/// The handler for the replies of a group of operations.
pub(crate) enum Completion {
    /// The reply shows whether the client must log in.
    AccessProbe,
    FanOut(Box<FanOut>),
    Streamed(Box<StreamedArray>),
    Redis(redis::Completion),
    Memcached(memcached::Completion),
}

impl Client {
    /// Writes the responses that are complete, and resets the batch after the last one.
    #[inline]
    pub(super) fn write_responses(&mut self, backend: &mut Backend) {
        loop {
            let head = self.batch.head;
            let group_end = self
                .batch
                .groups
                .front()
                .filter(|group| group.operations.start == head)
                .map(|group| group.operations.end);
            if let Some(end) = group_end {
                if !self.batch.is_done_until(end) {
                    return self.stream_group();
                }
                self.complete_group(backend);
                self.batch.head = end;
            } else if head == self.batch.operations.len() {
                let read_window = self.next_read_window();
                self.batch.reset();
                self.batch.read_window = read_window;
                self.schedule.reset();
                return;
            } else if self.batch.is_done_until(head + 1) {
                self.write_response(backend, head);
                self.batch.head += 1;
            } else {
                return;
            }
        }
    }

    #[inline]
    fn write_response(&mut self, backend: &mut Backend, index: usize) {
        let mut encoding = self.batch.operations[index].encoding;
        if let Encoding::Observed(role) = encoding
            && self.observe(backend, index, role)
        {
            encoding = Encoding::Verbatim;
        }
        let (operation, reply) = (&self.batch.operations[index], self.batch.reply(index));
        match (encoding, &operation.reply) {
            (Encoding::Verbatim, StoredReply::Large(large)) if large.len() >= SHARED_BYTES_MIN => {
                self.output.raw_shared(large)
            }
            (Encoding::Verbatim, _) => self.output.raw(reply),
            (Encoding::Memcached(request), _) => {
                self.output.request = request;
                write_memcached(&mut self.output, reply);
            }
            (Encoding::Discarded | Encoding::Observed(_), _) => {}
        }
        self.batch.release_replies(index..index + 1);
    }

    #[inline(never)]
    fn complete_group(&mut self, backend: &mut Backend) {
        let Some(group) = self.batch.groups.pop_front() else { return };
        self.complete(backend, group.operations, group.completion);
    }

    /// Handles the replies of a group's operations, and frees them.
    pub(super) fn complete(
        &mut self,
        backend: &mut Backend,
        operations: Range<usize>,
        completion: Completion,
    ) {
        match completion {
            Completion::FanOut(fan_out) => return self.continue_fan_out(backend, operations.end, fan_out),
            Completion::Streamed(mut array) => self.stream_array(operations.start, &mut array),
            Completion::AccessProbe => {
                let reply = &self.batch.reply(operations.start).to_vec();
                let output_bytes = self.output.queue.len();
                // Once protected mode is off, a refused client is disconnected, so that it reconnects.
                let is_protected = reply.starts_with(b"-DENIED") && backend.settings.config.protected_mode;
                self.pool.is_protected.set(is_protected);
                match error_text(reply).filter(|error| !error.starts_with(b"NOAUTH") && !is_protected) {
                    Some(error) => self.reject(error),
                    None => {
                        let is_allowed = error_text(reply).is_none();
                        // After RESET, a dedicated link has another user than its handshake reported.
                        if let Some(user) = string(reply) {
                            self.pool.user.borrow_mut().get_or_insert_with(|| user.to_vec());
                        }
                        self.pool.access.set(Some((is_allowed, backend.now_us())));
                        self.set_access(is_allowed);
                    }
                }
                // A rejection replaces the reply to a login that accompanied the probe.
                if self.output.queue.len() > output_bytes
                    && let Some(login) = self.batch.operations.get_mut(operations.end)
                {
                    (login.encoding, login.is_expired) = (Encoding::Discarded, true);
                }
            }
            Completion::Redis(completion) => redis::complete(self, backend, operations.clone(), completion),
            Completion::Memcached(completion) => {
                memcached::complete(self, backend, operations.clone(), completion)
            }
        }
        self.batch.release_replies(operations);
    }

    /// Records whether the client may send commands without logging in.
    pub(super) fn set_access(&mut self, is_allowed: bool) {
        self.access = if is_allowed { super::Access::Granted } else { super::Access::Denied };
    }
}

/// Writes the memcached response that `reply` wraps, or translates its RESP error.
#[inline]
pub(crate) fn write_memcached(output: &mut Reply, reply: &[u8]) {
    match error_text(reply) {
        Some(error) => output.error_bytes(error),
        None => output.raw(string(reply).unwrap_or_default()),
    }
}
