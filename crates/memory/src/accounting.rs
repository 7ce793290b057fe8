//! Tracks the number of bytes that the process has allocated on the Rust heap.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::slab_bytes;

static HEAP_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The system allocator adds one size word to each request, and rounds the sum up to `CHUNK_ALIGN_BYTES`.
const CHUNK_HEADER_BYTES: usize = 8;
const CHUNK_ALIGN_BYTES: usize = 16;

/// Returns the bytes currently allocated on the Rust heap, including the system allocator's overhead. Slabs
/// are excluded; see [`SlabAllocator::allocated_bytes`](super::SlabAllocator::allocated_bytes).
pub fn heap_bytes() -> u64 {
    HEAP_BYTES.load(Ordering::Relaxed) as u64
}

/// Counts slab memory as heap memory. `before` and `after` are a slab allocator's allocated bytes around a
/// change.
pub fn record_slab_bytes_change(before: u64, after: u64) {
    HEAP_BYTES.fetch_add(after.wrapping_sub(before) as usize, Ordering::Relaxed);
}

/// Returns unused heap memory to the OS.
pub fn trim_heap() {
    slab_bytes::release_unused();
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` has no preconditions and releases only free memory, so live allocations are
    // unaffected.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Makes the allocator merge each small block when it is freed. By default, glibc postpones that and merges
/// all blocks in one call, which takes 100 to 360 ms after freeing an index of a million documents.
pub fn disable_deferred_coalescing() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `mallopt` has no preconditions, and `M_MXFAST` affects only blocks that are already free.
    unsafe {
        libc::mallopt(libc::M_MXFAST, 0);
    }
}

/// A wrapper around the system allocator that counts allocated bytes. Install it with `#[global_allocator]`.
///
/// The atomic counter is exact with any number of threads and costs about 6 ns per call. That is cheap
/// enough, because the frequent small allocations come from slabs and bypass this allocator.
pub struct CountingAllocator;

/// Returns the heap memory that an allocation of `size` bytes occupies.
#[inline]
pub fn chunk_bytes(size: usize) -> usize {
    (size + CHUNK_HEADER_BYTES).next_multiple_of(CHUNK_ALIGN_BYTES)
}

// SAFETY: every call is forwarded unchanged to `System`, which upholds the `GlobalAlloc` contract. Updating
// the counter neither allocates nor unwinds.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HEAP_BYTES.fetch_add(chunk_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: `GlobalAlloc::alloc` requires the caller to pass a layout of non-zero size, and it is
        // forwarded unchanged.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        HEAP_BYTES.fetch_add(chunk_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: `GlobalAlloc::alloc_zeroed` requires the caller to pass a layout of non-zero size, and it
        // is forwarded unchanged.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HEAP_BYTES.fetch_sub(chunk_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller guarantees that this allocator returned `pointer` for `layout`, and all of its
        // blocks come from `System`.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        HEAP_BYTES.fetch_add(chunk_bytes(new_size), Ordering::Relaxed);
        HEAP_BYTES.fetch_sub(chunk_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller guarantees that this allocator returned `pointer` for `layout` and that
        // `new_size` is non-zero and valid for the alignment. All of its blocks come from `System`.
        unsafe { System.realloc(pointer, layout, new_size) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_size_includes_header_and_alignment() {
        assert_eq!(chunk_bytes(8), 16);
        assert_eq!(chunk_bytes(24), 32);
        assert_eq!(chunk_bytes(25), 48);
    }
}
