//! Regions: large memory mappings that are divided into slabs.
//!
//! A region is aligned to its own size, and its first slab holds the descriptors of all its slabs. A block's
//! descriptor is therefore found by address arithmetic, and adjacent descriptors share cache lines. Headers
//! at the start of each slab would all map to the same few cache sets.
//!
//! A partly released region stops using huge pages until it is empty. Otherwise the kernel would make the released
//! part resident again, on the next access to the same huge page or in the background.

use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::mm::{Advice, madvise, munmap};

use super::mapping::map_aligned;
use super::poison::unpoison;

/// Size and alignment of a region. Only pages that are touched become resident.
pub(crate) const REGION_BYTES: usize = 32 << 20;
/// The unit in which the resident part of a slab is counted.
pub(crate) const PAGE_BYTES: usize = 4 << 10;

/// Sentinel that terminates a slab's free list.
pub(crate) const NO_BLOCK: u16 = u16::MAX;

/// The `huge-pages` setting. It is process-wide because some slabs are shared by the whole process.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);

/// Sets whether regions that are empty now may use huge pages. Huge pages make key access faster, but the
/// first command to touch a huge page waits until the kernel has provided the whole page.
pub fn use_huge_pages(enabled: bool) {
    HUGE_PAGES.store(enabled, Ordering::Relaxed);
}

/// The kind of page in which an allocation should get memory that is not resident yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageSize {
    /// Huge pages, where the region uses them.
    Any,
    /// Regular pages, because the fault of a huge page can take milliseconds.
    Regular,
}

/// The descriptor of a slab, stored in the first slab of its region.
#[repr(C, align(32))]
pub(crate) struct Slab {
    /// Links in the list that contains this slab: the partial list of its class, or a list of empty slabs.
    pub next: *mut Slab,
    pub previous: *mut Slab,
    /// First byte of the slab.
    pub base: *mut u8,
    /// Head of the free list, as an offset from `base` in steps, or [`NO_BLOCK`]. The first two bytes of each
    /// free block link to the next.
    pub(crate) free_head: u16,
    /// Number of blocks that have been allocated since the slab was empty. The memory after them is unused.
    pub(crate) high_water: u16,
    /// Number of blocks in use.
    pub live: u16,
    /// Index of the slab's size class.
    pub class: u8,
    /// The length of the slab's resident part, in units of [`PAGE_BYTES`].
    pub resident_pages: u8,
}

impl Slab {
    #[inline]
    pub(crate) fn resident_bytes(&self) -> usize {
        usize::from(self.resident_pages) * PAGE_BYTES
    }

    /// Returns the index that the slab's region was created with.
    pub(crate) fn region_index(&self) -> usize {
        // SAFETY: a descriptor exists only in a mapped region that has handed out a slab, and `Region::start`
        // has then written the index at the region's aligned base.
        unsafe { self.base.sub(self.base.addr() % REGION_BYTES).cast::<usize>().read() }
    }
}

/// A mapped region, from which slabs are taken one at a time.
pub(crate) struct Region {
    base: NonNull<u8>,
    index: usize,
    slab_bytes: usize,
    /// The number of slabs with a descriptor, including slab 0, which holds the descriptors. It is 0 while the
    /// region is empty.
    slabs_taken: usize,
    /// The number of slabs that were taken and not given back.
    slabs_held: usize,
    /// The list of slabs that were given back.
    released: *mut Slab,
    /// Whether new pages are huge, and whether any may have been since the region was empty.
    is_huge: bool,
    was_huge: bool,
}

impl Region {
    /// Maps an allocator's region number `index`, or returns `None` if the address space is exhausted.
    pub(crate) fn map(index: usize, slab_bytes: usize) -> Option<Region> {
        assert!(size_of::<Slab>() * (REGION_BYTES / slab_bytes) <= slab_bytes);
        let (base, released) = (map_aligned(REGION_BYTES)?, ptr::null_mut());
        Some(Region {
            base,
            index,
            slab_bytes,
            slabs_taken: 0,
            slabs_held: 0,
            released,
            is_huge: false,
            was_huge: false,
        })
    }

    /// Returns the start address of the region.
    pub(crate) fn address(&self) -> usize {
        self.base.as_ptr() as usize
    }

    /// Returns the descriptors of all slabs taken so far.
    pub(crate) fn slabs(&self) -> impl Iterator<Item = *mut Slab> + use<> {
        let first = self.base.cast::<Slab>().as_ptr();
        (1..self.slabs_taken).map(move |index| first.wrapping_add(index))
    }

    /// Takes an unused slab, or returns `None` if the region is exhausted.
    pub(crate) fn take_slab(&mut self, page_size: PageSize) -> Option<NonNull<Slab>> {
        if self.slabs_taken == 0 {
            self.start(page_size);
        }
        let slab = if let Some(slab) = NonNull::new(self.released) {
            // SAFETY: the list holds initialised descriptors of this region, which nothing else refers to.
            self.released = unsafe { slab.as_ref().next };
            slab
        } else if self.slabs_taken < REGION_BYTES / self.slab_bytes {
            if page_size == PageSize::Regular {
                self.disable_huge_pages();
            }
            self.describe_next_slab()
        } else {
            return None;
        };
        self.slabs_held += 1;
        Some(slab)
    }

    /// Takes a slab back, and returns its memory to the OS.
    ///
    /// # Safety
    /// `slab` must have been taken from this region, must have no live blocks, and must not be used afterwards.
    pub(crate) unsafe fn release_slab(&mut self, slab: NonNull<Slab>) {
        self.slabs_held -= 1;
        if self.slabs_held == 0 {
            // SAFETY: the region holds no data, and its descriptors are written again before their next use.
            let _ = unsafe { madvise(self.base.as_ptr().cast(), REGION_BYTES, Advice::LinuxDontNeed) };
            (self.slabs_taken, self.released) = (0, ptr::null_mut());
            return;
        }
        // SAFETY: the caller gives up the descriptor, and guarantees that the slab holds no data.
        unsafe {
            self.release_tail(&mut *slab.as_ptr(), 0);
            (*slab.as_ptr()).next = std::mem::replace(&mut self.released, slab.as_ptr());
        }
    }

    /// Returns the pages of a slab after its first `kept_bytes` to the OS.
    ///
    /// # Safety
    /// `slab` must belong to this region, and must hold no block or free-list link after `kept_bytes`.
    pub(crate) unsafe fn release_tail(&mut self, slab: &mut Slab, kept_bytes: usize) {
        let kept_bytes = kept_bytes.next_multiple_of(rustix::param::page_size());
        self.disable_huge_pages();
        // SAFETY: the range consists of whole pages of the slab that hold no data. A failure only leaves the
        // memory resident.
        unsafe {
            let (start, bytes) = (slab.base.add(kept_bytes).cast(), self.slab_bytes - kept_bytes);
            if self.was_huge {
                // This splits a huge page. Otherwise a cgroup is charged for all of it until memory runs out.
                let _ = madvise(start, bytes, Advice::LinuxCold);
            }
            let _ = madvise(start, bytes, Advice::LinuxDontNeed);
        }
        slab.resident_pages = slab.resident_pages.min((kept_bytes / PAGE_BYTES) as u8);
    }

    /// Prepares an empty region.
    ///
    /// Every region except an allocator's first uses huge pages, if they are available and
    /// [enabled](use_huge_pages). The kernel frees huge pages about eight times faster, so a killed node's
    /// next incarnation soon has memory for the same data. The first region is exempt because huge pages
    /// would only inflate a node with little data.
    fn start(&mut self, page_size: PageSize) {
        let is_huge = self.index > 0 && page_size == PageSize::Any && HUGE_PAGES.load(Ordering::Relaxed);
        self.advise(is_huge);
        (self.slabs_taken, self.was_huge) = (1, self.is_huge);
        // SAFETY: the descriptor slot of slab 0 is aligned, mapped and otherwise unused.
        unsafe { self.base.cast::<usize>().write(self.index) };
    }

    fn describe_next_slab(&mut self) -> NonNull<Slab> {
        let index = self.slabs_taken;
        self.slabs_taken += 1;
        // SAFETY: `index` is less than the number of slabs, so the slab is inside the region and, by the
        // assertion in `map`, its descriptor is inside slab 0. The descriptor is aligned because the region is.
        // Each index is taken only once until the region is empty, so nothing else refers to it.
        unsafe {
            let slab = self.base.cast::<Slab>().add(index);
            slab.write(Slab {
                next: ptr::null_mut(),
                previous: ptr::null_mut(),
                base: self.base.as_ptr().add(index * self.slab_bytes),
                free_head: NO_BLOCK,
                high_water: 0,
                live: 0,
                class: 0,
                resident_pages: if self.is_huge { (self.slab_bytes / PAGE_BYTES) as u8 } else { 0 },
            });
            slab
        }
    }

    /// Stops using huge pages, and releases the part of the last one that no slab has taken.
    fn disable_huge_pages(&mut self) {
        if self.is_huge {
            self.advise(false);
            let taken_bytes = self.slabs_taken * self.slab_bytes;
            // SAFETY: the range is the end of this region, and holds no data.
            let _ = unsafe {
                madvise(
                    self.base.as_ptr().add(taken_bytes).cast(),
                    REGION_BYTES - taken_bytes,
                    Advice::LinuxDontNeed,
                )
            };
        }
    }

    fn advise(&mut self, is_huge: bool) {
        let advice = if is_huge { Advice::LinuxHugepage } else { Advice::LinuxNoHugepage };
        // SAFETY: the range is exactly this mapped region, and the advice does not change its contents. A kernel
        // without huge pages returns an error and uses regular pages.
        self.is_huge = unsafe { madvise(self.base.as_ptr().cast(), REGION_BYTES, advice) }.is_ok() && is_huge;
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // A later mapping may reuse these addresses.
        unpoison(self.base.as_ptr(), REGION_BYTES);
        // SAFETY: `map` created this mapping with this address and size, and its owner no longer uses any
        // block in it. A failure would only leak address space, so it is ignored.
        let _ = unsafe { munmap(self.base.as_ptr().cast(), REGION_BYTES) };
    }
}

/// Returns the descriptor of the slab that contains `block`.
///
/// # Safety
/// `block` must be in a mapped region whose slabs are `slab_bytes` long.
#[inline]
pub(crate) unsafe fn slab_of(block: NonNull<u8>, slab_bytes: usize) -> NonNull<Slab> {
    let offset = block.as_ptr() as usize & (REGION_BYTES - 1);
    // SAFETY: the region is aligned to its size, so subtracting `offset` gives its base. The descriptor array
    // starts there and has one element per slab, so the index is in bounds.
    unsafe { block.sub(offset).cast::<Slab>().add(offset / slab_bytes) }
}
