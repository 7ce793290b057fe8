//! Slabs: runs of equally sized blocks, each with its own free list.

use std::alloc::{Layout, handle_alloc_error};
use std::ptr::{self, NonNull};

use super::corruption::abort_on_invalid_link;
use super::drain::Drain;
use super::heap;
use super::poison::{poison, unpoison};
#[cfg(feature = "asan")]
use super::quarantine::Quarantine;
use super::region::{NO_BLOCK, PAGE_BYTES, PageSize, REGION_BYTES, Region, Slab, slab_of};
use super::residency::slab_cache_limit_bytes;
use super::size_classes::{SizeClass, SlabKind};

/// All slabs of one slab size, covering its size classes. Dropping this frees all blocks.
pub(crate) struct Slabs<S: SlabKind> {
    /// For each class, the list of slabs with free blocks. Allocation uses the first.
    partial: S::Lists,
    /// The list of empty slabs that are still resident.
    warm: *mut Slab,
    warm_count: usize,
    pub(super) regions: Vec<Region>,
    /// The regions before this index have no slab left.
    first_open_region: usize,
    allocated_bytes: u64,
    /// The resident memory of the slabs that hold at least one block.
    pub(super) resident_bytes: u64,
    pub(super) drain: Drain,
    #[cfg(feature = "asan")]
    quarantine: Quarantine<64>,
}

// SAFETY: every raw pointer refers to a region that this value owns exclusively, so all of the memory moves
// with it to the other thread.
unsafe impl<S: SlabKind> Send for Slabs<S> {}

impl<S: SlabKind> Slabs<S> {
    /// Creates an empty set of slabs.
    pub(crate) const fn new() -> Self {
        Self {
            partial: S::EMPTY_LISTS,
            warm: ptr::null_mut(),
            warm_count: 0,
            regions: Vec::new(),
            first_open_region: 0,
            allocated_bytes: 0,
            resident_bytes: 0,
            drain: Drain::IDLE,
            #[cfg(feature = "asan")]
            quarantine: Quarantine::EMPTY,
        }
    }

    /// Returns the total size of the live blocks.
    #[inline]
    pub(crate) fn allocated_bytes(&self) -> u64 {
        #[cfg(feature = "asan")]
        return self.allocated_bytes - self.quarantine.bytes() as u64;
        #[cfg(not(feature = "asan"))]
        self.allocated_bytes
    }

    /// Returns the memory of empty slabs to the OS.
    pub(crate) fn release_unused(&mut self) {
        #[cfg(feature = "asan")]
        self.flush_quarantine();
        while self.release_warm_slab() {}
    }

    #[cfg(feature = "asan")]
    pub(super) fn flush_quarantine(&mut self) {
        while let Some((block, size)) = self.quarantine.pop() {
            // SAFETY: `free` queued the block with its size, and did not recycle it.
            unsafe { self.recycle(block, size) };
        }
    }

    /// Allocates an uninitialised block of at least `size` bytes, which must be in the range that these slabs
    /// serve.
    #[inline]
    pub(crate) fn allocate(&mut self, size: usize) -> NonNull<u8> {
        let class = S::class_of(size);
        let mut slab = self.partial[class];
        if slab.is_null() {
            slab = self.add_slab(class, PageSize::Any);
        }
        let SizeClass { block_bytes, blocks } = S::class(class);
        self.allocated_bytes += u64::from(block_bytes);
        // SAFETY: a slab in a `partial` list is mapped, has an initialised descriptor, and has a free block,
        // so `offset` is inside the slab. A block on the free list starts with the link that `free` wrote.
        // `&mut self` makes the access to the descriptor exclusive.
        unsafe {
            let slab = &mut *slab;
            let used_bytes = usize::from(slab.high_water) * (usize::from(block_bytes) + S::REDZONE_BYTES);
            let offset = if slab.free_head == NO_BLOCK {
                let offset = used_bytes;
                slab.high_water += 1;
                let end = offset + usize::from(block_bytes);
                if end > slab.resident_bytes() {
                    self.resident_bytes += (end.next_multiple_of(PAGE_BYTES) - slab.resident_bytes()) as u64;
                    slab.resident_pages = end.div_ceil(PAGE_BYTES) as u8;
                }
                unpoison(slab.base.add(offset), usize::from(block_bytes));
                offset
            } else {
                let offset = usize::from(slab.free_head) * S::GRANULARITY_BYTES;
                unpoison(slab.base.add(offset), usize::from(block_bytes));
                slab.free_head = slab.base.add(offset).cast::<u16>().read();
                if slab.free_head != NO_BLOCK
                    && usize::from(slab.free_head) * S::GRANULARITY_BYTES >= used_bytes
                {
                    abort_on_invalid_link(slab.base.addr() + offset);
                }
                offset
            };
            slab.live += 1;
            if slab.live == blocks {
                self.unlink_partial(slab);
            }
            NonNull::new_unchecked(slab.base.add(offset))
        }
    }

    /// Ensures that the next allocation of `size` bytes does not fault in a huge page.
    pub(crate) fn prepare_regular_pages(&mut self, size: usize) {
        let class = S::class_of(size);
        if self.partial[class].is_null() {
            self.add_slab(class, PageSize::Regular);
        }
    }

    /// Frees a block.
    ///
    /// # Safety
    /// `block` must be a live block that these slabs returned for a size of the same class. It must not be
    /// used afterwards.
    #[inline]
    pub(crate) unsafe fn free(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the caller gives up a live block, and the quarantine returns each block once, with its size.
        unsafe {
            // A draining slab reuses no blocks, and must become empty.
            #[cfg(feature = "asan")]
            if !self.is_in_draining_slab(block) {
                let block_bytes = usize::from(S::class(S::class_of(size)).block_bytes);
                if let Some((block, size)) = self.quarantine.exchange(block, block_bytes) {
                    self.recycle(block, size);
                }
                return;
            }
            self.recycle(block, size);
        }
    }

    /// Adds a block to the free list of its slab. The requirements of [`Slabs::free`] apply.
    #[inline]
    unsafe fn recycle(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the caller guarantees that `block` is a live block of these slabs, so its descriptor is
        // valid, and `&mut self` makes the access exclusive. The block is aligned and no longer used, so its
        // first two bytes can hold the free-list link.
        unsafe {
            let slab = slab_of(block, S::SLAB_BYTES).as_mut();
            let class = usize::from(slab.class);
            debug_assert_eq!(
                class,
                S::class_of(size),
                "block was freed with a different size class than it was allocated with"
            );
            let SizeClass { block_bytes, blocks } = S::class(class);
            unpoison(block.as_ptr(), size_of::<u16>());
            block.cast::<u16>().write(slab.free_head);
            poison(block.as_ptr(), usize::from(block_bytes));
            slab.free_head = ((block.as_ptr() as usize - slab.base as usize) / S::GRANULARITY_BYTES) as u16;
            self.allocated_bytes -= u64::from(block_bytes);
            slab.live -= 1;
            if slab.live == blocks - 1 {
                self.link_partial(slab);
            }
            if slab.live == 0 {
                self.retire_empty_slab(NonNull::from(slab));
            }
        }
    }

    /// Pushes a slab onto the front of its class's partial list. A slab that just got its first free block is
    /// nearly full, so it is refilled first, which gives emptier slabs time to empty.
    pub(super) fn link_partial(&mut self, slab: &mut Slab) {
        let head = &mut self.partial[usize::from(slab.class)];
        slab.previous = ptr::null_mut();
        slab.next = *head;
        if !slab.next.is_null() {
            // SAFETY: `next` is the non-null former head of the list, so it is a valid descriptor. It does
            // not alias `slab`, which was not in any list.
            unsafe { (*slab.next).previous = slab };
        }
        *head = slab;
    }

    pub(super) fn unlink_partial(&mut self, slab: &mut Slab) {
        // SAFETY: `slab` is in a partial list, so its non-null neighbours are valid descriptors that are
        // distinct from it. `&mut self` rules out other references to them.
        unsafe {
            if slab.previous.is_null() {
                self.partial[usize::from(slab.class)] = slab.next;
            } else {
                (*slab.previous).next = slab.next;
            }
            if !slab.next.is_null() {
                (*slab.next).previous = slab.previous;
            }
        }
    }

    /// Moves a slab that has just become empty to the pool of empty slabs.
    fn retire_empty_slab(&mut self, mut slab: NonNull<Slab>) {
        // SAFETY: the caller passes a descriptor of these slabs, and `&mut self` rules out other references.
        let descriptor = unsafe { slab.as_mut() };
        if !self.remove_from_drain_set(descriptor) {
            self.unlink_partial(descriptor);
        }
        self.resident_bytes -= descriptor.resident_bytes() as u64;
        // One slab always stays, so that repeatedly allocating and freeing a block makes no system calls.
        let count_max = (slab_cache_limit_bytes() / S::SLAB_BYTES).max(1);
        // Releasing two makes the pool follow a lowered limit.
        for _ in 0..2 {
            if self.warm_count >= count_max {
                self.release_warm_slab();
            }
        }
        descriptor.next = std::mem::replace(&mut self.warm, slab.as_ptr());
        self.warm_count += 1;
    }

    /// Returns the memory of an empty slab to the OS. Returns false if none is resident.
    fn release_warm_slab(&mut self) -> bool {
        let Some(slab) = self.pop_warm_slab() else { return false };
        // SAFETY: the slab has no live blocks and is in no list, and its index names the region that it came from.
        unsafe {
            let index = slab.as_ref().region_index();
            self.regions[index].release_slab(slab);
            self.first_open_region = self.first_open_region.min(index);
        }
        true
    }

    fn pop_warm_slab(&mut self) -> Option<NonNull<Slab>> {
        let slab = NonNull::new(self.warm)?;
        // SAFETY: the list holds initialised descriptors in mapped regions.
        self.warm = unsafe { slab.as_ref().next };
        self.warm_count -= 1;
        Some(slab)
    }

    #[cold]
    fn add_slab(&mut self, class: usize, page_size: PageSize) -> *mut Slab {
        let mut slab = self.pop_warm_slab().unwrap_or_else(|| self.new_slab(page_size));
        // SAFETY: both sources return an initialised descriptor in a mapped region that is in no list.
        let slab = unsafe { slab.as_mut() };
        poison(slab.base, S::SLAB_BYTES);
        slab.class = class as u8;
        slab.free_head = NO_BLOCK;
        slab.high_water = 0;
        slab.live = 0;
        self.resident_bytes += slab.resident_bytes() as u64;
        self.link_partial(slab);
        slab
    }

    /// Takes a slab from the first region that has one, which gives the later regions time to empty.
    fn new_slab(&mut self, page_size: PageSize) -> NonNull<Slab> {
        heap::make_room(S::SLAB_BYTES);
        loop {
            if self.first_open_region == self.regions.len() {
                let region = Region::map(self.regions.len(), S::SLAB_BYTES);
                self.regions
                    .push(region.unwrap_or_else(|| handle_alloc_error(Layout::new::<[u8; REGION_BYTES]>())));
            }
            match self.regions[self.first_open_region].take_slab(page_size) {
                Some(slab) => return slab,
                None => self.first_open_region += 1,
            }
        }
    }
}
