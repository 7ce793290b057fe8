//! The allocator of entries, of collections' parts and of tables' arrays.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;

use super::classes::{MEDIUM_BYTES_MAX, Medium, SMALL_BYTES_MAX, Sizes, Small};
use super::drain::Choice;
use super::slab::Slabs;

/// Every block is aligned to this.
const BLOCK_ALIGN_BYTES: usize = 8;

/// Allocates blocks of up to 32 KiB from slabs of equal blocks, larger ones from the system.
///
/// What is freed goes back to the system slab by slab, as soon as a slab is empty, and so in small portions. The system's
/// own allocator would keep it as long as anything behind it is in use.
///
/// A block carries no header: who frees it says how large it is. One allocator belongs to one engine and thread.
/// Dropping it frees all blocks that came from slabs, but not the larger ones.
pub struct SlabAllocator {
    small: Slabs<Small>,
    medium: Slabs<Medium>,
    relocation: Relocation,
}

/// What is moved out of slabs that are being emptied.
#[derive(Default)]
struct Relocation {
    /// Bytes that may still be moved, and whether something was not for the lack of them.
    left_bytes: usize,
    was_cut: bool,
    /// Blocks that were moved since the start.
    count: u64,
}

impl Default for SlabAllocator {
    fn default() -> Self {
        Self::new()
    }
}

impl SlabAllocator {
    /// An allocator that has taken no memory yet.
    pub const fn new() -> Self {
        let relocation = Relocation { left_bytes: 0, was_cut: false, count: 0 };
        Self { small: Slabs::new(), medium: Slabs::new(), relocation }
    }

    /// How many bytes a request for `size` bytes gets: requests with the same answer can share a block.
    #[inline]
    pub fn usable_bytes(size: usize) -> usize {
        if size <= SMALL_BYTES_MAX {
            usize::from(Small::class(Small::class_of(size)).block_bytes)
        } else if size <= MEDIUM_BYTES_MAX {
            usize::from(Medium::class(Medium::class_of(size)).block_bytes)
        } else {
            // The system allocator keeps one word of its own and rounds the sum up to two words.
            (size + 8).next_multiple_of(16) - 8
        }
    }

    /// Bytes in blocks that are in use and came from slabs, without the larger blocks, which the heap counts.
    #[inline]
    pub fn allocated_bytes(&self) -> u64 {
        self.small.allocated_bytes() + self.medium.allocated_bytes()
    }

    /// Bytes of the slabs that hold at least one block.
    pub fn slab_bytes(&self) -> u64 {
        self.small.slab_bytes() + self.medium.slab_bytes()
    }

    /// Bytes of these slabs that are in no block in use.
    pub fn unused_bytes(&self) -> u64 {
        self.slab_bytes().saturating_sub(self.allocated_bytes())
    }

    /// Give the memory of empty slabs back to the system.
    pub fn release_unused(&mut self) {
        self.small.release_unused();
        self.medium.release_unused();
    }

    /// Begin to empty slabs that hold little, see [`drain`](super::drain).
    pub fn begin_drain(&mut self, choice: Choice) {
        self.small.begin_drain(choice);
        self.medium.begin_drain(choice);
    }

    /// Go on with the choice of slabs; true when it is made.
    pub fn choose_step(&mut self) -> bool {
        self.small.choose_step() && self.medium.choose_step()
    }

    /// Let slabs that were not emptied take part again; true when all do.
    pub fn end_step(&mut self) -> bool {
        self.small.end_step() && self.medium.end_step()
    }

    /// Unused bytes that the last round could not give back: all of them if there was nothing to choose.
    pub fn left_bytes(&self) -> u64 {
        let (small, medium) = (self.small.outcome(), self.medium.outcome());
        if small.slabs + medium.slabs == 0 {
            return self.unused_bytes();
        }
        small.left_bytes + medium.left_bytes
    }

    /// Let about so many bytes be moved from now on.
    pub fn allow_relocation(&mut self, bytes: usize) {
        (self.relocation.left_bytes, self.relocation.was_cut) = (bytes, false);
    }

    /// Whether something was not moved since, as that was not enough.
    #[inline]
    pub fn relocation_was_cut(&self) -> bool {
        self.relocation.was_cut
    }

    /// Blocks that were moved since the start.
    pub fn relocated(&self) -> u64 {
        self.relocation.count
    }

    /// Move a block, if it lies in a slab that is being emptied: `refer` gets its new address, while the old one is good
    /// still. False if it stays where it is.
    ///
    /// # Safety
    /// `block` came from this allocator and was not freed; `refer` gives the new address to all that refers to it.
    #[inline]
    pub unsafe fn relocate(&mut self, block: NonNull<u8>, refer: impl FnOnce(NonNull<u8>)) -> bool {
        let is_small = self.small.is_in_drained(block);
        if !is_small && !self.medium.is_in_drained(block) {
            return false;
        }
        if self.relocation.left_bytes == 0 {
            self.relocation.was_cut = true;
            return false;
        }
        // SAFETY: the caller's promise, and the block lies in a slab of that kind.
        let bytes = unsafe {
            if is_small { self.small.relocate(block, refer) } else { self.medium.relocate(block, refer) }
        };
        self.relocation.left_bytes = self.relocation.left_bytes.saturating_sub(bytes);
        self.relocation.count += 1;
        true
    }

    /// A block of at least `size` bytes (at least one), aligned to eight, with undefined contents.
    #[inline]
    pub fn allocate(&mut self, size: usize) -> NonNull<u8> {
        debug_assert!(size > 0);
        if size <= SMALL_BYTES_MAX {
            return self.small.allocate(size);
        }
        self.allocate_more(size)
    }

    #[inline(never)]
    fn allocate_more(&mut self, size: usize) -> NonNull<u8> {
        if size <= MEDIUM_BYTES_MAX { self.medium.allocate(size) } else { allocate_large(size) }
    }

    /// Give a block back.
    ///
    /// # Safety
    /// `block` came from `allocate` of this allocator with a size of the same [`usable_bytes`](Self::usable_bytes),
    /// has not been freed since, and is not used afterwards.
    #[inline]
    pub unsafe fn free(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the caller's promise, passed on: equal sizes, and those that share a block, go the same way.
        unsafe {
            if size <= SMALL_BYTES_MAX {
                self.small.free(block, size);
            } else {
                self.free_more(block, size);
            }
        }
    }

    /// # Safety
    /// As [`SlabAllocator::free`].
    #[inline(never)]
    unsafe fn free_more(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the caller's promise, passed on.
        unsafe {
            if size <= MEDIUM_BYTES_MAX {
                self.medium.free(block, size);
            } else {
                free_large(block, size);
            }
        }
    }
}

/// All sizes that may share a block have the same layout.
fn large_layout(size: usize) -> Layout {
    Layout::from_size_align(SlabAllocator::usable_bytes(size), BLOCK_ALIGN_BYTES)
        .expect("a block is smaller than the address space")
}

#[cold]
fn allocate_large(size: usize) -> NonNull<u8> {
    let layout = large_layout(size);
    // SAFETY: the layout's size is not zero.
    let block = unsafe { alloc(layout) };
    NonNull::new(block).unwrap_or_else(|| handle_alloc_error(layout))
}

/// # Safety
/// As [`SlabAllocator::free`].
#[cold]
unsafe fn free_large(block: NonNull<u8>, size: usize) {
    // SAFETY: the block came from `allocate_large`.
    unsafe { dealloc(block.as_ptr(), large_layout(size)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Rng;
    use crate::testing::resident_kb;

    #[test]
    fn blocks_of_all_sizes_keep_apart_and_leave_nothing_behind() {
        let mut slabs = SlabAllocator::new();
        let mut rng = Rng::from_seed(1);
        let mut blocks: Vec<(NonNull<u8>, usize, u8)> = Vec::new();
        for round in 0..20_000usize {
            if blocks.len() > 500 || (round > 10_000 && !blocks.is_empty()) {
                let (block, size, mark) = blocks.swap_remove(rng.below(blocks.len() as u64) as usize);
                // SAFETY: the block has `size` bytes, all written below, and is forgotten.
                unsafe {
                    assert!(
                        std::slice::from_raw_parts(block.as_ptr(), size).iter().all(|byte| *byte == mark)
                    );
                    slabs.free(block, size);
                }
            } else {
                let size = 1 + rng.below(if round % 2 == 0 { 3_000 } else { 50_000 }) as usize;
                let block = slabs.allocate(size);
                assert_eq!(block.as_ptr() as usize % BLOCK_ALIGN_BYTES, 0);
                // SAFETY: the block has `size` bytes.
                unsafe { block.as_ptr().write_bytes(round as u8, size) };
                blocks.push((block, size, round as u8));
            }
        }
        for (block, size, _) in blocks {
            // SAFETY: as above.
            unsafe { slabs.free(block, size) };
        }
        assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn memory_goes_back_to_the_system_though_something_behind_it_is_in_use() {
        let mut slabs = SlabAllocator::new();
        let fill = |slabs: &mut SlabAllocator| {
            let block = slabs.allocate(8_000);
            // SAFETY: the block has so many bytes.
            unsafe { block.as_ptr().write_bytes(1, 8_000) };
            block
        };
        let blocks: Vec<_> = (0..20_000).map(|_| fill(&mut slabs)).collect();
        let last = fill(&mut slabs);
        let full_kb = resident_kb();
        for block in blocks {
            // SAFETY: allocated above, and forgotten.
            unsafe { slabs.free(block, 8_000) };
        }
        let given_back_kb = full_kb.saturating_sub(resident_kb());
        assert!(given_back_kb > 80_000, "{given_back_kb} kB");
        // SAFETY: as above.
        unsafe { slabs.free(last, 8_000) };
    }
}
