//! The operations of a scalable Bloom filter (Almeida et al., 2007), with double hashing (Kirsch and
//! Mitzenmacher, 2006).

use pycluster_hashing::{MULTIPLIER_64, murmur64a};

use super::bloom_layout::SubFilter;
use super::{BloomLayout, Filter, Insertion, Storage};

impl<S: Storage> Filter<BloomLayout, S> {
    /// Returns false if `item` has certainly not been added.
    #[inline]
    pub fn contains(&self, item: &[u8]) -> bool {
        self.any_contains(self.arrays.len(), Hashes::of(item))
    }

    /// Adds `item` to the newest sub-filter, unless a sub-filter already contains it.
    #[inline]
    pub fn add(&mut self, item: &[u8]) -> Insertion {
        let hashes = Hashes::of(item);
        let newest = self.arrays.len() - 1;
        // An addition needs all of these bytes. Reading them without an early exit overlaps their cache misses.
        let missing_bits = hashes
            .bits(&self.layout.sub_filters[newest])
            .fold(0, |missing, (offset, mask)| missing | (mask & !self.arrays[newest].byte(offset)));
        if missing_bits == 0 || self.any_contains(newest, hashes) {
            return Insertion::Present;
        }
        let (sub_filter, array) = (&mut self.layout.sub_filters[newest], &mut self.arrays[newest]);
        if sub_filter.items >= sub_filter.capacity {
            return if self.layout.is_scaling() { Insertion::NeedsExpansion } else { Insertion::Full };
        }
        for (offset, mask) in hashes.bits(sub_filter) {
            // A write can copy a page that is shared with a snapshot, so skip bits that are already set.
            if array.byte(offset) & mask == 0 {
                *array.byte_mut(offset) |= mask;
            }
        }
        sub_filter.items += 1;
        self.layout.items = self.layout.items.saturating_add(1);
        Insertion::Added
    }

    /// Returns whether any of the `count` oldest sub-filters contains the item.
    #[inline]
    fn any_contains(&self, count: usize, hashes: Hashes) -> bool {
        self.layout.sub_filters[..count].iter().zip(&self.arrays).rev().any(|(sub_filter, array)| {
            hashes.bits(sub_filter).all(|(offset, mask)| array.byte(offset) & mask != 0)
        })
    }
}

/// The two hashes from which all bit positions of an item are derived.
#[derive(Clone, Copy)]
struct Hashes {
    start: u64,
    step: u64,
}

impl Hashes {
    #[inline]
    fn of(item: &[u8]) -> Self {
        let start = murmur64a(item, MULTIPLIER_64);
        Self { start, step: murmur64a(item, start) }
    }

    /// Returns the byte offset and the mask of each of the item's bits.
    #[inline]
    fn bits(self, sub_filter: &SubFilter) -> impl Iterator<Item = (usize, u8)> + use<> {
        let modulus = sub_filter.modulus();
        (0..u64::from(sub_filter.hashes)).map(move |index| {
            let bit = self.start.wrapping_add(index.wrapping_mul(self.step)) % modulus;
            ((bit / 8) as usize, 1 << (bit % 8))
        })
    }
}
