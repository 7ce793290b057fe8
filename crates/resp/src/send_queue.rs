//! A connection's output queue, which references large values instead of copying them.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

/// A reply buffer that has grown beyond this size is freed once it has been sent.
const BUFFER_RETAINED_BYTES_MAX: usize = 64 << 10;
/// Once this many bytes of the tail have been sent, the rest may be moved to the front of its allocation.
const COMPACT_BYTES_MIN: usize = 64 << 10;
/// Maximum number of buffers per vectored write.
const IO_SLICES_MAX: usize = 64;

/// A position in the queue, for later truncation or insertion.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mark {
    chunks: usize,
    tail: usize,
}

#[derive(Debug)]
enum Chunk {
    Bytes(Vec<u8>),
    Shared(Arc<Vec<u8>>),
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Shared(shared) => shared,
        }
    }

    fn owned_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.capacity(),
            Self::Shared(_) => 0,
        }
    }
}

/// The unsent output of a connection: completed chunks, followed by the tail buffer that receives new writes.
#[derive(Debug, Default)]
pub struct SendQueue {
    chunks: VecDeque<Chunk>,
    chunk_bytes: usize,
    /// Bytes allocated for the chunks that are not shared.
    owned_chunk_bytes: usize,
    tail: Vec<u8>,
    /// The number of bytes already sent from the first chunk, or from the tail if there are no chunks.
    sent: usize,
}

impl SendQueue {
    /// Returns the number of unsent bytes.
    #[inline]
    pub fn len(&self) -> usize {
        self.chunk_bytes + self.tail.len() - self.sent
    }

    /// Returns whether there is nothing to send.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of chunks, excluding the tail (`oll` in CLIENT LIST).
    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Returns the size of the chunks, excluding the tail.
    pub fn chunk_bytes(&self) -> usize {
        self.chunk_bytes
    }

    /// Returns the capacity of the tail buffer.
    pub fn tail_capacity(&self) -> usize {
        self.tail.capacity()
    }

    /// Returns the bytes allocated for the output, including shared values.
    pub fn memory_bytes(&self) -> usize {
        self.chunk_bytes + self.tail.capacity()
    }

    /// Returns the bytes allocated by the queue itself, excluding shared values.
    #[inline]
    pub fn owned_bytes(&self) -> usize {
        self.owned_chunk_bytes + self.chunks.capacity() * size_of::<Chunk>() + self.tail.capacity()
    }

    /// Returns the large values that the queue references.
    pub fn shared_values(&self) -> impl Iterator<Item = &Arc<Vec<u8>>> {
        self.chunks.iter().filter_map(|chunk| match chunk {
            Chunk::Bytes(_) => None,
            Chunk::Shared(value) => Some(value),
        })
    }

    /// Returns the output as one slice if there are no chunks, which is the common case.
    #[inline]
    pub fn as_single_slice(&self) -> Option<&[u8]> {
        self.chunks.is_empty().then(|| &self.tail[self.sent..])
    }

    /// Returns the first buffers, for a vectored write.
    pub fn io_slices(&self) -> Vec<IoSlice<'_>> {
        self.io_slices_within(usize::MAX)
    }

    /// Returns the first buffers, limited to `bytes_max` bytes in total.
    pub fn io_slices_within(&self, bytes_max: usize) -> Vec<IoSlice<'_>> {
        let slices = self.chunks.iter().map(Chunk::bytes).chain(std::iter::once(self.tail.as_slice()));
        let (mut skip, mut remaining) = (self.sent, bytes_max);
        slices
            .take(IO_SLICES_MAX)
            .map(|slice| {
                let slice = &slice[std::mem::take(&mut skip)..];
                let slice = &slice[..slice.len().min(remaining)];
                remaining -= slice.len();
                IoSlice::new(slice)
            })
            .filter(|slice| !slice.is_empty())
            .collect()
    }

    /// Marks `count` more bytes as sent.
    pub fn advance(&mut self, count: usize) {
        self.sent += count;
        while let Some(first) = self.chunks.front() {
            let length = first.bytes().len();
            if self.sent < length {
                return;
            }
            self.sent -= length;
            self.chunk_bytes -= length;
            self.owned_chunk_bytes -= first.owned_bytes();
            self.chunks.pop_front();
        }
        if self.sent == self.tail.len() {
            self.sent = 0;
            self.tail.clear();
            if self.tail.capacity() > BUFFER_RETAINED_BYTES_MAX {
                self.tail = Vec::new();
            }
        } else if self.sent >= COMPACT_BYTES_MIN && 2 * self.sent >= self.tail.len() {
            // Compact the tail, or it would grow without bound for a client that never quite catches up.
            self.tail.drain(..std::mem::take(&mut self.sent));
        }
    }

    /// Takes the tail's allocation if the queue is empty, so that the next connection can reuse it.
    pub fn take_buffer(&mut self) -> Option<Vec<u8>> {
        (self.is_empty() && self.tail.capacity() > 0).then(|| std::mem::take(&mut self.tail))
    }

    /// Gives the queue an empty buffer if it has none.
    #[inline]
    pub fn lend_buffer(&mut self, buffer: Vec<u8>) {
        if self.tail.capacity() == 0 {
            self.tail = buffer;
        }
    }

    /// Replaces ranges of the unsent output. The ranges are relative to the first unsent byte and must be in
    /// order. Small data is copied only once regardless of the number of edits, and large values are not
    /// copied.
    pub fn replace(&mut self, edits: &[(Range<usize>, Vec<u8>)]) {
        let mut old = std::mem::take(self);
        let mut at = 0;
        for (range, bytes) in edits {
            self.move_from(&mut old, range.start - at);
            old.advance(range.len());
            self.tail.extend_from_slice(bytes);
            at = range.end;
        }
        let remaining = old.len();
        self.move_from(&mut old, remaining);
    }

    /// Moves the first `count` unsent bytes of `from` to this queue.
    fn move_from(&mut self, from: &mut Self, mut count: usize) {
        while count > 0 {
            let first_bytes = from.chunks.front().map_or(usize::MAX, |first| first.bytes().len() - from.sent);
            if first_bytes <= count
                && (from.sent == 0 || self.is_empty())
                && let Some(first) = from.chunks.pop_front()
            {
                let sent = std::mem::take(&mut from.sent);
                from.chunk_bytes -= first.bytes().len();
                from.owned_chunk_bytes -= first.owned_bytes();
                self.push_chunk(first);
                // Only the first chunk of a queue can be partly sent.
                self.sent += sent;
                count -= first_bytes;
            } else {
                let first = from.chunks.front().map_or(from.tail.as_slice(), Chunk::bytes);
                let part = &first[from.sent..];
                let part = &part[..part.len().min(count)];
                self.tail.extend_from_slice(part);
                count -= part.len();
                let taken = part.len();
                from.advance(taken);
            }
        }
    }

    /// Discards all unsent output.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the buffer that receives new writes.
    #[inline]
    pub(super) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Appends bytes.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Appends a large value by reference.
    pub fn push_shared(&mut self, value: &Arc<Vec<u8>>) {
        self.push_chunk(Chunk::Shared(Arc::clone(value)));
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        if !self.tail.is_empty() {
            let tail = std::mem::take(&mut self.tail);
            self.chunk_bytes += tail.len();
            self.owned_chunk_bytes += tail.capacity();
            self.chunks.push_back(Chunk::Bytes(tail));
        }
        self.chunk_bytes += chunk.bytes().len();
        self.owned_chunk_bytes += chunk.owned_bytes();
        self.chunks.push_back(chunk);
    }

    /// Returns a mark for the current end of the queue.
    #[inline]
    pub fn mark(&self) -> Mark {
        Mark { chunks: self.chunks.len(), tail: self.tail.len() }
    }

    /// Inserts bytes at `mark`. Nothing after the mark may have been sent.
    pub fn insert(&mut self, mark: Mark, bytes: Vec<u8>) {
        let Mark { chunks, tail: at } = mark;
        // If a large value was appended since the mark, the former tail is now a chunk.
        let (slice, in_chunk) = match self.chunks.get_mut(chunks) {
            Some(Chunk::Bytes(bytes)) => (bytes, true),
            Some(Chunk::Shared(_)) | None => (&mut self.tail, false),
        };
        let (length, capacity) = (bytes.len(), slice.capacity());
        slice.splice(at..at, bytes);
        if in_chunk {
            self.owned_chunk_bytes += slice.capacity() - capacity;
            self.chunk_bytes += length;
        }
    }

    /// Returns the output since `mark`. None of it may have been sent.
    #[inline]
    pub fn bytes_since(&self, mark: Mark) -> Cow<'_, [u8]> {
        if self.chunks.len() == mark.chunks {
            return Cow::Borrowed(&self.tail[mark.tail..]);
        }
        let slices = self.chunks.range(mark.chunks..).map(Chunk::bytes).chain([self.tail.as_slice()]);
        let mut skip = mark.tail;
        Cow::Owned(slices.map(|slice| &slice[std::mem::take(&mut skip)..]).collect::<Vec<_>>().concat())
    }

    /// Removes and returns the output since `mark` as one buffer. None of it may have been sent.
    pub(super) fn take_since(&mut self, mark: Mark) -> Vec<u8> {
        let bytes = self.bytes_since(mark).into_owned();
        self.truncate(mark);
        bytes
    }

    /// Discards the output since `mark`. None of it may have been sent.
    pub(super) fn truncate(&mut self, mark: Mark) {
        if self.chunks.len() > mark.chunks {
            let mut dropped = self.chunks.split_off(mark.chunks);
            self.chunk_bytes -= dropped.iter().map(|chunk| chunk.bytes().len()).sum::<usize>();
            self.owned_chunk_bytes -= dropped.iter().map(Chunk::owned_bytes).sum::<usize>();
            self.tail = match dropped.pop_front() {
                Some(Chunk::Bytes(bytes)) => bytes,
                Some(Chunk::Shared(_)) | None => Vec::new(),
            };
        }
        self.tail.truncate(mark.tail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_bytes_are_freed_even_if_the_client_never_catches_up() {
        let mut queue = SendQueue::default();
        queue.tail().extend_from_slice(&[b'x'; 100_000]);
        for _ in 0..1_000 {
            queue.tail().extend_from_slice(&[b'x'; 10_000]);
            queue.advance(10_000);
        }
        assert_eq!(queue.len(), 100_000);
        assert!(queue.memory_bytes() < 1_000_000, "{} bytes", queue.memory_bytes());
    }
}
