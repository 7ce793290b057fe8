//! The ghost queue: fingerprints and access counts of recently evicted keys, in two bytes per key.

use crate::keyspace::prefetch;

/// Ghost entries per bucket. Together with the bucket's epoch, they fill one cache line.
const ENTRIES_PER_BUCKET: usize = 31;
/// The table is rebuilt when the requested size differs from the current size by more than
/// `1 / RESIZE_TOLERANCE_DIVISOR`.
const RESIZE_TOLERANCE_DIVISOR: usize = 4;
const DEFAULT_TAG_BITS: u32 = 12;
/// Buckets in the sample of [`GhostQueue::sample_len`]. Their 32 KiB stay in the CPU cache.
const SAMPLE_BUCKETS_MAX: usize = 512;
/// The highest access count that a ghost entry can store next to a tag of the default width.
pub(crate) const FREQUENCY_MAX: u8 = 15;

/// A bounded FIFO queue of key hashes that drops the oldest hash when the queue is full.
///
/// It is split into many short queues so that a lookup reads one cache line. As a result, retention varies by
/// about 20%. The false positive rate is about 1 in 130 with 12-bit tags, and halves with each further bit.
#[derive(Debug, Default)]
pub(super) struct GhostQueue<const TAG_BITS: u32 = DEFAULT_TAG_BITS> {
    buckets: Vec<Bucket<TAG_BITS>>,
}

/// The information retained about an evicted key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ghost {
    pub frequency: u8,
    /// Approximate number of keys evicted since this one.
    pub(crate) evictions_since: u64,
}

/// A ghost entry as it was before [`GhostQueue::flag`] changed it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct FlaggedGhost {
    pub(super) flags: u8,
    /// The ratio of the bucket's entries whose other flags differ from this entry's to those whose other
    /// flags match.
    pub(super) rarity: f64,
}

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Bucket<const TAG_BITS: u32> {
    /// Each entry holds an access count and a hash tag. Newest first; 0 marks an empty entry.
    ghosts: [u16; ENTRIES_PER_BUCKET],
    /// The epoch in which the bucket was last aged. Access counts are halved once per epoch.
    epoch: u16,
}

impl<const TAG_BITS: u32> Bucket<TAG_BITS> {
    const TAG_MASK: u16 = (1 << TAG_BITS) - 1;

    #[inline]
    fn find(&self, tag: u16) -> Option<usize> {
        // Most lookups miss, so first compare all tags in a vectorizable pass. A search that exits early
        // cannot be vectorized.
        if !self.ghosts.iter().fold(false, |found, ghost| found | (ghost & Self::TAG_MASK == tag)) {
            return None;
        }
        self.ghosts.iter().position(|ghost| ghost & Self::TAG_MASK == tag)
    }

    fn decay_frequencies(&mut self, epoch: u16) {
        let halvings = u32::from(epoch.wrapping_sub(self.epoch)).min(u32::from(FREQUENCY_MAX));
        self.epoch = epoch;
        if halvings > 0 {
            for ghost in &mut self.ghosts {
                *ghost = *ghost & Self::TAG_MASK | (*ghost >> TAG_BITS >> halvings) << TAG_BITS;
            }
        }
    }
}

impl<const TAG_BITS: u32> GhostQueue<TAG_BITS> {
    /// Resizes the table to hold about `ghosts` entries.
    pub(super) fn resize(&mut self, ghosts: u64) {
        let wanted = usize::try_from(ghosts).unwrap_or(usize::MAX).div_ceil(ENTRIES_PER_BUCKET).max(1);
        let current = self.buckets.len();
        if current > 0 && wanted.abs_diff(current) <= current / RESIZE_TOLERANCE_DIVISOR {
            return;
        }
        let old = std::mem::take(&mut self.buckets);
        // Each bucket covers a range of hashes. When a bucket is split, every new bucket gets a full copy:
        // misplaced entries are never looked up and soon age out. When buckets are merged, only the first is
        // kept.
        let inherited = |index: usize| old.get(index * current / wanted).copied().unwrap_or_default();
        self.buckets = (0..wanted).map(inherited).collect();
    }

    /// Inserts a hash with its access count, capped at [`FREQUENCY_MAX`].
    pub(super) fn insert(&mut self, hash: u64, frequency: u8, epoch: u16) {
        let Some((bucket, tag)) = self.bucket(hash, epoch) else { return };
        bucket.ghosts.copy_within(..ENTRIES_PER_BUCKET - 1, 1);
        bucket.ghosts[0] = tag | u16::from(frequency.min(FREQUENCY_MAX)) << TAG_BITS;
    }

    /// Removes and returns the ghost entry for `hash`, if there is one.
    pub(super) fn take(&mut self, hash: u64, epoch: u16) -> Option<Ghost> {
        let (bucket, tag) = self.bucket(hash, epoch)?;
        let index = bucket.find(tag)?;
        let frequency = (bucket.ghosts[index] >> TAG_BITS) as u8;
        bucket.ghosts.copy_within(index + 1.., index);
        bucket.ghosts[ENTRIES_PER_BUCKET - 1] = 0;
        Some(Ghost { frequency, evictions_since: (index * self.buckets.len()) as u64 })
    }

    /// Returns the number of entries in a fixed sample of the hash range, if `hash` is in that sample.
    #[inline]
    pub(super) fn sample_len(&self, hash: u64) -> Option<usize> {
        let buckets = self.buckets.len().min(SAMPLE_BUCKETS_MAX);
        (self.bucket_index(hash) < buckets).then_some(buckets * ENTRIES_PER_BUCKET)
    }

    /// Sets `flag` in the entry for `hash`, if there is one. This is for a queue that stays in epoch 0 and
    /// stores flags in place of access counts.
    pub(super) fn flag(&mut self, hash: u64, flag: u8) -> Option<FlaggedGhost> {
        let (bucket, tag) = self.bucket(hash, 0)?;
        let index = bucket.find(tag)?;
        let flags_of = |ghost: u16| (ghost >> TAG_BITS) as u8;
        let flags = flags_of(bucket.ghosts[index]);
        bucket.ghosts[index] |= u16::from(flag) << TAG_BITS;
        let entries = bucket.ghosts.iter().filter(|ghost| **ghost != 0);
        let equal = entries.clone().filter(|ghost| flags_of(**ghost) | flag == flags | flag).count();
        Some(FlaggedGhost { flags, rarity: (entries.count() - equal) as f64 / equal as f64 })
    }

    /// Prefetches the bucket for `hash`.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        if let Some(bucket) = self.buckets.get(self.bucket_index(hash)) {
            prefetch(std::ptr::from_ref(bucket).cast());
        }
    }

    /// Returns the bucket index, taken from the upper half of the hash. The lowest bits form the tag.
    #[inline]
    fn bucket_index(&self, hash: u64) -> usize {
        (((hash >> 32) * self.buckets.len() as u64) >> 32) as usize
    }

    #[inline]
    fn bucket(&mut self, hash: u64, epoch: u16) -> Option<(&mut Bucket<TAG_BITS>, u16)> {
        let index = self.bucket_index(hash);
        let bucket = self.buckets.get_mut(index)?;
        bucket.decay_frequencies(epoch);
        Some((bucket, (hash as u16 & Bucket::<TAG_BITS>::TAG_MASK).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;

    fn hashes(seed: u64, count: usize) -> impl Iterator<Item = u64> {
        let mut rng = Rng::from_seed(seed);
        std::iter::repeat_with(move || rng.next_u64()).take(count)
    }

    #[test]
    fn ghost_queue_returns_recent_hashes_once_and_drops_old_ones() {
        let mut ghosts = <GhostQueue>::default();
        assert_eq!(ghosts.take(7, 0), None);
        ghosts.resize(10_000);
        hashes(1, 30_000).for_each(|hash| ghosts.insert(hash, 3, 0));
        let known: Vec<bool> = hashes(1, 30_000).map(|hash| ghosts.take(hash, 0).is_some()).collect();
        let count = |range: std::ops::Range<usize>| known[range].iter().filter(|known| **known).count();
        assert!(count(25_000..30_000) > 4_800);
        assert!(count(0..15_000) < 500);
        assert!(hashes(1, 30_000).filter(|hash| ghosts.take(*hash, 0).is_some()).count() < 100);
        assert!(size_of_val(ghosts.buckets.as_slice()) < 21_000);
    }

    #[test]
    fn recent_ghost_entries_survive_a_resize() {
        let mut ghosts = <GhostQueue>::default();
        ghosts.resize(1_000);
        hashes(2, 500).for_each(|hash| ghosts.insert(hash, 0, 0));
        ghosts.resize(5_000);
        assert!(hashes(2, 500).filter(|hash| ghosts.take(*hash, 0).is_some()).count() > 450);
    }

    #[test]
    fn access_counts_are_halved_each_epoch() {
        let mut ghosts = <GhostQueue>::default();
        ghosts.resize(1);
        ghosts.insert(1 << 40, 200, u16::MAX);
        ghosts.insert(2, 4, u16::MAX);
        assert_eq!(ghosts.take(1 << 40, 0), Some(Ghost { frequency: FREQUENCY_MAX / 2, evictions_since: 1 }));
        assert_eq!(ghosts.take(2, 100), Some(Ghost { frequency: 0, evictions_since: 0 }));
    }
}
