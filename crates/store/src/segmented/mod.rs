//! Hash tables that grow incrementally by linear hashing, so that no insertion moves more than one segment.
//!
//! An ordinary table rehashes everything when it is full, which causes a long stall at a million entries.
//! Here, segments are added one at a time as the table grows, and each new segment takes its entries from a
//! single existing one.

mod key_table;

pub use key_table::{KeyName, KeyTable};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// Target average number of entries per segment. Splitting a larger segment would stall other clients.
const SEGMENT_LEN: usize = 1_024;

/// An entry that carries its own hash.
pub trait Hashed {
    /// Returns the hash, which must be the same on every call.
    fn hash(&self) -> u64;
}

impl Hashed for (u64, usize) {
    fn hash(&self) -> u64 {
        self.0
    }
}

/// A segmented hash table of entries that carry their own hashes.
#[derive(Debug)]
pub struct SegmentedTable<T> {
    segments: Vec<HashTable<T>>,
    len: usize,
}

impl<T> Default for SegmentedTable<T> {
    fn default() -> Self {
        Self { segments: Vec::new(), len: 0 }
    }
}

impl<T> SegmentedTable<T> {
    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of entries for which memory is allocated.
    pub fn capacity(&self) -> usize {
        self.segments.iter().map(HashTable::capacity).sum()
    }

    /// Iterates over all entries.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.segments.iter().flatten()
    }

    /// Iterates mutably over all entries.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.segments.iter_mut().flatten()
    }
}

impl<T: Hashed> SegmentedTable<T> {
    /// Returns the entry that has this hash and satisfies `matches`.
    #[inline]
    pub fn find(&self, hash: u64, matches: impl FnMut(&T) -> bool) -> Option<&T> {
        self.segments.get(segment_index(hash, self.segments.len()))?.find(hash, matches)
    }

    /// Like `find`, but returns a mutable reference.
    #[inline]
    pub fn find_mut(&mut self, hash: u64, matches: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let index = segment_index(hash, self.segments.len());
        self.segments.get_mut(index)?.find_mut(hash, matches)
    }

    /// Returns the entry that has this hash and satisfies `matches`, inserting the result of `make` if there
    /// is none. The flag is true if it was inserted.
    pub fn find_or_insert(
        &mut self,
        hash: u64,
        matches: impl FnMut(&T) -> bool,
        make: impl FnOnce() -> T,
    ) -> (&mut T, bool) {
        if self.len >= self.segments.len() * SEGMENT_LEN {
            self.add_segment();
        }
        let index = segment_index(hash, self.segments.len());
        match self.segments[index].entry(hash, matches, T::hash) {
            Entry::Occupied(entry) => (entry.into_mut(), false),
            Entry::Vacant(entry) => {
                self.len += 1;
                (entry.insert(make()).into_mut(), true)
            }
        }
    }

    /// Removes and returns the entry that has this hash and satisfies `matches`.
    pub fn remove(&mut self, hash: u64, matches: impl FnMut(&T) -> bool) -> Option<T> {
        let index = segment_index(hash, self.segments.len());
        let found = self.segments.get_mut(index)?.find_entry(hash, matches).ok()?;
        self.len -= 1;
        let (removed, _) = found.remove();
        self.drop_empty_segments();
        Some(removed)
    }

    /// Removes and returns an entry chosen by `random`.
    pub fn remove_random(&mut self, random: u64) -> Option<T> {
        let count = self.segments.len();
        let from = random as usize % count.max(1);
        let segment = (from..count).chain(0..from).find(|index| !self.segments[*index].is_empty())?;
        // Pick a random index. Always taking the first entry would repeatedly remove the newest one, since
        // the survivors accumulate after the first entry.
        let mut to_skip = (random >> 32) as usize % self.segments[segment].len();
        let matches = |_: &mut T| {
            let found = to_skip == 0;
            to_skip = to_skip.wrapping_sub(1);
            found
        };
        let taken = self.segments[segment].extract_if(matches).next();
        self.len -= usize::from(taken.is_some());
        self.drop_empty_segments();
        taken
    }

    /// Removes and returns an arbitrary entry.
    pub fn pop(&mut self) -> Option<T> {
        let popped = self.segments.last_mut()?.extract_if(|_| true).next()?;
        self.len -= 1;
        self.drop_empty_segments();
        Some(popped)
    }

    #[cold]
    fn add_segment(&mut self) {
        let count = self.segments.len();
        let mut segment = HashTable::new();
        if count > 0 {
            // The new segment splits off from the segment whose index is the new index with its highest bit
            // cleared.
            let source = &mut self.segments[count - (1 << count.ilog2())];
            segment.reserve(source.len() / 2, T::hash);
            for entry in source.extract_if(|entry| segment_index(entry.hash(), count + 1) == count) {
                segment.insert_unique(entry.hash(), entry, T::hash);
            }
        }
        self.segments.push(segment);
    }

    /// Drops trailing empty segments, which merges their hash ranges back into earlier ones. The first
    /// segment is always kept.
    fn drop_empty_segments(&mut self) {
        while self.segments.len() > 1 && self.segments.last().is_some_and(HashTable::is_empty) {
            self.segments.pop();
        }
    }
}

/// Returns the index of the segment for `hash` in a table with `count` segments.
#[inline]
fn segment_index(hash: u64, count: usize) -> usize {
    let mask = count.next_power_of_two() - 1;
    // Use the middle bits, because the inner tables use the lowest and highest bits.
    let index = (hash >> 32) as usize & mask;
    if index < count { index } else { index & (mask >> 1) }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;

    #[test]
    fn entries_are_found_while_the_table_grows_and_shrinks() {
        let mut rng = Rng::from_seed(1);
        let hashes: Vec<u64> = (0..20_000).map(|_| rng.next_u64()).collect();
        let mut table = SegmentedTable::default();
        for (index, hash) in hashes.iter().enumerate() {
            let matches = |entry: &(u64, usize)| entry.1 == index;
            assert!(table.find(*hash, matches).is_none());
            assert!(table.find_or_insert(*hash, matches, || (*hash, index)).1);
            assert!(!table.find_or_insert(*hash, matches, || (*hash, index)).1);
            // The oldest entries have been moved most often.
            assert!(table.find(hashes[index / 2], |entry| entry.1 == index / 2).is_some());
        }
        assert_eq!((table.len(), table.iter().count()), (20_000, 20_000));
        assert!(table.segments.iter().all(|segment| segment.len() < 3 * SEGMENT_LEN));
        for (index, hash) in hashes.iter().enumerate().take(10_000) {
            assert_eq!(table.remove(*hash, |entry| entry.1 == index), Some((*hash, index)));
            assert!(table.remove(*hash, |entry| entry.1 == index).is_none());
        }
        let mut remaining: Vec<usize> = std::iter::from_fn(|| table.pop()).map(|(_, index)| index).collect();
        remaining.sort_unstable();
        assert!(remaining.into_iter().eq(10_000..20_000) && table.is_empty());
        assert_eq!(table.segments.len(), 1);
    }
}
