//! Computes the checksum of a streamed snapshot in bounded steps, because one string can have 512 MiB.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use pycluster_store::rdb::crc64::Crc64;

/// The CRC-64 of a series of buffers, which are shared with the output queues until they are summed.
#[derive(Default)]
pub(super) struct StreamChecksum {
    crc: Crc64,
    pending: VecDeque<Arc<Vec<u8>>>,
    /// The bytes at the start of the first pending buffer that `crc` covers.
    summed_bytes: usize,
}

impl StreamChecksum {
    /// Appends a buffer without reading it.
    pub(super) fn push(&mut self, bytes: &Arc<Vec<u8>>) {
        self.pending.push_back(Arc::clone(bytes));
    }

    /// Returns whether [`StreamChecksum::advance`] has work to do.
    pub(super) fn is_behind(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Sums up to `budget_bytes` of the pending buffers.
    pub(super) fn advance(&mut self, mut budget_bytes: usize) {
        while let Some(buffer) = self.pending.front() {
            let rest = &buffer[self.summed_bytes..];
            if rest.len() > budget_bytes {
                self.crc.update(&rest[..budget_bytes]);
                self.summed_bytes += budget_bytes;
                return;
            }
            self.crc.update(rest);
            budget_bytes -= rest.len();
            self.summed_bytes = 0;
            self.pending.pop_front();
        }
    }

    /// Sums all pending buffers and returns the checksum.
    pub(super) fn finish(mut self) -> u64 {
        self.advance(usize::MAX);
        self.crc.value()
    }
}

impl fmt::Debug for StreamChecksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamChecksum").field("pending", &self.pending.len()).finish_non_exhaustive()
    }
}
