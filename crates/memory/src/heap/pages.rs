//! The heap's address space, and the record of its resident pages.
//!
//! A *segment* is a mapping that is aligned to its own size and never unmapped. It starts with a bitmap in which
//! a clear bit means that the page is not resident and reads as zeros. Pages are numbered from address 0.

use std::ops::Range;
use std::ptr;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::mm::{Advice, madvise};

use crate::mapping::map_aligned;
use crate::poison::{poison, with_unpoisoned};

pub(super) const SEGMENT_BYTES: usize = 64 << 20;
/// The size of a segment's bitmap, which is sufficient for the smallest page size.
pub(super) const BITMAP_BYTES: usize = SEGMENT_BYTES / (4 << 10) / 8;
/// Linux returns higher addresses only on request.
const ADDRESS_BITS: u32 = 48;
const WORD_BITS: usize = u64::BITS as usize;

/// One bit for each possible segment, set if it belongs to the heap. Only a page or two of it are ever written.
static SEGMENTS: [AtomicU64; (1 << ADDRESS_BITS) / SEGMENT_BYTES / WORD_BITS] =
    [const { AtomicU64::new(0) }; (1 << ADDRESS_BITS) / SEGMENT_BYTES / WORD_BITS];

/// Whether `pointer` is in a segment. Any address is allowed.
#[inline]
pub(super) fn is_in_segment(pointer: *const u8) -> bool {
    let number = pointer.addr() / SEGMENT_BYTES;
    let word = SEGMENTS.get(number / WORD_BITS);
    // A block reaches another thread only through synchronisation, which also publishes the bit.
    word.is_some_and(|word| word.load(Ordering::Relaxed) >> (number % WORD_BITS) & 1 != 0)
}

/// Maps a segment and returns its address, or `None` if the address space is exhausted.
pub(super) fn map_segment() -> Option<usize> {
    let base = map_aligned(SEGMENT_BYTES)?;
    // A huge page would make released pages resident again.
    // SAFETY: the range is the new mapping, and the advice does not change its contents. It fails only on a
    // kernel without huge pages.
    let _ = unsafe { madvise(base.as_ptr().cast(), SEGMENT_BYTES, Advice::LinuxNoHugepage) };
    poison(base.as_ptr().wrapping_add(BITMAP_BYTES), SEGMENT_BYTES - BITMAP_BYTES);
    let address = base.as_ptr().expose_provenance();
    let number = address / SEGMENT_BYTES;
    SEGMENTS.get(number / WORD_BITS)?.fetch_or(1 << (number % WORD_BITS), Ordering::Relaxed);
    Some(address)
}

/// The kernel's page size, as a shift.
#[derive(Clone, Copy)]
pub(super) struct Pages {
    pub shift: u32,
}

impl Pages {
    /// Returns the pages that lie completely within `addresses`. The result may be inverted if there is none.
    #[inline]
    pub(super) fn within(self, addresses: Range<usize>) -> Range<usize> {
        (addresses.start + (1 << self.shift) - 1) >> self.shift..addresses.end >> self.shift
    }

    /// Records that `pages` are resident, and returns how many of them were not, and the first page from which none was.
    ///
    /// # Safety
    /// The pages must be in one segment, whose bitmap no other thread accesses.
    pub(super) unsafe fn mark_resident(self, pages: Range<usize>) -> (usize, usize) {
        let (mut page, mut count, mut first_zero_page) = (pages.start, 0, pages.start);
        while page < pages.end {
            let end = pages.end.min((page / WORD_BITS + 1) * WORD_BITS);
            let mask = (u64::MAX >> (WORD_BITS - (end - page))) << (page % WORD_BITS);
            // SAFETY: the caller guarantees exclusive access to the bitmap of the page's segment.
            let word = unsafe { &mut *self.bitmap_word(page) };
            count += (mask & !*word).count_ones() as usize;
            if let Some(last_bit) = (mask & *word).checked_ilog2() {
                first_zero_page = page - page % WORD_BITS + last_bit as usize + 1;
            }
            *word |= mask;
            page = end;
        }
        (count, first_zero_page)
    }

    /// Returns the last `count` resident pages among `pages` to the kernel.
    ///
    /// # Safety
    /// The requirements of [`Pages::mark_resident`] apply. The pages must hold no data, and at least `count` of
    /// them must be resident.
    pub(super) unsafe fn release_last(self, pages: Range<usize>, mut count: usize) {
        let (mut page, mut end) = (pages.end, None);
        while count > 0 {
            page -= 1;
            debug_assert!(page >= pages.start);
            // SAFETY: a resident page remains at or below `page`, so `page` is in the caller's segment.
            let word = unsafe { &mut *self.bitmap_word(page) };
            if *word == 0 {
                page -= page % WORD_BITS;
            } else if *word >> (page % WORD_BITS) & 1 != 0 {
                *word &= !(1 << (page % WORD_BITS));
                end.get_or_insert(page + 1);
                count -= 1;
            }
        }
        let Some(end) = end else { return };
        let start = ptr::with_exposed_provenance_mut::<u8>(page << self.shift);
        let bytes = (end - page) << self.shift;
        // SAFETY: the range consists of mapped pages that hold no data.
        unsafe {
            // Locked pages cannot be discarded, but must read as zeros all the same.
            if madvise(start.cast(), bytes, Advice::LinuxDontNeed).is_err() {
                with_unpoisoned(start, bytes, || start.write_bytes(0, bytes));
            }
        }
    }

    #[inline]
    fn bitmap_word(self, page: usize) -> *mut u64 {
        let address = page << self.shift;
        let index = ((address % SEGMENT_BYTES) >> self.shift) / WORD_BITS;
        ptr::with_exposed_provenance_mut::<u64>(address - address % SEGMENT_BYTES).wrapping_add(index)
    }
}
