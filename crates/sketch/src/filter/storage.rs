//! The interface between a filter and its memory.

use std::ops::Range;

/// A byte array of fixed length, which need not be contiguous. An offset beyond the end is a bug, and may
/// panic.
pub trait Storage {
    fn zeroed(length: usize) -> Self;

    /// Returns the memory usage of an array of `length` bytes, excluding `Self`.
    fn memory_bytes(length: usize) -> usize;

    fn length(&self) -> usize;

    fn byte(&self, offset: usize) -> u8;

    fn byte_mut(&mut self, offset: usize) -> &mut u8;

    /// Returns the bytes in `range` as consecutive slices.
    fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]>;

    /// Overwrites the bytes that start at `offset`.
    fn write(&mut self, offset: usize, bytes: &[u8]);
}

/// The reference implementation.
impl Storage for Vec<u8> {
    fn zeroed(length: usize) -> Self {
        vec![0; length]
    }

    fn memory_bytes(length: usize) -> usize {
        length
    }

    fn length(&self) -> usize {
        self.len()
    }

    fn byte(&self, offset: usize) -> u8 {
        self[offset]
    }

    fn byte_mut(&mut self, offset: usize) -> &mut u8 {
        &mut self[offset]
    }

    fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self[range])
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        self[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}
