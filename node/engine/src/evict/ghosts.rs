//! Keys that were evicted a while ago, and how often they were used: two bytes each.

use crate::keyspace::prefetch;

/// Ghosts of a bucket. With the bucket's epoch they fill a cache line.
const WAYS: usize = 31;
/// The table is made anew when it should be larger or smaller by more than one part in so many.
const MISFIT_PART: usize = 4;
const USES_SHIFT: u32 = 12;
const TAG_MASK: u16 = (1 << USES_SHIFT) - 1;
/// What a ghost can say of the uses.
pub const USES_MAX: u8 = 15;

/// A queue of a limited number of hashes, of which the oldest are forgotten.
///
/// It is many short queues, so that a look-up reads one cache line. How long a hash stays differs by a fifth or so, and
/// one in 130 is found that was never put in.
#[derive(Debug, Default)]
pub struct Ghosts {
    buckets: Vec<Bucket>,
}

/// What is remembered of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ghost {
    pub uses: u8,
    /// About how many keys were evicted after it.
    pub later: u64,
}

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Bucket {
    /// Uses, and twelve bits of the hash; newest first, 0: none.
    ghosts: [u16; WAYS],
    /// Uses are halved when an epoch ends.
    epoch: u16,
}

impl Bucket {
    fn age(&mut self, epoch: u16) {
        let halvings = u32::from(epoch.wrapping_sub(self.epoch)).min(u32::from(USES_MAX));
        self.epoch = epoch;
        if halvings > 0 {
            for ghost in &mut self.ghosts {
                *ghost = *ghost & TAG_MASK | (*ghost >> USES_SHIFT >> halvings) << USES_SHIFT;
            }
        }
    }
}

impl Ghosts {
    /// Remember about so many.
    pub fn resize(&mut self, ghosts: u64) {
        let wanted = usize::try_from(ghosts).unwrap_or(usize::MAX).div_ceil(WAYS).max(1);
        let present = self.buckets.len();
        if present > 0 && wanted.abs_diff(present) <= present / MISFIT_PART {
            return;
        }
        let old = std::mem::take(&mut self.buckets);
        // A bucket is a range of hashes. Where one becomes several, each gets all of it: what does not belong there is
        // never asked for, and soon gone. Where several become one, the first is kept.
        let inherited = |index: usize| old.get(index * present / wanted).copied().unwrap_or_default();
        self.buckets = (0..wanted).map(inherited).collect();
    }

    /// Remember a hash and its uses, [`USES_MAX`] at most.
    pub fn insert(&mut self, hash: u64, uses: u8, epoch: u16) {
        let Some((bucket, tag)) = self.bucket(hash, epoch) else { return };
        bucket.ghosts.copy_within(..WAYS - 1, 1);
        bucket.ghosts[0] = tag | u16::from(uses.min(USES_MAX)) << USES_SHIFT;
    }

    /// The ghost of a hash that is remembered; it is forgotten then.
    pub fn take(&mut self, hash: u64, epoch: u16) -> Option<Ghost> {
        let (bucket, tag) = self.bucket(hash, epoch)?;
        // Most hashes are not there: all ghosts are compared at once, which a search that ends early can't be.
        if !bucket.ghosts.iter().fold(false, |found, ghost| found | (ghost & TAG_MASK == tag)) {
            return None;
        }
        let index = bucket.ghosts.iter().position(|ghost| ghost & TAG_MASK == tag)?;
        let uses = (bucket.ghosts[index] >> USES_SHIFT) as u8;
        bucket.ghosts.copy_within(index + 1.., index);
        bucket.ghosts[WAYS - 1] = 0;
        Some(Ghost { uses, later: (index * self.buckets.len()) as u64 })
    }

    /// Start to load what is looked at for a hash.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        if let Some(bucket) = self.buckets.get(self.index(hash)) {
            prefetch(std::ptr::from_ref(bucket).cast());
        }
    }

    /// The upper half of the hash chooses the bucket, the lowest bits are what is kept.
    #[inline]
    fn index(&self, hash: u64) -> usize {
        (((hash >> 32) * self.buckets.len() as u64) >> 32) as usize
    }

    #[inline]
    fn bucket(&mut self, hash: u64, epoch: u16) -> Option<(&mut Bucket, u16)> {
        let index = self.index(hash);
        let bucket = self.buckets.get_mut(index)?;
        bucket.age(epoch);
        Some((bucket, (hash as u16 & TAG_MASK).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Rng;

    fn hashes(seed: u64, count: usize) -> impl Iterator<Item = u64> {
        let mut rng = Rng::from_seed(seed);
        std::iter::repeat_with(move || rng.next_u64()).take(count)
    }

    #[test]
    fn the_newest_are_known_once_and_the_oldest_forgotten() {
        let mut ghosts = Ghosts::default();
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
    fn a_table_of_another_size_knows_the_newest_still() {
        let mut ghosts = Ghosts::default();
        ghosts.resize(1_000);
        hashes(2, 500).for_each(|hash| ghosts.insert(hash, 0, 0));
        ghosts.resize(5_000);
        assert!(hashes(2, 500).filter(|hash| ghosts.take(*hash, 0).is_some()).count() > 450);
    }

    #[test]
    fn uses_are_halved_when_an_epoch_ends() {
        let mut ghosts = Ghosts::default();
        ghosts.resize(1);
        ghosts.insert(1 << 40, 200, u16::MAX);
        ghosts.insert(2, 4, u16::MAX);
        assert_eq!(ghosts.take(1 << 40, 0), Some(Ghost { uses: USES_MAX / 2, later: 1 }));
        assert_eq!(ghosts.take(2, 100), Some(Ghost { uses: 0, later: 0 }));
    }
}
