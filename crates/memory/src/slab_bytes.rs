//! An owned byte buffer in slab memory that frees itself on drop, for code that has no allocator to pass
//! around.

use std::ops::{Deref, DerefMut};
use std::ptr::{self, NonNull};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::SlabAllocator;
use super::accounting::record_slab_bytes_change;

/// The process-wide allocator. Taking an uncontended lock costs less than copying the data.
static SLABS: Mutex<SlabAllocator> = Mutex::new(SlabAllocator::new());

/// Locks the allocator behind [`SlabBytes`]. Creating, dropping or relocating a `SlabBytes` while the guard
/// is held would deadlock.
pub fn shared_slabs() -> MutexGuard<'static, SlabAllocator> {
    SLABS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A fixed-length byte buffer, like `Box<[u8]>`. Its memory is returned to the OS slab by slab, even if
/// higher addresses are in use. It is counted as heap memory.
#[derive(Debug)]
pub struct SlabBytes {
    start: NonNull<u8>,
    len: usize,
}

// SAFETY: the value owns its block exclusively, and the allocator is behind a mutex, so any thread can free
// the block.
unsafe impl Send for SlabBytes {}
// SAFETY: there is no interior mutability, so a shared reference allows only reads.
unsafe impl Sync for SlabBytes {}

impl SlabBytes {
    /// Creates a buffer with a copy of `bytes`.
    pub fn from_slice(bytes: &[u8]) -> Self {
        let mut slabs = shared_slabs();
        let before = slabs.allocated_bytes();
        let start = slabs.allocate(bytes.len().max(1));
        record_slab_bytes_change(before, slabs.allocated_bytes());
        drop(slabs);
        // SAFETY: the block was just allocated with at least `bytes.len()` bytes, so it is large enough and
        // cannot overlap `bytes`.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), start.as_ptr(), bytes.len()) };
        Self { start, len: bytes.len() }
    }

    /// Moves the buffer if it is in a draining slab.
    pub fn relocate(&mut self) {
        let start = &mut self.start;
        // SAFETY: the block is live and came from the shared allocator. `self.start` is the only pointer to
        // it, and the callback updates it.
        unsafe { shared_slabs().relocate(*start, |block| *start = block) };
    }

    /// Returns the size of the underlying block.
    pub fn allocated_bytes(&self) -> usize {
        SlabAllocator::usable_bytes(self.len.max(1))
    }
}

impl Deref for SlabBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: `from_slice` initialised `len` bytes at `start`. The slice borrows `self`, so the block is
        // not moved or freed while it is in use.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.len) }
    }
}

impl DerefMut for SlabBytes {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: `from_slice` initialised `len` bytes at `start`. `self` owns the block and is borrowed
        // mutably, so the access is exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.len) }
    }
}

impl Clone for SlabBytes {
    fn clone(&self) -> Self {
        Self::from_slice(self)
    }
}

impl Drop for SlabBytes {
    fn drop(&mut self) {
        let mut slabs = shared_slabs();
        let before = slabs.allocated_bytes();
        // SAFETY: `from_slice` allocated the block from the shared allocator with this size, and it is not
        // used after the drop.
        unsafe { slabs.free(self.start, self.len.max(1)) };
        record_slab_bytes_change(before, slabs.allocated_bytes());
    }
}

/// Returns the memory of empty shared slabs to the OS.
pub(crate) fn release_unused() {
    shared_slabs().release_unused();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_of_any_length_are_independent() {
        for len in [0, 1, 2_048, 2_049, 32_768, 100_000] {
            let original = SlabBytes::from_slice(&vec![7; len]);
            let mut copy = original.clone();
            copy.fill(8);
            assert!(original.len() == len && original.iter().all(|byte| *byte == 7));
            assert!(copy.len() == len && copy.iter().all(|byte| *byte == 8));
            assert!(copy.allocated_bytes() >= len);
        }
    }
}
