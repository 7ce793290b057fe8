//! Regions: large memory mappings that are divided into slabs.
//!
//! A region is aligned to its own size, and its first slab holds the descriptors of all its slabs. A block's
//! descriptor is therefore found by address arithmetic, and adjacent descriptors share cache lines. Headers
//! at the start of each slab would all map to the same few cache sets.
//!
//! A partly released region stops using huge pages until it is empty. Otherwise the next access to the same
//! huge page would make the released part resident again.

use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};

use super::poison::unpoison;

/// Size and alignment of a region. Only pages that are touched become resident.
pub(crate) const REGION_BYTES: usize = 32 << 20;

/// Sentinel that terminates a slab's free list.
pub(crate) const NO_BLOCK: u16 = u16::MAX;

/// The `huge-pages` setting. It is process-wide because some slabs are shared by the whole process.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);

/// Sets whether regions mapped from now on may use huge pages. Huge pages make key access faster, but the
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
    /// Number of blocks that have ever been allocated. The memory after them is untouched and not resident.
    pub(crate) high_water: u16,
    /// Number of blocks in use.
    pub live: u16,
    /// Index of the slab's size class.
    pub class: u16,
}

/// A mapped region, from which slabs are taken one at a time.
pub(crate) struct Region {
    base: NonNull<u8>,
    slabs_taken: usize,
}

impl Region {
    /// Maps a new region, or returns `None` if the address space is exhausted.
    ///
    /// Every region except an allocator's first uses huge pages, if they are available and
    /// [enabled](use_huge_pages). The kernel frees huge pages about eight times faster, so a killed node's
    /// next incarnation soon has memory for the same data. The first region is exempt because huge pages
    /// would only inflate a node with little data. With [`PageSize::Regular`], the region uses no
    /// huge pages until it is empty again.
    pub(crate) fn map(is_first: bool, page_size: PageSize) -> Option<Region> {
        let mapping_bytes = REGION_BYTES * 2;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: the address is null and `MAP_FIXED` is not set, so the kernel creates a new mapping that
        // overlaps no existing memory.
        let mapped = unsafe {
            mmap_anonymous(ptr::null_mut(), mapping_bytes, ProtFlags::READ | ProtFlags::WRITE, flags)
        };
        let start = mapped.ok()?.cast::<u8>();
        let head_bytes = start.align_offset(REGION_BYTES);
        let base = start.wrapping_add(head_bytes);
        let tail_bytes = REGION_BYTES - head_bytes;
        // SAFETY: both ranges are page-aligned, unused parts of the mapping just created, and lie outside the
        // aligned region that is kept.
        unsafe {
            if head_bytes > 0 {
                munmap(start.cast(), head_bytes).ok()?;
            }
            if tail_bytes > 0 {
                munmap(base.wrapping_add(REGION_BYTES).cast(), tail_bytes).ok()?;
            }
        }
        let huge_pages_enabled = HUGE_PAGES.load(Ordering::Relaxed);
        let huge = huge_pages_enabled && !is_first;
        let huge_pages_disabled = !huge_pages_enabled || page_size == PageSize::Regular;
        if huge || huge_pages_disabled {
            let advice = if huge_pages_disabled { Advice::LinuxNoHugepage } else { Advice::LinuxHugepage };
            // SAFETY: the range is the region just mapped, and this advice does not change its contents. A
            // kernel without huge pages returns an error and uses normal pages.
            let _ = unsafe { madvise(base.cast(), REGION_BYTES, advice) };
        }
        let region = Region { base: NonNull::new(base)?, slabs_taken: 1 };
        // Slab 0 holds the descriptors, and its own descriptor slot holds the region's header.
        // SAFETY: `base` is aligned and writable, and nothing refers to the newly mapped region yet.
        unsafe {
            region.base.cast::<RegionHeader>().write(RegionHeader {
                slabs_in_use: 0,
                huge,
                huge_pages_disabled,
            })
        };
        Some(region)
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

    /// Takes the next unused slab, or returns `None` if the region is exhausted. `slab_bytes` must be the
    /// same on every call.
    pub(crate) fn take_slab(&mut self, slab_bytes: usize) -> Option<NonNull<Slab>> {
        assert!(size_of::<Slab>() * (REGION_BYTES / slab_bytes) <= slab_bytes);
        if self.slabs_taken == REGION_BYTES / slab_bytes {
            return None;
        }
        let index = self.slabs_taken;
        self.slabs_taken += 1;
        // SAFETY: `index` is less than the number of slabs, so the slab is inside the region and, by the
        // assertion above, its descriptor is inside slab 0. The descriptor is aligned because the region is.
        // Each index is taken only once, so nothing else refers to it.
        unsafe {
            let slab = self.base.cast::<Slab>().add(index);
            slab.write(Slab {
                next: ptr::null_mut(),
                previous: ptr::null_mut(),
                base: self.base.as_ptr().add(index * slab_bytes),
                free_head: NO_BLOCK,
                high_water: 0,
                live: 0,
                class: 0,
            });
            Some(slab)
        }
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

/// Per-region state, stored in the descriptor slot of slab 0.
#[repr(C, align(32))]
struct RegionHeader {
    slabs_in_use: u32,
    /// Whether the region uses huge pages unless `huge_pages_disabled` is set.
    huge: bool,
    /// Whether huge pages are disabled until the region is empty, because a slab was taken with
    /// [`PageSize::Regular`] or released by defragmentation. With huge pages, the kernel would make a
    /// released slab resident again, on the next access to the rest of the page or in the background.
    huge_pages_disabled: bool,
}

const _: () = assert!(size_of::<RegionHeader>() == size_of::<Slab>());

/// Returns the header and base address of the region that contains `slab`.
///
/// # Safety
/// `slab` must belong to a mapped region, and no other reference to that region's header may exist during
/// `'a`.
unsafe fn region_header<'a>(slab: &Slab) -> (&'a mut RegionHeader, *mut u8) {
    let base = slab.base.wrapping_sub(slab.base as usize & (REGION_BYTES - 1));
    // SAFETY: regions are aligned to their size, so `base` is the start of the slab's region, where
    // `Region::map` wrote the header. The caller guarantees that the region is mapped and that the access is
    // exclusive.
    (unsafe { &mut *base.cast() }, base)
}

/// Increments the region's count of slabs in use.
///
/// # Safety
/// `slab` must belong to a mapped region to which the caller has exclusive access.
pub(crate) unsafe fn mark_slab_used(slab: &Slab) {
    // SAFETY: the caller guarantees that the region is mapped. Its allocator belongs to one thread or is
    // behind a lock, and the reference ends with this statement, so it is exclusive.
    unsafe { region_header(slab) }.0.slabs_in_use += 1;
}

/// Decrements the region's count of slabs in use. When it reaches zero, huge pages are re-enabled if the
/// region originally had them.
///
/// # Safety
/// The requirements of [`mark_slab_used`] apply, and it must have been called for this slab.
pub(crate) unsafe fn mark_slab_unused(slab: &Slab) {
    // SAFETY: the caller guarantees exclusive access to a mapped region, and the reference does not outlive
    // this function.
    let (header, base) = unsafe { region_header(slab) };
    header.slabs_in_use -= 1;
    if header.slabs_in_use == 0 && header.huge_pages_disabled && header.huge {
        header.huge_pages_disabled = false;
        // SAFETY: the range is exactly this mapped region, and the advice does not change its contents.
        let _ = unsafe { madvise(base.cast(), REGION_BYTES, Advice::LinuxHugepage) };
    }
}

/// Disables huge pages for the region of `slab`, unless the region is empty.
///
/// # Safety
/// The requirements of [`mark_slab_used`] apply.
pub(crate) unsafe fn disable_huge_pages(slab: &Slab) {
    // SAFETY: the caller guarantees exclusive access to a mapped region, and the reference does not outlive
    // this function.
    let (header, base) = unsafe { region_header(slab) };
    if !header.huge_pages_disabled && header.slabs_in_use > 0 {
        header.huge_pages_disabled = true;
        // SAFETY: the range is exactly this mapped region, and the advice does not change its contents.
        let _ = unsafe { madvise(base.cast(), REGION_BYTES, Advice::LinuxNoHugepage) };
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

/// Returns the memory of an empty slab to the OS. Its address range stays mapped.
///
/// # Safety
/// The slab must have no live blocks and must be `slab_bytes` long.
pub(crate) unsafe fn release_memory(slab: &mut Slab, slab_bytes: usize) {
    // SAFETY: the slab consists of whole pages of a mapped region, and the caller guarantees that it has no
    // live blocks, so its contents can be discarded. A failure only leaves the memory resident.
    let _ = unsafe { madvise(slab.base.cast(), slab_bytes, Advice::LinuxDontNeed) };
}
