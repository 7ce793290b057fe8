//! Counts the memory of the output that is queued for the target, which must not cause evictions.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::replication::Chunk;

/// The total is process-wide, like the count of heap memory, because a link thread frees its queue only after
/// its export has ended.
static QUEUED_MEMORY_BYTES: AtomicU64 = AtomicU64::new(0);

/// Returns the memory of all queued chunks, including their spare capacity and their bytes that are already sent.
pub(crate) fn queued_memory_bytes() -> u64 {
    QUEUED_MEMORY_BYTES.load(Ordering::Relaxed)
}

/// A chunk that counts towards [`queued_memory_bytes`] until it has been freed.
#[derive(Debug)]
pub(super) struct QueuedChunk {
    chunk: Chunk,
    /// Declared last, so that it is dropped after the chunk.
    _counted: CountedBytes,
}

impl QueuedChunk {
    pub(super) fn new(chunk: Chunk) -> Self {
        let bytes = chunk.allocated_bytes();
        QUEUED_MEMORY_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Self { chunk, _counted: CountedBytes(bytes) }
    }
}

impl AsRef<[u8]> for QueuedChunk {
    fn as_ref(&self) -> &[u8] {
        self.chunk.as_ref()
    }
}

#[derive(Debug)]
struct CountedBytes(u64);

impl Drop for CountedBytes {
    fn drop(&mut self) {
        QUEUED_MEMORY_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}
