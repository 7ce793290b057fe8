//! Delays the reuse of freed blocks under AddressSanitizer.
//!
//! Both allocators reuse the most recently freed block first. That makes its memory accessible again, and would
//! hide most uses after free.

use std::ptr::NonNull;

use crate::poison::poison;

/// Larger blocks bypass the quarantine, which bounds its memory.
const BLOCK_BYTES_MAX: usize = 64 << 10;

/// The address and the accessible size of a block.
type Allocation = (NonNull<u8>, usize);

/// A FIFO queue of the last `CAPACITY` freed blocks, which are poisoned but not yet in a free list.
pub(crate) struct Quarantine<const CAPACITY: usize> {
    blocks: [Option<Allocation>; CAPACITY],
    oldest: usize,
    len: usize,
    bytes: usize,
}

// SAFETY: the queue owns its blocks exclusively, and moves together with their allocator.
unsafe impl<const CAPACITY: usize> Send for Quarantine<CAPACITY> {}

impl<const CAPACITY: usize> Quarantine<CAPACITY> {
    pub(crate) const EMPTY: Self = Self { blocks: [None; CAPACITY], oldest: 0, len: 0, bytes: 0 };

    /// Returns the total size of the queued blocks.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Poisons and queues a block. Returns the block that the allocator must recycle instead, if any.
    ///
    /// # Safety
    /// `block` must be a live block of `size` bytes, which is not used afterwards.
    pub(crate) unsafe fn exchange(&mut self, block: NonNull<u8>, size: usize) -> Option<Allocation> {
        // This access makes the sanitizer report a double free.
        // SAFETY: the caller gives up the block, which has at least one byte.
        unsafe { block.write_volatile(0) };
        poison(block.as_ptr(), size);
        if size > BLOCK_BYTES_MAX {
            return Some((block, size));
        }
        let evicted = if self.len == CAPACITY { self.pop() } else { None };
        self.blocks[(self.oldest + self.len) % CAPACITY] = Some((block, size));
        self.len += 1;
        self.bytes += size;
        evicted
    }

    /// Removes the oldest block, which stays poisoned.
    pub(crate) fn pop(&mut self) -> Option<Allocation> {
        let (block, size) = self.blocks[self.oldest].take()?;
        self.oldest = (self.oldest + 1) % CAPACITY;
        self.len -= 1;
        self.bytes -= size;
        Some((block, size))
    }
}
