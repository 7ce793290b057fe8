//! The operations of a cuckoo filter (Fan et al., 2014) with one-byte fingerprints.
//!
//! Every choice of a bucket or cell is deterministic and equals Redis's, so the same commands produce the same
//! bytes.

use std::ops::Range;

use pycluster_hashing::murmur64a;

use super::{CuckooLayout, Filter, Insertion, Storage};

/// The content of a cell without a fingerprint.
const EMPTY: u8 = 0;
/// Bounds the time of one insertion, whatever the filter's `max_iterations`.
const EVICTIONS_MAX: usize = 1_000;
/// The number of cells that one compaction may visit, which takes a few milliseconds.
const COMPACTION_CELLS_MAX: usize = 1 << 20;

impl<S: Storage> Filter<CuckooLayout, S> {
    /// Returns false if `item` is certainly not in the filter.
    pub fn contains(&self, item: &[u8]) -> bool {
        let entry = Entry::of(item);
        self.find_in_any(entry, entry.fingerprint).is_some()
    }

    /// Returns an upper bound on the number of times that `item` is in the filter.
    pub fn count(&self, item: &[u8]) -> usize {
        let entry = Entry::of(item);
        let count_in = |index: usize| {
            let [first, second] = [entry, entry.alternate()].map(|entry| self.bucket(index, entry));
            let second = if first == second { 0..0 } else { second };
            let cells = [first, second].into_iter().flat_map(|bucket| self.arrays[index].slices(bucket));
            cells.flatten().filter(|cell| **cell == entry.fingerprint).count()
        };
        (0..self.arrays.len()).map(count_in).sum()
    }

    /// Adds `item`, even if the filter already contains it.
    pub fn add(&mut self, item: &[u8]) -> Insertion {
        let entry = Entry::of(item);
        if let Some((index, cell)) = self.find_in_any(entry, EMPTY) {
            *self.arrays[index].byte_mut(cell) = entry.fingerprint;
        } else if !self.insert_by_eviction(entry) {
            return if self.layout.expansion() == 0 { Insertion::Full } else { Insertion::NeedsExpansion };
        }
        self.layout.items = self.layout.items.saturating_add(1);
        Insertion::Added
    }

    /// Adds `item` unless the filter contains it.
    pub fn add_if_absent(&mut self, item: &[u8]) -> Insertion {
        if self.contains(item) { Insertion::Present } else { self.add(item) }
    }

    /// Removes one occurrence of `item`. Returns false if there is none.
    pub fn remove(&mut self, item: &[u8]) -> bool {
        let entry = Entry::of(item);
        let Some((index, cell)) = self.find_in_any(entry, entry.fingerprint) else { return false };
        *self.arrays[index].byte_mut(cell) = EMPTY;
        self.layout.items = self.layout.items.saturating_sub(1);
        self.layout.deletions = self.layout.deletions.saturating_add(1);
        if self.arrays.len() > 1 && self.layout.deletions > self.layout.items / 10 {
            self.compact();
        }
        true
    }

    /// Moves fingerprints to older sub-filters, and frees the newest sub-filters as long as they become empty.
    /// The work is bounded, so a large sub-filter is never freed.
    pub fn compact(&mut self) {
        let mut cells_left = COMPACTION_CELLS_MAX;
        while self.arrays.len() > 1 && self.drain_newest(&mut cells_left) {
            self.arrays.pop();
            self.layout.sub_filter_count -= 1;
        }
        self.array_bytes = Self::array_bytes_for(&self.layout);
        self.layout.deletions = 0;
    }

    /// Moves fingerprints out of the newest sub-filter. Returns true if it is then empty.
    fn drain_newest(&mut self, cells_left: &mut usize) -> bool {
        let (newest, bucket_size) = (self.arrays.len() - 1, self.layout.bucket_size());
        let mut is_empty = true;
        for cell in 0..self.arrays[newest].length() {
            let fingerprint = self.arrays[newest].byte(cell);
            let cost = if fingerprint == EMPTY { 1 } else { 2 * bucket_size * newest };
            let Some(rest) = cells_left.checked_sub(cost) else { return false };
            *cells_left = rest;
            if fingerprint == EMPTY {
                continue;
            }
            // An older sub-filter is no larger, so the bucket's index has all the hash bits that it needs.
            let entry = Entry { hash: (cell / bucket_size) as u64, fingerprint };
            match (0..newest).find_map(|index| Some((index, self.find(index, entry, EMPTY)?))) {
                Some((index, free_cell)) => {
                    *self.arrays[index].byte_mut(free_cell) = fingerprint;
                    *self.arrays[newest].byte_mut(cell) = EMPTY;
                }
                None => is_empty = false,
            }
        }
        is_empty
    }

    /// Stores `entry` in the newest sub-filter by moving other fingerprints to their alternate buckets. If
    /// that fails, undoes the moves and returns false.
    fn insert_by_eviction(&mut self, mut entry: Entry) -> bool {
        let newest = self.arrays.len() - 1;
        let mut evicted_cells = Vec::new();
        for round in 0..EVICTIONS_MAX.min(self.layout.max_iterations().into()) {
            let cell = self.bucket(newest, entry).start + round % self.layout.bucket_size();
            std::mem::swap(self.arrays[newest].byte_mut(cell), &mut entry.fingerprint);
            evicted_cells.push(cell);
            entry = entry.alternate();
            if let Some(free_cell) = self.find_in_bucket(newest, entry, EMPTY) {
                *self.arrays[newest].byte_mut(free_cell) = entry.fingerprint;
                return true;
            }
        }
        for cell in evicted_cells.into_iter().rev() {
            std::mem::swap(self.arrays[newest].byte_mut(cell), &mut entry.fingerprint);
        }
        false
    }

    /// Returns the sub-filter and the cell that hold `wanted` in a bucket of `entry`, newest sub-filter first.
    fn find_in_any(&self, entry: Entry, wanted: u8) -> Option<(usize, usize)> {
        (0..self.arrays.len()).rev().find_map(|index| Some((index, self.find(index, entry, wanted)?)))
    }

    /// Returns the first cell that holds `wanted` in the two buckets of `entry` in sub-filter `index`.
    fn find(&self, index: usize, entry: Entry, wanted: u8) -> Option<usize> {
        self.find_in_bucket(index, entry, wanted)
            .or_else(|| self.find_in_bucket(index, entry.alternate(), wanted))
    }

    fn find_in_bucket(&self, index: usize, entry: Entry, wanted: u8) -> Option<usize> {
        let bucket = self.bucket(index, entry);
        let mut start = bucket.start;
        for cells in self.arrays[index].slices(bucket) {
            if let Some(position) = cells.iter().position(|cell| *cell == wanted) {
                return Some(start + position);
            }
            start += cells.len();
        }
        None
    }

    /// Returns the cells of the bucket that `entry` selects in sub-filter `index`.
    fn bucket(&self, index: usize, entry: Entry) -> Range<usize> {
        let start = (entry.hash & (self.layout.buckets_in(index) - 1)) as usize * self.layout.bucket_size();
        start..start + self.layout.bucket_size()
    }
}

/// A fingerprint, and a hash whose low bits select one of its two buckets.
#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    fingerprint: u8,
}

impl Entry {
    fn of(item: &[u8]) -> Self {
        let hash = murmur64a(item, 0);
        Self { hash, fingerprint: (hash % 255 + 1) as u8 }
    }

    /// Returns the same fingerprint with the hash of its other bucket.
    fn alternate(self) -> Self {
        Self { hash: self.hash ^ (u64::from(self.fingerprint) * 0x5bd1_e995), ..self }
    }
}
