//! Makes the blocks of the heap and the slabs visible to AddressSanitizer.
//!
//! Both allocators divide anonymous mappings, which the sanitizer considers accessible throughout. They therefore
//! poison everything except live blocks. At least 8 poisoned bytes separate two blocks: the header in the heap, and
//! a redzone in a slab. A slab block is accessible up to its usable size, because callers grow into that space.
//!
//! Without the `asan` feature, which only `scripts/tools/sanitize` enables, these functions compile to nothing.

#[cfg(feature = "asan")]
unsafe extern "C" {
    // Both functions only update the sanitizer's shadow memory, and never access the range itself.
    safe fn __asan_poison_memory_region(start: *const u8, bytes: usize);
    safe fn __asan_unpoison_memory_region(start: *const u8, bytes: usize);
}

/// Makes the sanitizer report any access to the range.
#[inline(always)]
pub(super) fn poison(_start: *const u8, _bytes: usize) {
    #[cfg(feature = "asan")]
    __asan_poison_memory_region(_start, _bytes);
}

/// Makes the range accessible again.
#[inline(always)]
pub(super) fn unpoison(_start: *const u8, _bytes: usize) {
    #[cfg(feature = "asan")]
    __asan_unpoison_memory_region(_start, _bytes);
}

/// Runs the allocator's own `access` to a poisoned range, which must consist of aligned words.
#[inline(always)]
pub(super) fn with_unpoisoned<T>(start: *const u8, bytes: usize, access: impl FnOnce() -> T) -> T {
    unpoison(start, bytes);
    let result = access();
    poison(start, bytes);
    result
}

#[cfg(all(test, feature = "asan"))]
mod tests {
    use crate::SlabAllocator;

    unsafe extern "C" {
        safe fn __asan_address_is_poisoned(address: *const u8) -> i32;
    }

    #[test]
    fn only_live_blocks_are_accessible() {
        let is_poisoned = |address: *mut u8| __asan_address_is_poisoned(address) != 0;
        let mut allocator = SlabAllocator::new();
        for size in [8, 100, 5_000] {
            let block = allocator.allocate(size);
            let (start, end) =
                (block.as_ptr(), block.as_ptr().wrapping_add(SlabAllocator::usable_bytes(size)));
            assert!(!is_poisoned(start) && !is_poisoned(end.wrapping_sub(1)));
            assert!(is_poisoned(end), "a redzone follows the block");
            // SAFETY: this allocator just returned `block` for `size`, and the block is not accessed again.
            unsafe { allocator.free(block, size) };
            assert!(is_poisoned(start) && is_poisoned(end.wrapping_sub(1)));
        }
    }
}
