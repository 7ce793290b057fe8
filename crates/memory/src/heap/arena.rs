//! A best-fit allocator that merges free neighbours and tracks which of their pages are resident.
//!
//! The *spare pages* of a free block are those that hold none of its bookkeeping. All other pages count as
//! resident. A spare page that is still resident is *cached*: it can be reused without a page fault, or released.

use std::ops::Range;

use super::block::{ALIGN_BYTES, BLOCK_BYTES_MIN, Bins, Block, FREE, HEADER_BYTES, PREVIOUS_FREE, Word};
use super::pages::{BITMAP_BYTES, Pages, SEGMENT_BYTES, map_segment};

/// A block is moved only if that is expected to save this fraction of its size.
const MOVE_GAIN_DIVISOR: usize = 8;

/// A set of segments. Sizes are those of whole blocks: multiples of 16, and at least [`BLOCK_BYTES_MIN`].
///
/// The unsafe methods take a block that this arena has allocated and that has not been freed.
pub(super) struct Arena {
    pages: Pages,
    bins: Bins,
    /// The ends of the list of free blocks that have cached pages.
    oldest: Block,
    newest: Block,
    resident_pages: usize,
    cached_pages: usize,
}

impl Arena {
    pub(super) const EMPTY: Self = Self {
        pages: Pages { shift: 0 },
        bins: Bins::EMPTY,
        oldest: Block::NONE,
        newest: Block::NONE,
        resident_pages: 0,
        cached_pages: 0,
    };

    /// Returns the resident memory, including the cached pages.
    #[inline]
    pub(super) fn resident_bytes(&self) -> usize {
        self.resident_pages << self.pages.shift
    }

    #[inline]
    pub(super) fn cached_bytes(&self) -> usize {
        self.cached_pages << self.pages.shift
    }

    /// Allocates a block of at most half a segment, at the start of a gap of at least `gap_bytes`, or of a new
    /// segment. Also returns addresses within the block that are known to hold zeros.
    #[inline]
    pub(super) fn allocate(&mut self, size: usize, gap_bytes: usize) -> Option<(Block, Range<usize>)> {
        let block = self.bins.find(size.max(gap_bytes)).or_else(|| self.add_segment())?;
        // SAFETY: the block is free and has at least `size` bytes.
        Some((block, unsafe { self.take(block, size) }))
    }

    /// Allocates a block whose payload is aligned to `align` bytes, which is a power of two above 16.
    pub(super) fn allocate_aligned(&mut self, size: usize, align: usize) -> Option<Block> {
        let (front, _) = self.allocate(size + align + BLOCK_BYTES_MIN, 0)?;
        let block = Block((front.0 + BLOCK_BYTES_MIN + HEADER_BYTES).next_multiple_of(align) - HEADER_BYTES);
        // SAFETY: `block` is at least a minimal block after `front`, and at least `size` bytes before its end.
        unsafe {
            self.split(front, block.0 - front.0);
            self.free(front);
            self.resize(block, size);
        }
        Some(block)
    }

    /// Frees a block, whose pages stay resident.
    pub(super) unsafe fn free(&mut self, block: Block) {
        // SAFETY: `block` is allocated, and the neighbours with a size are free blocks of this arena.
        unsafe {
            let (size, (before, after)) = (block.size(), block.free_neighbour_bytes());
            let (merged, merged_size) = (Block(block.0 - before), before + size + after);
            // The pages that become spare were in use, so they are resident.
            let mut gained = self.spare_pages(merged, merged_size).len();
            let mut cached = 0;
            for (neighbour, size) in [(merged, before), (block.after(size), after)] {
                if size > 0 {
                    gained -= self.spare_pages(neighbour, size).len();
                    cached += self.unlist(neighbour, size);
                }
            }
            self.list(merged, merged_size, cached + gained);
        }
    }

    /// Resizes a block in place. Returns false if it must grow and the memory after it is in use.
    pub(super) unsafe fn resize(&mut self, block: Block, size: usize) -> bool {
        // SAFETY: `block` is allocated. `take` gets a free block of at least the missing size, which becomes
        // part of `block`, and `split` leaves at least a minimal block on each side.
        unsafe {
            let old_size = block.size();
            if size > old_size {
                let next = block.after(old_size);
                if block.free_neighbour_bytes().1 < size - old_size {
                    return false;
                }
                self.take(next, (size - old_size).max(BLOCK_BYTES_MIN));
                block.set_size(old_size + next.size());
            } else if old_size - size >= BLOCK_BYTES_MIN {
                self.split(block, size);
                self.free(block.after(size));
            }
        }
        true
    }

    /// Allocates a block to replace `block`, if moving its contents there would reduce fragmentation.
    pub(super) unsafe fn allocate_replacement(&mut self, block: Block, size: usize) -> Option<Block> {
        // A small gap is wasted completely, and a large one wastes about a page at its two ends.
        let page_bytes = 1 << self.pages.shift;
        let waste = |gap_bytes: usize| gap_bytes * page_bytes / (gap_bytes + page_bytes);
        // SAFETY: `block` is allocated, and `target` is a free block of at least `size` bytes.
        unsafe {
            let (before, after) = block.free_neighbour_bytes();
            let is_neighbour =
                |other: Block| other.0 == block.0 - before || other == block.after(block.size());
            let target =
                self.bins.find(size).filter(|target| before + after > 0 && !is_neighbour(*target))?;
            let waste_now = waste(before) + waste(after) + waste(target.size());
            let waste_then = waste(before + size + after) + waste(target.size() - size);
            (waste_then + size / MOVE_GAIN_DIVISOR <= waste_now).then(|| {
                self.take(target, size);
                target
            })
        }
    }

    /// Releases about `bytes` of the cached pages, the oldest first. Returns the bytes released.
    pub(super) fn release(&mut self, bytes: usize) -> usize {
        let mut released = 0;
        while released < bytes && self.oldest != Block::NONE {
            let block = self.oldest;
            // SAFETY: a block in the list is free and has `cached` resident spare pages, which hold no data.
            unsafe {
                let cached = block.get(Word::CachedPages);
                let count = cached.min((bytes - released).div_ceil(1 << self.pages.shift));
                // Allocation starts at the front of a block, so its last pages are the least likely to be reused.
                self.pages.release_last(self.spare_pages(block, block.size()), count);
                block.set(Word::CachedPages, cached - count);
                if count == cached {
                    self.unlink_cached(block);
                }
                self.cached_pages -= count;
                self.resident_pages -= count;
                released += count << self.pages.shift;
            }
        }
        released
    }

    /// Allocates the first `size` bytes of a free block, or all of it if the rest would be too small. Returns
    /// addresses that are known to hold zeros.
    #[inline]
    unsafe fn take(&mut self, block: Block, size: usize) -> Range<usize> {
        // SAFETY: the caller passes a free block of at least `size` bytes. Its pages are in one segment, and the
        // rest is listed only if it is a complete block.
        unsafe {
            let total = block.size();
            let cached = self.unlist(block, total);
            let size = if total - size < BLOCK_BYTES_MIN { total } else { size };
            let (rest, rest_size) = (block.after(size), total - size);
            let mut used = self.spare_pages(block, total);
            used.end -= self.spare_pages(rest, rest_size).len();
            let (faulted, first_zero_page) = self.pages.mark_resident(used.clone());
            self.resident_pages += faulted;
            block.set(Word::Header, size);
            if rest_size > 0 {
                self.list(rest, rest_size, cached - (used.len() - faulted));
            } else {
                rest.set(Word::Header, rest.get(Word::Header) & !PREVIOUS_FREE);
            }
            first_zero_page << self.pages.shift..rest.0.min(used.end << self.pages.shift)
        }
    }

    /// Splits an allocated block into two allocated blocks, the first of `size` bytes.
    unsafe fn split(&mut self, block: Block, size: usize) {
        // SAFETY: the caller guarantees that both parts are complete blocks.
        unsafe {
            block.after(size).set(Word::Header, block.size() - size);
            block.set_size(size);
        }
    }

    /// Turns unused memory between two allocated blocks into a free block with `cached` resident spare pages.
    #[inline]
    unsafe fn list(&mut self, block: Block, size: usize, cached: usize) {
        // SAFETY: the caller owns the memory, which a header follows. A block with a spare page has all words.
        unsafe {
            let next = block.after(size);
            block.set(Word::Header, size | FREE);
            Block(next.0 - HEADER_BYTES).set(Word::Header, size);
            next.set(Word::Header, next.get(Word::Header) | PREVIOUS_FREE);
            self.bins.insert(block, size);
            if !self.spare_pages(block, size).is_empty() {
                block.set(Word::CachedPages, cached);
            }
            if cached > 0 {
                self.cached_pages += cached;
                block.set(Word::Older, self.newest.0);
                block.set(Word::Newer, Block::NONE.0);
                match std::mem::replace(&mut self.newest, block) {
                    Block::NONE => self.oldest = block,
                    older => older.set(Word::Newer, block.0),
                }
            }
        }
    }

    /// Removes a free block of `size` bytes from all lists, and returns the number of its cached pages.
    #[inline]
    unsafe fn unlist(&mut self, block: Block, size: usize) -> usize {
        // SAFETY: `list` has initialised the block, including its count if it has a spare page.
        unsafe {
            self.bins.remove(block, size);
            let cached =
                if self.spare_pages(block, size).is_empty() { 0 } else { block.get(Word::CachedPages) };
            if cached > 0 {
                self.cached_pages -= cached;
                self.unlink_cached(block);
            }
            cached
        }
    }

    #[inline]
    unsafe fn unlink_cached(&mut self, block: Block) {
        // SAFETY: the caller passes a block in the list, so it and its neighbours there have valid links.
        unsafe {
            let older = block.follow(Word::Older, Word::Newer);
            let newer = block.follow(Word::Newer, Word::Older);
            block.check_link(older != Block::NONE || self.oldest == block);
            block.check_link(newer != Block::NONE || self.newest == block);
            match older {
                Block::NONE => self.oldest = newer,
                _ => older.set(Word::Newer, newer.0),
            }
            match newer {
                Block::NONE => self.newest = older,
                _ => newer.set(Word::Older, older.0),
            }
        }
    }

    #[inline]
    fn spare_pages(&self, block: Block, size: usize) -> Range<usize> {
        self.pages.within(block.spare_addresses(size))
    }

    /// Maps a segment and returns its only block.
    #[cold]
    fn add_segment(&mut self) -> Option<Block> {
        self.pages.shift = rustix::param::page_size().ilog2();
        let block = Block(map_segment()? + BITMAP_BYTES + ALIGN_BYTES - HEADER_BYTES);
        let size = SEGMENT_BYTES - BITMAP_BYTES - ALIGN_BYTES;
        // SAFETY: the block fills the new segment up to its last word, whose zero is an allocated block of size 0.
        unsafe { self.list(block, size, 0) };
        // The first and the last page are never spare, so their bits are never read.
        self.resident_pages += 2;
        Some(block)
    }
}
