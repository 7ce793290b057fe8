//! Regions: large stretches of address space that are cut into slabs.
//!
//! A region is aligned to its own size and keeps the descriptions of all its slabs in its first slab. So the way from
//! a block to its slab's description is arithmetic, and the descriptions of neighbouring slabs share cache lines; a
//! header at every slab's start would put all of them into the same few sets of the cache.

use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};

/// Bytes of a region, and its alignment. Only what is touched becomes resident.
pub const REGION_BYTES: usize = 32 << 20;

/// No block: the end of a slab's list of free blocks.
pub const NO_BLOCK: u16 = u16::MAX;

/// The setting `huge-pages`. It is the process's, as some slabs are.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);

/// Whether regions that are mapped from now on may have huge pages. Keys are reached sooner in those, but the command that
/// touches one first waits until the system has all of it.
pub fn use_huge_pages(wanted: bool) {
    HUGE_PAGES.store(wanted, Ordering::Relaxed);
}

/// What is known of one slab. Lies in the region's first slab.
#[repr(C, align(32))]
pub struct Slab {
    /// Neighbours in the list this slab is in: the slabs of its class with free blocks, or the empty ones.
    pub next: *mut Slab,
    pub previous: *mut Slab,
    /// First byte of the slab.
    pub base: *mut u8,
    /// The first free block, in steps of its class from `base`, or [`NO_BLOCK`]; its first two bytes name the next.
    pub free: u16,
    /// Blocks that were ever handed out: what lies behind them is untouched and not resident.
    pub fresh: u16,
    /// Blocks in use.
    pub live: u16,
    /// The size class its blocks have.
    pub class: u16,
}

/// A mapped region; its slabs are handed out one by one.
pub struct Region {
    base: NonNull<u8>,
    slabs_taken: usize,
}

impl Region {
    /// Map a region. `None` when the system has no address space left.
    ///
    /// All but an allocator's first are in huge pages, where the system has them and they are [wanted](use_huge_pages).
    /// Those are freed in an eighth of the time, so that the next run of a node that was killed soon finds room for the
    /// same data. A node with little data would only grow by them.
    pub fn map(is_first: bool) -> Option<Region> {
        let spare = REGION_BYTES * 2;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: a fresh private mapping at an address of the system's choice touches nothing that exists.
        let mapped =
            unsafe { mmap_anonymous(ptr::null_mut(), spare, ProtFlags::READ | ProtFlags::WRITE, flags) };
        let start = mapped.ok()?.cast::<u8>();
        let before = start.align_offset(REGION_BYTES);
        let base = start.wrapping_add(before);
        let after = REGION_BYTES - before;
        // SAFETY: both ends lie inside the mapping just made, outside the region that is kept, and hold no data.
        unsafe {
            if before > 0 {
                munmap(start.cast(), before).ok()?;
            }
            if after > 0 {
                munmap(base.wrapping_add(REGION_BYTES).cast(), after).ok()?;
            }
        }
        let are_wanted = HUGE_PAGES.load(Ordering::Relaxed);
        let huge = are_wanted && !is_first;
        if huge || !are_wanted {
            let advice = if huge { Advice::LinuxHugepage } else { Advice::LinuxNoHugepage };
            // SAFETY: the region was just mapped, and how large its pages are changes nothing in it. A system without
            // huge pages refuses, and serves in small ones.
            let _ = unsafe { madvise(base.cast(), REGION_BYTES, advice) };
        }
        let region = Region { base: NonNull::new(base)?, slabs_taken: 1 };
        // Slab 0 holds the descriptions. Its own is what is known of the region.
        // SAFETY: the region was just mapped, and nothing refers to it.
        unsafe {
            region.base.cast::<Summary>().write(Summary { slabs_in_use: 0, huge, in_small_pages: false })
        };
        Some(region)
    }

    /// Where it begins.
    pub fn address(&self) -> usize {
        self.base.as_ptr() as usize
    }

    /// The descriptions of all slabs that were taken.
    pub fn slabs(&self) -> impl Iterator<Item = *mut Slab> + use<> {
        let first = self.base.cast::<Slab>().as_ptr();
        (1..self.slabs_taken).map(move |index| first.wrapping_add(index))
    }

    /// A slab of `slab_bytes` that was never used, or `None` when all have been taken; the same size each time.
    pub fn take_slab(&mut self, slab_bytes: usize) -> Option<NonNull<Slab>> {
        assert!(size_of::<Slab>() * (REGION_BYTES / slab_bytes) <= slab_bytes);
        if self.slabs_taken == REGION_BYTES / slab_bytes {
            return None;
        }
        let index = self.slabs_taken;
        self.slabs_taken += 1;
        // SAFETY: `index` is below the number of slabs: description and slab both lie inside the region, the
        // description is aligned (the region is) and nothing else refers to it, as each index is taken once.
        unsafe {
            let slab = self.base.cast::<Slab>().add(index);
            slab.write(Slab {
                next: ptr::null_mut(),
                previous: ptr::null_mut(),
                base: self.base.as_ptr().add(index * slab_bytes),
                free: NO_BLOCK,
                fresh: 0,
                live: 0,
                class: 0,
            });
            Some(slab)
        }
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: the region was mapped by `map` with this address and size; its owner uses none of it any more.
        // Nothing can be done about a failure, which would only leak address space.
        let _ = unsafe { munmap(self.base.as_ptr().cast(), REGION_BYTES) };
    }
}

/// What is known of a region, in the place of the description of its first slab.
#[repr(C, align(32))]
struct Summary {
    slabs_in_use: u32,
    /// It was mapped in huge pages.
    huge: bool,
    /// Defragmentation has given a part back since it was empty last: in a huge page that has lost a part, the system would bring it back
    /// with the next use of the rest, or unasked.
    in_small_pages: bool,
}

const _: () = assert!(size_of::<Summary>() == size_of::<Slab>());

/// The summary of the region that a slab lies in, and where that begins.
///
/// # Safety
/// The slab lies in a mapped region, and nothing else refers to the summary during `'a`.
unsafe fn summary_of<'a>(slab: &Slab) -> (&'a mut Summary, *mut u8) {
    let base = slab.base.wrapping_sub(slab.base as usize & (REGION_BYTES - 1));
    // SAFETY: the caller's promise; the region is aligned to its size.
    (unsafe { &mut *base.cast() }, base)
}

/// Count a slab that is used from now on.
///
/// # Safety
/// It lies in a mapped region.
pub unsafe fn enter(slab: &Slab) {
    // SAFETY: the caller's promise; regions belong to one thread, or are behind a lock.
    unsafe { summary_of(slab) }.0.slabs_in_use += 1;
}

/// Count a slab out that is empty. A region without any is used in pages as large as at first.
///
/// # Safety
/// As [`enter`], which counted it.
pub unsafe fn leave(slab: &Slab) {
    // SAFETY: as in `enter`.
    let (summary, base) = unsafe { summary_of(slab) };
    summary.slabs_in_use -= 1;
    if summary.slabs_in_use == 0 && summary.in_small_pages && summary.huge {
        summary.in_small_pages = false;
        // SAFETY: how large its pages are changes nothing in a mapping of ours.
        let _ = unsafe { madvise(base.cast(), REGION_BYTES, Advice::LinuxHugepage) };
    }
}

/// Have the region of a slab that was emptied used in small pages, unless nothing is left in it.
///
/// # Safety
/// As [`enter`].
pub unsafe fn use_small_pages(slab: &Slab) {
    // SAFETY: as in `enter`.
    let (summary, base) = unsafe { summary_of(slab) };
    if !summary.in_small_pages && summary.slabs_in_use > 0 {
        summary.in_small_pages = true;
        // SAFETY: as in `leave`.
        let _ = unsafe { madvise(base.cast(), REGION_BYTES, Advice::LinuxNoHugepage) };
    }
}

/// The slab a block lies in.
///
/// # Safety
/// `block` came from a slab of a mapped region, of `slab_bytes` each.
#[inline]
pub unsafe fn slab_of(block: NonNull<u8>, slab_bytes: usize) -> NonNull<Slab> {
    let offset = block.as_ptr() as usize & (REGION_BYTES - 1);
    // SAFETY: the region is aligned to its size, so this is its base, where the descriptions are, one for each slab.
    unsafe { block.sub(offset).cast::<Slab>().add(offset / slab_bytes) }
}

/// Give the memory of an empty slab back to the system; its address space stays.
///
/// # Safety
/// No block of the slab is in use, and it has `slab_bytes`.
pub unsafe fn release_memory(slab: &mut Slab, slab_bytes: usize) {
    // SAFETY: the slab is whole pages of our own mapping, and the caller says that nothing in it is needed.
    // A failure leaves the memory resident, which is not wrong.
    let _ = unsafe { madvise(slab.base.cast(), slab_bytes, Advice::LinuxDontNeed) };
}
