//! Anonymous mappings that are aligned to their size, so that an address within one leads to its start.

use std::ptr::{self, NonNull};

use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};

/// Maps `bytes`, which must be a power of two and whole pages. Returns `None` if the address space is exhausted.
pub(crate) fn map_aligned(bytes: usize) -> Option<NonNull<u8>> {
    let (protection, flags) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::PRIVATE | MapFlags::NORESERVE);
    // SAFETY: the address is null and `MAP_FIXED` is not set, so the kernel creates a new mapping that overlaps
    // no existing memory.
    let start = unsafe { mmap_anonymous(ptr::null_mut(), 2 * bytes, protection, flags) }.ok()?.cast::<u8>();
    let head_bytes = start.align_offset(bytes);
    let base = start.wrapping_add(head_bytes);
    // SAFETY: both ranges are page-aligned, unused parts of the new mapping, and lie outside the part that is kept.
    unsafe {
        if head_bytes > 0 {
            munmap(start.cast(), head_bytes).ok()?;
        }
        munmap(base.wrapping_add(bytes).cast(), bytes - head_bytes).ok()?;
    }
    NonNull::new(base)
}
