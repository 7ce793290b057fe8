//! Slabs: runs of equally sized blocks, each with its own free list.

use std::alloc::{Layout, handle_alloc_error};
use std::ptr::{self, NonNull};

use super::drain::Drain;
use super::poison::{poison, unpoison};
use super::region::{self, NO_BLOCK, PageSize, REGION_BYTES, Region, Slab, release_memory, slab_of};
use super::size_classes::{SizeClass, SlabKind};

/// Maximum total size of the empty slabs that stay resident for reuse. Any further empty slabs are returned
/// to the OS.
const CACHED_EMPTY_BYTES_MAX: usize = 4 << 20;

/// All slabs of one slab size, covering its size classes. Dropping this frees all blocks.
pub(crate) struct Slabs<S: SlabKind> {
    /// For each class, the list of slabs with free blocks. Allocation uses the first.
    partial: S::Lists,
    /// Lists of empty slabs: `warm` slabs are still resident, and `cold` slabs have been returned to the OS.
    warm: *mut Slab,
    warm_count: usize,
    cold: *mut Slab,
    pub(super) regions: Vec<Region>,
    allocated_bytes: u64,
    slabs_in_use: usize,
    pub(super) drain: Drain,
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
            cold: ptr::null_mut(),
            regions: Vec::new(),
            allocated_bytes: 0,
            slabs_in_use: 0,
            drain: Drain::IDLE,
        }
    }

    /// Returns the total size of the live blocks.
    #[inline]
    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.allocated_bytes
    }

    /// Returns the total size of the slabs that hold at least one block.
    pub(crate) fn slab_bytes(&self) -> u64 {
        (self.slabs_in_use * S::SLAB_BYTES) as u64
    }

    /// Returns the memory of empty slabs to the OS.
    pub(crate) fn release_unused(&mut self) {
        while !self.warm.is_null() {
            // SAFETY: `warm` is non-null and points to the initialised descriptor of a mapped slab with no
            // live blocks. `&mut self` makes the access exclusive.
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
            let offset = if slab.free_head == NO_BLOCK {
                let offset = usize::from(slab.high_water) * usize::from(block_bytes);
                slab.high_water += 1;
                unpoison(slab.base.add(offset), usize::from(block_bytes));
                offset
            } else {
                let offset = usize::from(slab.free_head) * S::GRANULARITY_BYTES;
                unpoison(slab.base.add(offset), usize::from(block_bytes));
                slab.free_head = slab.base.add(offset).cast::<u16>().read();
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
            block.cast::<u16>().write(slab.free_head);
            poison(block.as_ptr(), usize::from(block_bytes));
            slab.free_head = ((block.as_ptr() as usize - slab.base as usize) / S::GRANULARITY_BYTES) as u16;
            self.allocated_bytes -= u64::from(block_bytes);
            slab.live -= 1;
            if slab.live == blocks - 1 {
                self.link_partial(slab);
            }
            if slab.live == 0 {
                self.retire_empty_slab(slab);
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

    /// Moves an empty slab to the pool of empty slabs, unless it is the only partial slab of its class. The
    /// exception keeps repeated allocation and freeing of one block from cycling its slab through the pool.
    fn retire_empty_slab(&mut self, slab: &mut Slab) {
        let was_drained = self.remove_from_drain_set(slab);
        if !was_drained {
            if slab.previous.is_null() && slab.next.is_null() {
                return;
            }
            self.unlink_partial(slab);
        }
        self.slabs_in_use -= 1;
        // SAFETY: the slab belongs to one of `self.regions`, which are mapped and exclusively borrowed, and
        // `add_slab` called `region::mark_slab_used` for it.
        unsafe {
            region::mark_slab_unused(slab);
            if was_drained {
                region::disable_huge_pages(slab);
            }
        }
        if self.warm_count < CACHED_EMPTY_BYTES_MAX / S::SLAB_BYTES {
            slab.next = self.warm;
            self.warm = slab;
            self.warm_count += 1;
        } else {
            // SAFETY: `retire_empty_slab` is called only for a slab without live blocks, and all slabs here
            // are `S::SLAB_BYTES` long.
            unsafe { release_memory(slab, S::SLAB_BYTES) };
            slab.next = self.cold;
            self.cold = slab;
        }
    }

    #[cold]
    fn add_slab(&mut self, class: usize, page_size: PageSize) -> *mut Slab {
        // SAFETY: the non-null heads of `warm` and `cold`, and the result of `new_slab`, are initialised
        // descriptors in mapped regions. `&mut self` rules out other references to them.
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
                self.new_slab(page_size).as_mut()
            }
        };
        poison(slab.base, S::SLAB_BYTES);
        slab.class = class as u16;
        slab.free_head = NO_BLOCK;
        slab.high_water = 0;
        slab.live = 0;
        self.slabs_in_use += 1;
        // SAFETY: the slab belongs to one of `self.regions`, which are mapped and exclusively borrowed.
        unsafe {
            region::mark_slab_used(slab);
            if page_size == PageSize::Regular {
                region::disable_huge_pages(slab);
            }
        }
        self.link_partial(slab);
        slab
    }

    fn new_slab(&mut self, page_size: PageSize) -> NonNull<Slab> {
        if let Some(slab) = self.regions.last_mut().and_then(|region| region.take_slab(S::SLAB_BYTES)) {
            return slab;
        }
        let slab = Region::map(self.regions.is_empty(), page_size).and_then(|region| {
            self.regions.push(region);
            self.regions.last_mut().and_then(|region| region.take_slab(S::SLAB_BYTES))
        });
        slab.unwrap_or_else(|| handle_alloc_error(Layout::new::<[u8; REGION_BYTES]>()))
    }
}
