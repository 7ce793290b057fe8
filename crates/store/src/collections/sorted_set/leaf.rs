//! Leaves of the B+tree: ordered record pointers, each with a tag that often avoids dereferencing the record.
//!
//! A tag is the score's sort key, scaled to 16 bits over a per-leaf range. Scores outside the range saturate
//! to the lowest or highest tag. Tags are therefore monotonic, and a search only reads the records whose tag
//! equals the target's tag. Reading a record costs a cache miss, and a binary search without tags would take
//! six misses per leaf.

use std::ptr::NonNull;

use super::boundary::{Boundary, ScoreKey};
use super::record::{ScoredMember, read_at};

/// Maximum number of entries in a leaf.
pub(crate) const LEAF_ENTRIES_MAX: usize = 64;

const POINTER_BITS: u32 = 48;
const POINTER_MASK: u64 = (1 << POINTER_BITS) - 1;
const TAG_MAX: u64 = u16::MAX as u64;
/// After a split, a leaf is rescaled if its tags span less than this.
const TAG_SPAN_MIN: u64 = 0x2000;

/// A record pointer (low 48 bits) and its tag (high 16 bits).
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct Entry(u64);

impl Entry {
    #[inline]
    fn new(record: NonNull<u8>, tag: u64) -> Self {
        let address = record.as_ptr().expose_provenance() as u64;
        debug_assert_eq!(address & !POINTER_MASK, 0, "the record address does not fit in 48 bits");
        Self(tag << POINTER_BITS | address)
    }

    /// Returns the record pointer.
    #[inline]
    pub(crate) fn record(self) -> NonNull<u8> {
        let address = std::ptr::with_exposed_provenance_mut((self.0 & POINTER_MASK) as usize);
        NonNull::new(address).expect("entries are created from non-null pointers")
    }

    /// Decodes the record.
    ///
    /// # Safety
    /// The record must be live and not modified during `'a`.
    #[inline]
    pub(crate) unsafe fn read<'a>(self) -> ScoredMember<'a> {
        // SAFETY: the caller guarantees that the record is live and not modified during `'a`.
        unsafe { read_at(self.record()) }
    }

    #[inline]
    fn tag(self) -> u64 {
        self.0 >> POINTER_BITS
    }
}

/// Up to [`LEAF_ENTRIES_MAX`] ordered entries. Invariant: all of them point to live records.
#[repr(C)]
pub(super) struct Leaf {
    /// The tag scale: `tag = (order - base) >> shift`, saturated to 16 bits.
    base: u64,
    shift: u8,
    len: u16,
    entries: [Entry; LEAF_ENTRIES_MAX],
}

impl Leaf {
    /// The empty leaf.
    pub(super) const EMPTY: Leaf = Leaf { base: 0, shift: 48, len: 0, entries: [Entry(0); LEAF_ENTRIES_MAX] };

    /// Returns the entries in order.
    #[inline]
    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries[..usize::from(self.len)]
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        usize::from(self.len)
    }

    #[inline]
    fn tag_of(&self, order: ScoreKey) -> u64 {
        (order.0.saturating_sub(self.base) >> self.shift).min(TAG_MAX)
    }

    /// Returns the number of entries before `boundary`.
    #[inline]
    pub(crate) fn count_before(&self, boundary: &Boundary<'_>) -> usize {
        let (low, high) = match boundary.score_key() {
            None => (0, self.len()),
            Some(order) => {
                let tag = self.tag_of(order);
                let low = self.entries().partition_point(|entry| entry.tag() < tag);
                let same = self.entries()[low..].partition_point(|entry| entry.tag() == tag);
                (low, low + same)
            }
        };
        // SAFETY: the records of a leaf are live and are not modified while the leaf is borrowed.
        low + self.entries()[low..high].partition_point(|entry| boundary.is_after(unsafe { entry.read() }))
    }

    /// Inserts a record at `index`. The leaf must not be full.
    pub(super) fn insert(&mut self, index: usize, record: NonNull<u8>, order: ScoreKey) {
        let len = self.len();
        self.entries.copy_within(index..len, index + 1);
        self.entries[index] = Entry::new(record, self.tag_of(order));
        self.len += 1;
        // The score range of a small leaf is still unknown, so rescale whenever its length doubles.
        if len < LEAF_ENTRIES_MAX / 2 && (len + 1).is_power_of_two() {
            self.rescale();
        }
    }

    /// Removes and returns the entry at `index`.
    pub(super) fn remove(&mut self, index: usize) -> Entry {
        let removed = self.entries[index];
        let len = self.len();
        self.entries.copy_within(index + 1..len, index);
        self.len -= 1;
        removed
    }

    /// Moves the entries from `index` onwards into the empty leaf `other`.
    pub(crate) fn split_into(&mut self, index: usize, other: &mut Leaf) {
        let moved = &self.entries[index..self.len()];
        other.entries[..moved.len()].copy_from_slice(moved);
        other.len = moved.len() as u16;
        (other.base, other.shift) = (self.base, self.shift);
        self.len = index as u16;
        self.rescale_if_coarse();
        other.rescale_if_coarse();
    }

    /// Appends the entries of the right sibling `other`. They must fit in this leaf.
    pub(super) fn append(&mut self, other: &Leaf) {
        let len = self.len();
        self.entries[len..len + other.len()].copy_from_slice(other.entries());
        self.len += other.len;
        self.rescale();
    }

    /// Updates the pointer of a relocated record.
    pub(crate) fn set_record(&mut self, index: usize, record: NonNull<u8>) {
        self.entries[index] = Entry::new(record, self.entries[index].tag());
    }

    /// Updates the tag after a score change that does not move the entry.
    pub(crate) fn set_score_key(&mut self, index: usize, order: ScoreKey) {
        self.entries[index] = Entry::new(self.entries[index].record(), self.tag_of(order));
    }

    fn rescale_if_coarse(&mut self) {
        if let [first, .., last] = self.entries() {
            let (low, high) = (first.tag(), last.tag());
            let coarse = high.saturating_sub(low) < TAG_SPAN_MIN || low == 0 || high == TAG_MAX;
            if coarse && self.score_key_at(0) != self.score_key_at(self.len() - 1) {
                self.rescale();
            }
        }
    }

    #[inline]
    fn score_key_at(&self, index: usize) -> ScoreKey {
        // SAFETY: the records of a leaf are live and are not modified while the leaf is borrowed.
        ScoreKey::from_score(unsafe { self.entries()[index].read() }.score)
    }

    /// Recomputes the tag scale so that the current scores occupy about the middle half of the tag range,
    /// leaving space for lower and higher scores.
    #[cold]
    fn rescale(&mut self) {
        let len = self.len();
        if len == 0 {
            return;
        }
        let first = self.score_key_at(0).0;
        let span = self.score_key_at(len - 1).0 - first;
        if span > 0 {
            self.base = first.saturating_sub(span / 2);
            let used_bits = 64 - span.leading_zeros();
            // Twice the span must fit in 16 bits.
            self.shift = (used_bits + 1).saturating_sub(16) as u8;
        }
        for index in 0..len {
            self.set_score_key(index, self.score_key_at(index));
        }
    }
}
