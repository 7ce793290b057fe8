//! The layout of a heap block, and the lists that hold free blocks.
//!
//! A block starts with one word that holds its size and two flags. The payload follows, aligned to 16 bytes. A
//! free block also holds list links, and repeats its size in its last word so that the next block can find it.
//! Two free blocks are never adjacent.

use std::ops::Range;
use std::ptr;

use super::pages::is_in_segment;
use crate::corruption::abort_on_invalid_link;
use crate::poison::with_unpoisoned;

pub(super) const HEADER_BYTES: usize = 8;
pub(super) const ALIGN_BYTES: usize = 16;
/// The header, the links of a bin and the last word.
pub(super) const BLOCK_BYTES_MIN: usize = 32;

pub(super) const FREE: usize = 1;
pub(super) const PREVIOUS_FREE: usize = 2;

/// The words of a block. Only a free block that spans a page has those from `Older` on.
#[derive(Clone, Copy)]
pub(super) enum Word {
    Header,
    /// The links of a bin.
    Next,
    Previous,
    /// The links of the list of blocks with cached pages.
    Older,
    Newer,
    /// The number of the block's spare pages that are resident.
    CachedPages,
}

/// The address of a block's header, or 0 for the end of a list.
///
/// The unsafe methods require a block in a mapped segment that has the accessed word, and the lock of its arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Block(pub usize);

impl Block {
    pub(super) const NONE: Self = Self(0);

    #[inline]
    pub(super) fn from_payload(payload: *const u8) -> Self {
        Self(payload.addr() - HEADER_BYTES)
    }

    #[inline]
    pub(super) fn payload(self) -> *mut u8 {
        ptr::with_exposed_provenance_mut(self.0 + HEADER_BYTES)
    }

    #[inline]
    pub(super) fn after(self, bytes: usize) -> Self {
        Self(self.0 + bytes)
    }

    /// Returns the addresses that this block does not use if it is free and has `size` bytes.
    #[inline]
    pub(super) fn spare_addresses(self, size: usize) -> Range<usize> {
        self.0 + (Word::CachedPages as usize + 1) * HEADER_BYTES..self.0 + size - HEADER_BYTES
    }

    #[inline]
    fn address_of(self, word: Word) -> *mut usize {
        ptr::with_exposed_provenance_mut::<usize>(self.0).wrapping_add(word as usize)
    }

    #[inline]
    pub(super) unsafe fn get(self, word: Word) -> usize {
        let address = self.address_of(word);
        // SAFETY: the caller guarantees that the block has this word. Blocks are aligned to 8 bytes.
        with_unpoisoned(address.cast(), HEADER_BYTES, || unsafe { address.read() })
    }

    #[inline]
    pub(super) unsafe fn set(self, word: Word, value: usize) {
        let address = self.address_of(word);
        // SAFETY: as in `get`, and the arena's lock makes the access exclusive.
        with_unpoisoned(address.cast(), HEADER_BYTES, || unsafe { address.write(value) });
    }

    /// Returns a neighbour in a doubly linked list, or [`Block::NONE`]. Aborts unless its `back` link leads here.
    #[inline]
    pub(super) unsafe fn follow(self, link: Word, back: Word) -> Self {
        // SAFETY: the caller guarantees that this block has `link`, and `back` is read only if it is mapped.
        unsafe {
            let other = Self(self.get(link));
            self.check_link(other == Self::NONE || other.is_readable(back) && other.get(back) == self.0);
            other
        }
    }

    /// Pops the top of a stack that is linked by `Next`, and aborts if the link contradicts the stack's `height`.
    #[inline]
    pub(super) unsafe fn pop(top: &mut Self, height: &mut u8) -> Self {
        // SAFETY: the caller passes a stack that is not empty.
        let next = Self(unsafe { top.get(Word::Next) });
        *height -= 1;
        top.check_link(if *height == 0 { next == Self::NONE } else { next.is_readable(Word::Next) });
        std::mem::replace(top, next)
    }

    /// Aborts the process unless a link of this block `is_valid`.
    #[inline]
    pub(super) fn check_link(self, is_valid: bool) {
        if !is_valid {
            abort_on_invalid_link(self.0);
        }
    }

    /// Whether this address is aligned like a block, and has `word` in a segment. Any address is allowed.
    #[inline]
    fn is_readable(self, word: Word) -> bool {
        self.0 % ALIGN_BYTES == HEADER_BYTES && is_in_segment(self.address_of(word).cast())
    }

    #[inline]
    pub(super) unsafe fn size(self) -> usize {
        // SAFETY: every block has a header.
        unsafe { self.get(Word::Header) & !(FREE | PREVIOUS_FREE) }
    }

    /// Changes the size of an allocated block.
    #[inline]
    pub(super) unsafe fn set_size(self, size: usize) {
        // SAFETY: every block has a header.
        unsafe { self.set(Word::Header, size | self.get(Word::Header) & PREVIOUS_FREE) }
    }

    /// Returns the sizes of the free blocks before and after this allocated block, with 0 for an allocated one.
    #[inline]
    pub(super) unsafe fn free_neighbour_bytes(self) -> (usize, usize) {
        // SAFETY: with `PREVIOUS_FREE`, the preceding word is the size of a free block. Every block is followed
        // by a header, because a segment ends with an allocated block of size 0.
        unsafe {
            let is_previous_free = self.get(Word::Header) & PREVIOUS_FREE != 0;
            let before = if is_previous_free { Self(self.0 - HEADER_BYTES).get(Word::Header) } else { 0 };
            let next = self.after(self.size());
            (before, if next.get(Word::Header) & FREE != 0 { next.size() } else { 0 })
        }
    }
}

/// Sizes below this have one bin each. Each higher power of two is divided into `1 << STEP_BITS` bins.
const EXACT_BYTES: usize = 1 << 10;
const STEP_BITS: u32 = 5;
const BIN_COUNT: usize = bin_of(super::pages::SEGMENT_BYTES);
const WORD_BITS: usize = u64::BITS as usize;
/// The number of blocks that are checked in a bin whose blocks may be too small.
const CANDIDATES_MAX: usize = 4;

/// The free blocks of an arena, in doubly linked lists by size.
pub(super) struct Bins {
    heads: [Block; BIN_COUNT],
    /// One bit for each bin that is not empty.
    occupied: [u64; BIN_COUNT.div_ceil(WORD_BITS)],
}

impl Bins {
    pub(super) const EMPTY: Self =
        Self { heads: [Block::NONE; BIN_COUNT], occupied: [0; BIN_COUNT.div_ceil(WORD_BITS)] };

    /// Returns a block of at least `size` bytes from the smallest bin that has one.
    #[inline]
    pub(super) fn find(&self, size: usize) -> Option<Block> {
        let bin = bin_of(size);
        let mut block = self.heads[bin];
        for _ in 0..CANDIDATES_MAX {
            if block == Block::NONE {
                break;
            }
            // SAFETY: `insert` requires every listed block to be a free block of this arena.
            unsafe {
                if block.size() >= size {
                    return Some(block);
                }
                block = block.follow(Word::Next, Word::Previous);
            }
        }
        let mut mask = (u64::MAX << (bin % WORD_BITS)) << 1;
        for index in bin / WORD_BITS..self.occupied.len() {
            let bits = self.occupied[index] & mask;
            if bits != 0 {
                return Some(self.heads[index * WORD_BITS + bits.trailing_zeros() as usize]);
            }
            mask = u64::MAX;
        }
        None
    }

    /// # Safety
    /// `block` must be a free block of `size` bytes that is in no bin, and must stay so until it is removed.
    #[inline]
    pub(super) unsafe fn insert(&mut self, block: Block, size: usize) {
        let bin = bin_of(size);
        let next = std::mem::replace(&mut self.heads[bin], block);
        self.occupied[bin / WORD_BITS] |= 1 << (bin % WORD_BITS);
        // SAFETY: `block` and the former head are free, so both have the links of a bin.
        unsafe {
            block.set(Word::Next, next.0);
            block.set(Word::Previous, Block::NONE.0);
            if next != Block::NONE {
                next.set(Word::Previous, block.0);
            }
        }
    }

    /// # Safety
    /// `block` must have been inserted with this `size`.
    #[inline]
    pub(super) unsafe fn remove(&mut self, block: Block, size: usize) {
        // SAFETY: `block` is listed, so it and its neighbours in the list have valid links.
        unsafe {
            let next = block.follow(Word::Next, Word::Previous);
            let previous = block.follow(Word::Previous, Word::Next);
            if next != Block::NONE {
                next.set(Word::Previous, previous.0);
            }
            if previous != Block::NONE {
                return previous.set(Word::Next, next.0);
            }
            let bin = bin_of(size);
            block.check_link(self.heads[bin] == block);
            self.heads[bin] = next;
            if next == Block::NONE {
                self.occupied[bin / WORD_BITS] &= !(1 << (bin % WORD_BITS));
            }
        }
    }
}

#[inline]
const fn bin_of(size: usize) -> usize {
    if size < EXACT_BYTES {
        return size / ALIGN_BYTES;
    }
    let step = (size >> (size.ilog2() - STEP_BITS)) - (1 << STEP_BITS);
    EXACT_BYTES / ALIGN_BYTES + (((size.ilog2() - EXACT_BYTES.ilog2()) as usize) << STEP_BITS) + step
}
