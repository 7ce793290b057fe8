//! Measures a client's buffers, and applies `client-output-buffer-limit` to them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Client;
use crate::backend::Backend;

/// As in Redis, whose clients have a fixed buffer of this size, no limit applies to less output.
pub(crate) const UNLIMITED_OUTPUT_BYTES: usize = 16 << 10;
/// The size of the allocations for a backlog of messages.
const CHUNK_BYTES: usize = 64 << 10;
/// The unused capacity of a buffer up to this size is not counted. It is freed once the client is idle.
const REUSED_BYTES_MAX: usize = 64 << 10;

/// The memory that the proxy holds for one client, including the buffers of its own links.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BufferUsage {
    /// The requests that have not been answered.
    pub input_bytes: usize,
    /// The replies and messages that have not been sent, including those that are still arriving.
    pub output_bytes: usize,
    unused_bytes: usize,
}

impl BufferUsage {
    #[inline]
    pub(crate) fn used_bytes(self) -> usize {
        self.input_bytes + self.output_bytes
    }

    #[inline]
    pub(crate) fn total_bytes(self) -> usize {
        self.used_bytes() + self.unused_bytes
    }

    /// Counts the unused capacity of a buffer, and returns `length`.
    #[inline]
    pub(super) fn measure(&mut self, length: usize, capacity: usize) -> usize {
        if capacity > REUSED_BYTES_MAX {
            self.unused_bytes += capacity.saturating_sub(length);
        }
        length
    }
}

impl Client {
    #[inline]
    pub(crate) fn buffer_usage(&self, backend: &Backend) -> BufferUsage {
        let (mut usage, input, queue) =
            (self.batch.buffer_usage(), &self.connection.input, &self.output.queue);
        usage.input_bytes += usage.measure(input.len(), input.capacity()) + self.parser.received_bytes();
        usage.output_bytes += usage.measure(queue.len(), queue.memory_bytes());
        let Some(state) = &self.state else { return usage };
        usage.input_bytes += self.transaction_bytes();
        usage.output_bytes += state.invalidations.len_bytes();
        usage.output_bytes +=
            state.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.held_bytes());
        for link in state.links.iter().filter_map(|key| backend.links.get(*key)) {
            usage.output_bytes +=
                usage.measure(link.connection.input.len(), link.connection.input.capacity());
            // The requests are copies of those in the batch.
            usage.measure(0, link.output.queue.owned_bytes());
        }
        usage
    }

    /// Returns whether a limit must notice that the client's buffers shrink.
    #[inline]
    pub(crate) fn has_large_buffers(&self) -> bool {
        self.account.is_some() || self.over_soft_limit_since_us.is_some()
    }

    /// Returns whether `output_bytes` exceed the hard limit, or have exceeded the soft limit for too long.
    /// The node applies the limits to a dedicated link, which the proxy stops reading.
    pub(crate) fn is_over_output_limit(&mut self, backend: &Backend, output_bytes: usize) -> bool {
        let (limits, now_us) = (&backend.settings.config.output_limits, backend.now_us());
        let is_broadcast = self.tracking().is_some_and(|tracking| tracking.options.is_broadcast);
        let limit =
            if is_broadcast || self.subscriptions_mut().is_some() { limits.pubsub } else { limits.normal };
        let is_limited = self.dedicated.is_none() && output_bytes > UNLIMITED_OUTPUT_BYTES;
        let exceeds = |limit_bytes| is_limited && limit_bytes > 0 && output_bytes as u64 > limit_bytes;
        self.over_soft_limit_since_us =
            exceeds(limit.soft_bytes).then(|| self.over_soft_limit_since_us.unwrap_or(now_us));
        let is_overdue = |since_us| now_us - since_us > limit.soft_seconds.saturating_mul(1_000_000);
        exceeds(limit.hard_bytes) || self.over_soft_limit_since_us.is_some_and(is_overdue)
    }

    #[cold]
    pub(crate) fn abort_at_output_limit(&mut self, backend: &Backend) {
        backend.shared.output_limit_disconnections.fetch_add(u64::from(!self.is_aborted), Ordering::Relaxed);
        self.abort("its unread output exceeds client-output-buffer-limit");
    }

    /// Writes a part of a message. A backlog is stored in chunks, because a single buffer would be copied whenever it
    /// doubles, and could not be freed until all of it has been sent.
    pub(crate) fn write_message_part(&mut self, bytes: &[u8]) {
        if !self.is_output_blocked() {
            self.chunk_free_bytes = 0;
            return self.output.raw(bytes);
        }
        let (fitting, rest) = bytes.split_at(bytes.len().min(self.chunk_free_bytes));
        self.output.raw(fitting);
        self.chunk_free_bytes -= fitting.len();
        if !rest.is_empty() {
            self.output.queue.push_shared(&Arc::new(rest.to_vec()));
            self.output.queue.lend_buffer(Vec::with_capacity(CHUNK_BYTES));
            self.chunk_free_bytes = CHUNK_BYTES;
        }
    }
}
