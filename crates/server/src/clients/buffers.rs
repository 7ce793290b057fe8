//! Accounts for memory in client buffers, which does not count towards `maxmemory`.
//!
//! Evicting keys does not shrink a buffer, and a buffer is freed as soon as its client has read it. Only
//! input that is about to be stored counts towards `maxmemory`: writes that are being received, and queued
//! transactions that write.
//!
//! A client's usage is updated when the client is returned to the table or modified, and that of the running
//! client just before an eviction.

use std::collections::HashMap;
use std::sync::Arc;

use pycluster_protocol::Flags;
use pycluster_resp::Reply;

use super::{Client, Session};

/// One client's contribution to [`BufferTotal`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientBufferUsage {
    /// Replies and the queued transaction, which grow while a command runs.
    request_bytes: u64,
    /// The connection itself and its input.
    connection_bytes: u64,
}

/// The sum of all clients' buffers. It is maintained only while there is a memory limit.
#[derive(Debug, Default)]
pub struct BufferTotal {
    is_enabled: bool,
    owned_bytes: u64,
    /// Large values and snapshot chunks that are kept alive only by unsent replies, as of the last
    /// [`BufferTotal::measure_reply_only_values`].
    orphan_bytes: u64,
    /// A reply has referred to a large value since the last measurement.
    may_have_orphans: bool,
}

impl BufferTotal {
    /// Returns the number of bytes that do not count towards `maxmemory`.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.owned_bytes + self.orphan_bytes
    }

    /// Enables or disables the accounting, and recounts `clients` if the state changes.
    pub(super) fn set_enabled<'a>(
        &mut self,
        is_enabled: bool,
        clients: impl Iterator<Item = &'a mut Client>,
    ) {
        if std::mem::replace(&mut self.is_enabled, is_enabled) == is_enabled {
            return;
        }
        for client in clients {
            self.remove_client(&mut client.session);
            self.update_client(client);
        }
    }

    /// Updates the total with all of a client's buffers.
    #[inline]
    pub fn update_client(&mut self, client: &mut Client) {
        if self.is_enabled {
            let input_bytes = client.input.capacity()
                + client.backlog.memory_bytes()
                + client.parser.large_capacity_bytes();
            let bytes = size_of::<Client>()
                + if client.is_sending_data() { 0 } else { input_bytes }
                + client.parser.arg_index_bytes()
                + client.transport.memory_bytes();
            self.update_counted_bytes(&mut client.session.buffers.connection_bytes, bytes);
            self.update_command_buffers(&mut client.session, &client.reply, 0);
        }
    }

    /// Updates the total with the buffers that commands fill. `extra_bytes` is additional memory held for the
    /// running command.
    #[inline]
    pub fn update_command_buffers(&mut self, session: &mut Session, reply: &Reply, extra_bytes: usize) {
        if !self.is_enabled {
            return;
        }
        self.may_have_orphans |= reply.queue.chunk_count() > 0;
        let queued_bytes = session
            .transaction
            .as_deref()
            .filter(|transaction| !transaction.flags().intersects(Flags::WRITE | Flags::DENYOOM))
            .map_or(0, |transaction| transaction.memory_bytes());
        self.update_counted_bytes(
            &mut session.buffers.request_bytes,
            reply.queue.owned_bytes() + queued_bytes + extra_bytes,
        );
    }

    /// Removes a client's buffers from the total.
    pub(crate) fn remove_client(&mut self, session: &mut Session) {
        let ClientBufferUsage { request_bytes, connection_bytes } = std::mem::take(&mut session.buffers);
        self.owned_bytes -= request_bytes + connection_bytes;
    }

    /// Returns whether [`BufferTotal::measure_reply_only_values`] could change the total.
    pub fn may_have_reply_only_values(&self) -> bool {
        self.may_have_orphans
    }

    /// Measures the large values that have left the keyspace and are kept alive only by `replies`.
    pub(super) fn measure_reply_only_values<'a>(&mut self, replies: impl Iterator<Item = &'a Reply>) {
        let mut references: HashMap<*const Vec<u8>, usize> = HashMap::new();
        self.orphan_bytes = 0;
        for value in replies.flat_map(|reply| reply.queue.shared_values()) {
            let count = references.entry(Arc::as_ptr(value)).or_default();
            *count += 1;
            if *count == Arc::strong_count(value) {
                self.orphan_bytes += value.capacity() as u64;
            }
        }
        self.may_have_orphans = !references.is_empty();
    }

    #[inline]
    fn update_counted_bytes(&mut self, counted_bytes: &mut u64, bytes: usize) {
        self.owned_bytes = self.owned_bytes - *counted_bytes + bytes as u64;
        *counted_bytes = bytes as u64;
    }
}
