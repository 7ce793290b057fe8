//! The slab allocator for entries, collection nodes and table arrays.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;

use super::drain::DrainSelection;
use super::size_classes::{MEDIUM_BYTES_MAX, MediumSlabs, SMALL_BYTES_MAX, SlabKind, SmallSlabs};
use super::slab::Slabs;

/// Alignment of every block.
const BLOCK_ALIGN_BYTES: usize = 8;

/// Allocates blocks of up to 32 KiB from slabs with fixed size classes, and larger blocks from the heap.
///
/// Freed memory is returned to the OS one slab at a time, once a slab is empty.
///
/// Blocks have no header, so the caller passes the size to `free`. An allocator belongs to one engine and
/// thread. Dropping it frees all slab blocks, but not the larger blocks.
pub struct SlabAllocator {
    small: Slabs<SmallSlabs>,
    medium: Slabs<MediumSlabs>,
    relocation: Relocation,
}

/// The budget and counters for moving blocks out of draining slabs.
#[derive(Default)]
struct Relocation {
    /// Remaining budget in bytes. `budget_exhausted` is set when a move is skipped because the budget is
    /// exhausted.
    budget_bytes: usize,
    budget_exhausted: bool,
    /// Total number of blocks moved.
    count: u64,
}

impl Default for SlabAllocator {
    fn default() -> Self {
        Self::new()
    }
}

impl SlabAllocator {
    /// Creates an allocator without allocating any memory.
    pub const fn new() -> Self {
        let relocation = Relocation { budget_bytes: 0, budget_exhausted: false, count: 0 };
        Self { small: Slabs::new(), medium: Slabs::new(), relocation }
    }

    /// Returns the actual block size for a request of `size` bytes. Requests with the same result can use the
    /// same block.
    #[inline]
    pub fn usable_bytes(size: usize) -> usize {
        if size <= SMALL_BYTES_MAX {
            usize::from(SmallSlabs::class(SmallSlabs::class_of(size)).block_bytes)
        } else if size <= MEDIUM_BYTES_MAX {
            usize::from(MediumSlabs::class(MediumSlabs::class_of(size)).block_bytes)
        } else {
            // The heap adds a one-word header and rounds the total up to a multiple of two words.
            (size + 8).next_multiple_of(16) - 8
        }
    }

    /// Returns the total size of the live slab blocks. Larger blocks are excluded, because they are counted
    /// as heap.
    #[inline]
    pub fn allocated_bytes(&self) -> u64 {
        self.small.allocated_bytes() + self.medium.allocated_bytes()
    }

    /// Returns the resident memory of the slabs that hold at least one block.
    pub fn slab_bytes(&self) -> u64 {
        self.small.resident_bytes + self.medium.resident_bytes
    }

    /// Returns the free resident bytes within the slabs that are in use.
    pub fn unused_bytes(&self) -> u64 {
        self.slab_bytes().saturating_sub(self.allocated_bytes())
    }

    /// Returns the memory of empty slabs to the OS.
    pub fn release_unused(&mut self) {
        self.small.release_unused();
        self.medium.release_unused();
    }

    /// Starts draining sparsely used slabs; see [`drain`](super::drain).
    pub fn begin_drain(&mut self, selection: DrainSelection) {
        self.small.begin_drain(selection);
        self.medium.begin_drain(selection);
    }

    /// Continues selecting slabs to drain. Returns true when the selection is complete.
    pub fn drain_selection_step(&mut self) -> bool {
        self.small.drain_selection_step() && self.medium.drain_selection_step()
    }

    /// Continues to restore normal use of the slabs that were not emptied. Returns true when done.
    pub fn end_drain_step(&mut self) -> bool {
        self.small.end_drain_step() && self.medium.end_drain_step()
    }

    /// Returns the resident memory that the last round has freed.
    pub fn reclaimed_bytes(&self) -> u64 {
        self.small.drain.reclaimed_bytes + self.medium.drain.reclaimed_bytes
    }

    /// Resets the relocation budget to about `bytes`.
    pub fn set_relocation_budget(&mut self, bytes: usize) {
        (self.relocation.budget_bytes, self.relocation.budget_exhausted) = (bytes, false);
    }

    /// Whether a move was skipped for lack of budget since the budget was last reset.
    #[inline]
    pub fn relocation_budget_exhausted(&self) -> bool {
        self.relocation.budget_exhausted
    }

    /// Returns the total number of blocks moved.
    pub fn relocated_count(&self) -> u64 {
        self.relocation.count
    }

    /// Moves a block if it is in a draining slab. `update_pointers` is called with the new address while the
    /// old block is still valid. Returns false if the block was not moved.
    ///
    /// # Safety
    /// `block` must be a live block from this allocator, and `update_pointers` must update every pointer to
    /// it.
    #[inline]
    pub unsafe fn relocate(&mut self, block: NonNull<u8>, update_pointers: impl FnOnce(NonNull<u8>)) -> bool {
        let is_small = self.small.is_in_draining_slab(block);
        if !is_small && !self.medium.is_in_draining_slab(block) {
            return false;
        }
        if self.relocation.budget_bytes == 0 {
            self.relocation.budget_exhausted = true;
            return false;
        }
        // SAFETY: the caller guarantees that `block` is live and that `update_pointers` updates every pointer
        // to it. The checks above show that `block` is in one of the slabs on which `relocate` is called.
        let bytes = unsafe {
            if is_small {
                self.small.relocate(block, update_pointers)
            } else {
                self.medium.relocate(block, update_pointers)
            }
        };
        self.relocation.budget_bytes = self.relocation.budget_bytes.saturating_sub(bytes);
        self.relocation.count += 1;
        true
    }

    /// Allocates an uninitialised, 8-byte aligned block of at least `size` bytes. `size` must not be zero.
    #[inline]
    pub fn allocate(&mut self, size: usize) -> NonNull<u8> {
        debug_assert!(size > 0);
        if size <= SMALL_BYTES_MAX {
            return self.small.allocate(size);
        }
        self.allocate_medium_or_large(size)
    }

    /// Ensures that the next allocation of `size` bytes does not fault in a huge page.
    pub(crate) fn prepare_regular_pages(&mut self, size: usize) {
        if size <= SMALL_BYTES_MAX {
            self.small.prepare_regular_pages(size);
        } else if size <= MEDIUM_BYTES_MAX {
            self.medium.prepare_regular_pages(size);
        }
    }

    #[inline(never)]
    fn allocate_medium_or_large(&mut self, size: usize) -> NonNull<u8> {
        if size <= MEDIUM_BYTES_MAX { self.medium.allocate(size) } else { allocate_large(size) }
    }

    /// Frees a block.
    ///
    /// # Safety
    /// `block` must be a live block that this allocator returned for a size with the same
    /// [`usable_bytes`](Self::usable_bytes) as `size`. It must not be used afterwards.
    #[inline]
    pub unsafe fn free(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the caller guarantees that `block` is live and was allocated here with the same usable
        // size. Sizes with the same usable size take the same branch as in `allocate`, so the block returns
        // to where it came from.
        unsafe {
            if size <= SMALL_BYTES_MAX {
                self.small.free(block, size);
            } else {
                self.free_medium_or_large(block, size);
            }
        }
    }

    /// # Safety
    /// The requirements of [`SlabAllocator::free`] apply, and `size` must exceed `SMALL_BYTES_MAX`.
    #[inline(never)]
    unsafe fn free_medium_or_large(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: `block` is live and was allocated here with the same usable size, so this branch matches
        // the branch that `allocate_medium_or_large` took for this block.
        unsafe {
            if size <= MEDIUM_BYTES_MAX {
                self.medium.free(block, size);
            } else {
                free_large(block, size);
            }
        }
    }
}

/// Returns the layout of a heap block. All sizes with the same usable size have the same layout.
fn large_layout(size: usize) -> Layout {
    Layout::from_size_align(SlabAllocator::usable_bytes(size), BLOCK_ALIGN_BYTES)
        .expect("block size fits in the address space")
}

#[cold]
fn allocate_large(size: usize) -> NonNull<u8> {
    let layout = large_layout(size);
    // SAFETY: the size exceeds `MEDIUM_BYTES_MAX`, so the layout is not zero-sized.
    let block = unsafe { alloc(layout) };
    NonNull::new(block).unwrap_or_else(|| handle_alloc_error(layout))
}

/// # Safety
/// The requirements of [`SlabAllocator::free`] apply, and `size` must exceed `MEDIUM_BYTES_MAX`.
#[cold]
unsafe fn free_large(block: NonNull<u8>, size: usize) {
    // SAFETY: `block` is a live block from `allocate_large` with the same usable size, so `large_layout`
    // returns the layout it was allocated with.
    unsafe { dealloc(block.as_ptr(), large_layout(size)) }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;
    use pycluster_testing::resident_kb;

    use super::*;
    use crate::region::REGION_BYTES;

    #[test]
    fn blocks_of_all_sizes_do_not_overlap_or_leak() {
        let mut slabs = SlabAllocator::new();
        let mut rng = Rng::from_seed(1);
        let mut blocks: Vec<(NonNull<u8>, usize, u8)> = Vec::new();
        for round in 0..20_000usize {
            if blocks.len() > 500 || (round > 10_000 && !blocks.is_empty()) {
                let (block, size, mark) = blocks.swap_remove(rng.next_below(blocks.len() as u64) as usize);
                // SAFETY: the block was allocated with `size` bytes and fully initialised. It was just
                // removed from `blocks`, so it is freed only once.
                unsafe {
                    assert!(
                        std::slice::from_raw_parts(block.as_ptr(), size).iter().all(|byte| *byte == mark)
                    );
                    slabs.free(block, size);
                }
            } else {
                let size = 1 + rng.next_below(if round % 2 == 0 { 3_000 } else { 50_000 }) as usize;
                let block = slabs.allocate(size);
                assert_eq!(block.as_ptr() as usize % BLOCK_ALIGN_BYTES, 0);
                // SAFETY: the block was just allocated with `size` bytes.
                unsafe { block.as_ptr().write_bytes(round as u8, size) };
                blocks.push((block, size, round as u8));
            }
        }
        for (block, size, _) in blocks {
            // SAFETY: each remaining block is live, was allocated from `slabs` with `size`, and is freed only
            // once.
            unsafe { slabs.free(block, size) };
        }
        assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn prepared_allocations_use_regular_pages_in_current_and_new_regions() {
        const SIZE: usize = MEDIUM_BYTES_MAX;
        let mut slabs = SlabAllocator::new();
        for _ in 0..3 * REGION_BYTES / 2 / SIZE {
            slabs.allocate(SIZE);
        }
        let mut allocate = |_| {
            slabs.prepare_regular_pages(SIZE);
            slabs.allocate(SIZE).as_ptr() as usize
        };
        let addresses: Vec<usize> = (0..REGION_BYTES / SIZE).map(&mut allocate).collect();
        let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        for address in [addresses[0], addresses[addresses.len() - 1]] {
            let is_mapping = |line: &str| {
                let mut bounds = line.split(['-', ' ']).map_while(|hex| usize::from_str_radix(hex, 16).ok());
                bounds.next().zip(bounds.next()).is_some_and(|(start, end)| (start..end).contains(&address))
            };
            let mut lines = smaps.lines().skip_while(|line| !is_mapping(line));
            let flags = lines.find(|line| line.starts_with("VmFlags:")).unwrap();
            assert!(!flags.contains(" hg"), "the mapping has MADV_HUGEPAGE: {flags}");
        }
    }

    #[test]
    fn freed_memory_is_returned_to_the_os_despite_heap_fragmentation() {
        let mut slabs = SlabAllocator::new();
        let fill = |slabs: &mut SlabAllocator| {
            let block = slabs.allocate(8_000);
            // SAFETY: the block was just allocated with 8,000 bytes.
            unsafe { block.as_ptr().write_bytes(1, 8_000) };
            block
        };
        let blocks: Vec<_> = (0..20_000).map(|_| fill(&mut slabs)).collect();
        let last = fill(&mut slabs);
        let full_kb = resident_kb();
        for block in blocks {
            // SAFETY: `fill` allocated each block from `slabs` with this size, and the loop frees each one
            // once.
            unsafe { slabs.free(block, 8_000) };
        }
        let released_kb = full_kb.saturating_sub(resident_kb());
        assert!(released_kb > 80_000, "only {released_kb} kB were released");
        // SAFETY: `fill` allocated `last` from `slabs` with this size, and it has not been freed yet.
        unsafe { slabs.free(last, 8_000) };
    }
}
