//! The global allocator, which selects a heap for each allocation and counts the allocated bytes.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::heap::{self, Purpose, chunk_bytes};
use super::slab_bytes;

/// The bytes that count as heap memory but are in the C library's heap or in the shared slabs.
static OTHER_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Returns the bytes currently allocated on the Rust heap, including the allocator's overhead. Slabs
/// are excluded; see [`SlabAllocator::allocated_bytes`](super::SlabAllocator::allocated_bytes).
#[inline]
pub fn heap_bytes() -> u64 {
    heap::allocated_bytes().wrapping_add(OTHER_BYTES.load(Ordering::Relaxed)) as u64
}

/// Counts slab memory as heap memory. `before` and `after` are a slab allocator's allocated bytes around a
/// change.
pub fn record_slab_bytes_change(before: u64, after: u64) {
    OTHER_BYTES.fetch_add(after.wrapping_sub(before) as usize, Ordering::Relaxed);
}

/// Returns all free pages of both heaps and of the shared slabs to the OS. This is not incremental.
pub fn trim_heap() {
    slab_bytes::release_unused();
    heap::release_cached_pages(0, u64::MAX);
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` has no preconditions and releases only free memory, so live allocations are
    // unaffected.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Allocates from [our heap](heap) where it serves the layout, and otherwise from the C library's. Install it
/// with `#[global_allocator]`.
pub struct CountingAllocator;

// SAFETY: both heaps return blocks that fit the layout, and a block's address identifies the heap that frees or
// resizes it. Neither heap allocates through this allocator or unwinds.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if heap::serves(layout) {
            return heap::allocate(layout, Purpose::Uninitialised);
        }
        // SAFETY: the caller passes a layout of non-zero size.
        count_system_block(unsafe { System.alloc(layout) }, 0, layout.size())
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if heap::serves(layout) {
            return heap::allocate(layout, Purpose::Zeroed);
        }
        // SAFETY: the caller passes a layout of non-zero size.
        count_system_block(unsafe { System.alloc_zeroed(layout) }, 0, layout.size())
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the caller guarantees that this allocator returned `pointer` for `layout`.
        unsafe {
            if heap::owns(pointer) {
                return heap::free(pointer, layout.size());
            }
            OTHER_BYTES.fetch_sub(chunk_bytes(layout.size()), Ordering::Relaxed);
            System.dealloc(pointer, layout);
        }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that this allocator returned `pointer` for `layout`, and that `new_size`
        // is non-zero and valid for the alignment. A new block is distinct from the old one.
        unsafe {
            let new_layout = Layout::from_size_align_unchecked(new_size, layout.align());
            if heap::owns(pointer) {
                if heap::resize(pointer, layout.size(), new_size) {
                    return pointer;
                }
            } else if !heap::serves(new_layout) {
                let block = System.realloc(pointer, layout, new_size);
                return count_system_block(block, chunk_bytes(layout.size()), new_size);
            }
            let block = if heap::serves(new_layout) {
                heap::allocate(new_layout, Purpose::Growth)
            } else {
                self.alloc(new_layout)
            };
            if !block.is_null() {
                block.copy_from_nonoverlapping(pointer, layout.size().min(new_size));
                self.dealloc(pointer, layout);
            }
            block
        }
    }
}

/// Counts a block of `size` bytes from the C library, which replaces `freed_bytes`, unless it is null.
#[inline]
fn count_system_block(block: *mut u8, freed_bytes: usize, size: usize) -> *mut u8 {
    if !block.is_null() {
        OTHER_BYTES.fetch_add(chunk_bytes(size).wrapping_sub(freed_bytes), Ordering::Relaxed);
        if size > heap::REQUEST_BYTES_MAX {
            heap::make_room(size.saturating_sub(freed_bytes));
        }
    }
    block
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
