//! A FIFO buffer for input that arrives while a client cannot be served.

use std::collections::VecDeque;

/// Capacity of one chunk. Other clients are served between chunks, and each chunk is freed once it has been
/// processed.
const CHUNK_BYTES: usize = 64 << 10;

/// Received bytes that are queued after a client's input buffer. They are stored in chunks, so consuming the
/// front never moves the rest.
#[derive(Debug, Default)]
pub struct InputBacklog {
    chunks: VecDeque<Vec<u8>>,
    len_bytes: usize,
}

impl InputBacklog {
    /// Returns whether no input is queued.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the number of queued bytes.
    pub fn len_bytes(&self) -> usize {
        self.len_bytes
    }

    /// Returns the number of chunks.
    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Returns the allocated size in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.chunks.len() * CHUNK_BYTES
    }

    /// Calls `receive` with a chunk that has spare capacity. `receive` appends to the chunk and returns the
    /// number of bytes added.
    pub fn receive<E>(&mut self, receive: impl FnOnce(&mut Vec<u8>) -> Result<usize, E>) -> Result<usize, E> {
        if self.chunks.back().is_none_or(|last| last.capacity() - last.len() < CHUNK_BYTES / 4) {
            self.chunks.push_back(Vec::with_capacity(CHUNK_BYTES));
        }
        let Some(last) = self.chunks.back_mut() else { return Ok(0) };
        let result = receive(last);
        if last.is_empty() {
            self.chunks.pop_back();
        }
        self.len_bytes += *result.as_ref().unwrap_or(&0);
        result
    }

    /// Removes and returns the first chunk.
    pub fn pop(&mut self) -> Option<Vec<u8>> {
        let chunk = self.chunks.pop_front()?;
        self.len_bytes -= chunk.len();
        Some(chunk)
    }
}
