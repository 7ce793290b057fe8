//! Slabs of equal blocks.

use std::alloc::{Layout, handle_alloc_error};
use std::ptr::{self, NonNull};

use super::classes::{SizeClass, Sizes};
use super::drain::Drain;
use super::region::{self, NO_BLOCK, REGION_BYTES, Region, Slab, release_memory, slab_of};

/// Bytes of empty slabs whose memory is kept for the next use; what becomes empty beyond them goes back to the system.
const WARM_BYTES_MAX: usize = 4 << 20;

/// Slabs of one size, with blocks of the sizes that are cut from them. Dropping them frees all blocks.
pub struct Slabs<S: Sizes> {
    /// By class: the slabs with free blocks; allocation takes from the first.
    partial: S::Lists,
    /// Empty slabs with resident memory, and those without.
    warm: *mut Slab,
    warm_count: usize,
    cold: *mut Slab,
    pub(super) regions: Vec<Region>,
    allocated_bytes: u64,
    slabs_in_use: usize,
    pub(super) drain: Drain,
}

// SAFETY: all pointers lead into the allocator's own regions, which no other thread knows of.
unsafe impl<S: Sizes> Send for Slabs<S> {}

impl<S: Sizes> Slabs<S> {
    /// No slabs yet.
    pub const fn new() -> Self {
        Self {
            partial: S::EMPTY_LISTS,
            warm: ptr::null_mut(),
            warm_count: 0,
            cold: ptr::null_mut(),
            regions: Vec::new(),
            allocated_bytes: 0,
            slabs_in_use: 0,
            drain: Drain::IDLE,
        }
    }

    /// Bytes in blocks that are in use.
    #[inline]
    pub fn allocated_bytes(&self) -> u64 {
        self.allocated_bytes
    }

    /// Bytes of the slabs that hold at least one block.
    pub fn slab_bytes(&self) -> u64 {
        (self.slabs_in_use * S::SLAB_BYTES) as u64
    }

    /// Give the memory of empty slabs back to the system.
    pub fn release_unused(&mut self) {
        while !self.warm.is_null() {
            // SAFETY: slabs in the list of empty ones are mapped and described, and no block of them is in use.
            unsafe {
                let slab = &mut *self.warm;
                self.warm = slab.next;
                release_memory(slab, S::SLAB_BYTES);
                slab.next = self.cold;
                self.cold = slab;
            }
        }
        self.warm_count = 0;
    }

    /// A block of at least `size` bytes, which is one of the sizes served here, with undefined contents.
    #[inline]
    pub fn allocate(&mut self, size: usize) -> NonNull<u8> {
        let class = S::class_of(size);
        let mut slab = self.partial[class];
        if slab.is_null() {
            slab = self.add_slab(class);
        }
        let SizeClass { block_bytes, blocks } = S::class(class);
        self.allocated_bytes += u64::from(block_bytes);
        // SAFETY: slabs in a `partial` list are mapped and described, have a free block, and nothing else holds a
        // reference to the description while `self` is borrowed.
        unsafe {
            let slab = &mut *slab;
            let offset = if slab.free == NO_BLOCK {
                let offset = usize::from(slab.fresh) * usize::from(block_bytes);
                slab.fresh += 1;
                offset
            } else {
                let offset = usize::from(slab.free) * S::STEP_BYTES;
                slab.free = slab.base.add(offset).cast::<u16>().read();
                offset
            };
            slab.live += 1;
            if slab.live == blocks {
                self.unlink_partial(slab);
            }
            NonNull::new_unchecked(slab.base.add(offset))
        }
    }

    /// Give a block back.
    ///
    /// # Safety
    /// `block` came from `allocate` of these slabs with a size of the same class, has not been freed since, and is not
    /// used afterwards.
    #[inline]
    pub unsafe fn free(&mut self, block: NonNull<u8>, size: usize) {
        // SAFETY: the block came from a slab of ours, whose description nothing else refers to.
        unsafe {
            let slab = slab_of(block, S::SLAB_BYTES).as_mut();
            let class = usize::from(slab.class);
            debug_assert_eq!(
                class,
                S::class_of(size),
                "a block was freed with another size than it was allocated with"
            );
            let SizeClass { block_bytes, blocks } = S::class(class);
            block.cast::<u16>().write(slab.free);
            slab.free = ((block.as_ptr() as usize - slab.base as usize) / S::STEP_BYTES) as u16;
            self.allocated_bytes -= u64::from(block_bytes);
            slab.live -= 1;
            if slab.live == blocks - 1 {
                self.link_partial(slab);
            }
            if slab.live == 0 {
                self.retire(slab);
            }
        }
    }

    /// Put a slab that just got its first free block at the head of its class: being nearly full, it fills up again
    /// first, while emptier ones, behind it, get the time to become empty.
    pub(super) fn link_partial(&mut self, slab: &mut Slab) {
        let head = &mut self.partial[usize::from(slab.class)];
        slab.previous = ptr::null_mut();
        slab.next = *head;
        if !slab.next.is_null() {
            // SAFETY: listed slabs are mapped and described, and `next` is not `slab`, which was in no list.
            unsafe { (*slab.next).previous = slab };
        }
        *head = slab;
    }

    pub(super) fn unlink_partial(&mut self, slab: &mut Slab) {
        // SAFETY: the neighbours in a list are mapped, described and other slabs than this one.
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

    /// Take an empty slab out of its class, unless it is the class's only one with free blocks: one block that comes
    /// and goes should not take its slab to the pool and back every time.
    fn retire(&mut self, slab: &mut Slab) {
        let was_drained = self.leave_drain(slab);
        if !was_drained {
            if slab.previous.is_null() && slab.next.is_null() {
                return;
            }
            self.unlink_partial(slab);
        }
        self.slabs_in_use -= 1;
        // SAFETY: the slab lies in a region of ours.
        unsafe {
            region::leave(slab);
            if was_drained {
                region::use_small_pages(slab);
            }
        }
        if self.warm_count < WARM_BYTES_MAX / S::SLAB_BYTES {
            slab.next = self.warm;
            self.warm = slab;
            self.warm_count += 1;
        } else {
            // SAFETY: no block of the slab is in use.
            unsafe { release_memory(slab, S::SLAB_BYTES) };
            slab.next = self.cold;
            self.cold = slab;
        }
    }

    #[cold]
    fn add_slab(&mut self, class: usize) -> *mut Slab {
        // SAFETY: slabs in the lists of empty ones, and those new from a region, are mapped and described, and nothing
        // else refers to them.
        let slab = unsafe {
            if !self.warm.is_null() {
                let slab = &mut *self.warm;
                self.warm = slab.next;
                self.warm_count -= 1;
                slab
            } else if !self.cold.is_null() {
                let slab = &mut *self.cold;
                self.cold = slab.next;
                slab
            } else {
                self.new_slab().as_mut()
            }
        };
        slab.class = class as u16;
        slab.free = NO_BLOCK;
        slab.fresh = 0;
        slab.live = 0;
        self.slabs_in_use += 1;
        // SAFETY: the slab lies in a region of ours.
        unsafe { region::enter(slab) };
        self.link_partial(slab);
        slab
    }

    fn new_slab(&mut self) -> NonNull<Slab> {
        if let Some(slab) = self.regions.last_mut().and_then(|region| region.take_slab(S::SLAB_BYTES)) {
            return slab;
        }
        let slab = Region::map(self.regions.is_empty()).and_then(|region| {
            self.regions.push(region);
            self.regions.last_mut().and_then(|region| region.take_slab(S::SLAB_BYTES))
        });
        slab.unwrap_or_else(|| handle_alloc_error(Layout::new::<[u8; REGION_BYTES]>()))
    }
}
