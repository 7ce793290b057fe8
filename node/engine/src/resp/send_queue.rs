//! What waits to be sent on a connection; large values are not copied.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

/// A reply buffer that grew beyond this is given back to the allocator once it is sent.
const BUFFER_KEPT_BYTES_MAX: usize = 64 << 10;
/// From so many sent bytes on, the tail is moved to the front of its allocation.
const SENT_BYTES_MIN: usize = 64 << 10;
/// Pieces handed to one system call.
const IO_SLICES_MAX: usize = 64;

/// A place in the queue that can be returned to.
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

/// Bytes on their way to a client: whole chunks first, then the tail that is being written.
#[derive(Debug, Default)]
pub struct SendQueue {
    chunks: VecDeque<Chunk>,
    chunk_bytes: usize,
    /// Bytes allocated for the chunks that are not shared.
    owned_chunk_bytes: usize,
    tail: Vec<u8>,
    /// Bytes of the first piece that have been sent.
    sent: usize,
}

impl SendQueue {
    /// Bytes that wait to be sent.
    #[inline]
    pub fn len(&self) -> usize {
        self.chunk_bytes + self.tail.len() - self.sent
    }

    /// True when nothing waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of pieces beyond the tail, as CLIENT LIST's `oll` shows it.
    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Bytes in the pieces beyond the tail.
    pub fn chunk_bytes(&self) -> usize {
        self.chunk_bytes
    }

    /// Room for replies in the tail, used or not.
    pub fn tail_capacity(&self) -> usize {
        self.tail.capacity()
    }

    /// Bytes allocated for what waits, shared values included.
    pub fn memory_bytes(&self) -> usize {
        self.chunk_bytes + self.tail.capacity()
    }

    /// Bytes allocated by the queue itself, without shared values.
    #[inline]
    pub fn owned_bytes(&self) -> usize {
        self.owned_chunk_bytes + self.chunks.capacity() * size_of::<Chunk>() + self.tail.capacity()
    }

    /// The large values that the queue refers to.
    pub fn shared_values(&self) -> impl Iterator<Item = &Arc<Vec<u8>>> {
        self.chunks.iter().filter_map(|chunk| match chunk {
            Chunk::Bytes(_) => None,
            Chunk::Shared(value) => Some(value),
        })
    }

    /// The only piece, when there is but one: the common case.
    #[inline]
    pub fn single(&self) -> Option<&[u8]> {
        self.chunks.is_empty().then(|| &self.tail[self.sent..])
    }

    /// The first pieces, for a gathering system call.
    pub fn io_slices(&self) -> Vec<IoSlice<'_>> {
        self.io_slices_within(usize::MAX)
    }

    /// The first pieces, as far as they lie within the first `bytes_max` bytes.
    pub fn io_slices_within(&self, bytes_max: usize) -> Vec<IoSlice<'_>> {
        let pieces = self.chunks.iter().map(Chunk::bytes).chain(std::iter::once(self.tail.as_slice()));
        let (mut skip, mut left) = (self.sent, bytes_max);
        pieces
            .take(IO_SLICES_MAX)
            .map(|piece| {
                let piece = &piece[std::mem::take(&mut skip)..];
                let piece = &piece[..piece.len().min(left)];
                left -= piece.len();
                IoSlice::new(piece)
            })
            .filter(|piece| !piece.is_empty())
            .collect()
    }

    /// Note that `count` more bytes have been sent.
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
            if self.tail.capacity() > BUFFER_KEPT_BYTES_MAX {
                self.tail = Vec::new();
            }
        } else if self.sent >= SENT_BYTES_MIN && 2 * self.sent >= self.tail.len() {
            // A client that is never quite up to date would make the tail grow for ever.
            self.tail.drain(..std::mem::take(&mut self.sent));
        }
    }

    /// Take the empty tail's allocation away, to lend it to the next connection.
    pub fn take_buffer(&mut self) -> Option<Vec<u8>> {
        (self.is_empty() && self.tail.capacity() > 0).then(|| std::mem::take(&mut self.tail))
    }

    /// Lend an empty buffer to a queue that has none.
    #[inline]
    pub fn lend_buffer(&mut self, buffer: Vec<u8>) {
        if self.tail.capacity() == 0 {
            self.tail = buffer;
        }
    }

    /// Put other bytes in the places of some that wait. The places are counted from the first byte that waits now, in
    /// order. However many there are, what is small is copied once, and large values are not.
    pub fn replace(&mut self, edits: &[(Range<usize>, Vec<u8>)]) {
        let mut old = std::mem::take(self);
        let mut at = 0;
        for (place, bytes) in edits {
            self.take_over(&mut old, place.start - at);
            old.advance(place.len());
            self.tail.extend_from_slice(bytes);
            at = place.end;
        }
        let left = old.len();
        self.take_over(&mut old, left);
    }

    /// Take the first `count` bytes that wait in another queue.
    fn take_over(&mut self, from: &mut Self, mut count: usize) {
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
                // Only the first piece of a queue may have been sent in part.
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

    /// Drop everything that waits.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Where bytes are written to.
    #[inline]
    pub(super) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Add bytes.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Add a large value, which is sent from where it lies.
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

    /// The present end.
    #[inline]
    pub fn mark(&self) -> Mark {
        Mark { chunks: self.chunks.len(), tail: self.tail.len() }
    }

    /// True when nothing was written since `mark`.
    pub(super) fn is_at(&self, mark: Mark) -> bool {
        self.chunks.len() == mark.chunks && self.tail.len() == mark.tail
    }

    /// Put bytes in front of what was written since `mark`; nothing of that may have been sent.
    pub fn insert(&mut self, mark: Mark, bytes: Vec<u8>) {
        let Mark { chunks, tail: at } = mark;
        // A large value since then has made a chunk of what was the tail.
        let (piece, in_chunk) = match self.chunks.get_mut(chunks) {
            Some(Chunk::Bytes(bytes)) => (bytes, true),
            Some(Chunk::Shared(_)) | None => (&mut self.tail, false),
        };
        let (length, capacity) = (bytes.len(), piece.capacity());
        piece.splice(at..at, bytes);
        if in_chunk {
            self.owned_chunk_bytes += piece.capacity() - capacity;
            self.chunk_bytes += length;
        }
    }

    /// Take everything written since `mark` away, in one piece; nothing of it may have been sent.
    pub(super) fn take_since(&mut self, mark: Mark) -> Vec<u8> {
        let pieces = self.chunks.range(mark.chunks..).map(Chunk::bytes);
        let mut skip = mark.tail;
        let bytes = pieces
            .chain([self.tail.as_slice()])
            .flat_map(|piece| &piece[std::mem::take(&mut skip)..])
            .copied()
            .collect();
        self.truncate(mark);
        bytes
    }

    /// Take back everything written since `mark`; nothing of it may have been sent.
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
    fn what_a_client_always_a_little_behind_has_read_is_given_back() {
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
