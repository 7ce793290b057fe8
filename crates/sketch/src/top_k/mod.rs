//! Top-k by the HeavyKeeper algorithm (Gong et al., 2018), which tracks the most frequent items of a stream.
//!
//! Each bucket counts the item that occupies it. Another item that hashes to the bucket decrements the count
//! with probability `decay` ^ count, and takes the bucket over at zero. A heap holds the `k` items with the
//! highest estimates.

mod decay;
mod heap;
mod layout;
#[cfg(test)]
mod tests;

use pycluster_hashing::{Rng, murmur2};

use crate::grid::Grid;
use heap::Heap;
pub use layout::{HEAP_RECORD_BYTES, TopKBuilder};

/// The maximum number of items that can be tracked.
pub const K_MAX: u64 = 1_000_000;
const BUCKET_BYTES: usize = 8;
const FINGERPRINT_SEED: u32 = 1_919;

/// The validated parameters of a [`TopK`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Parameters {
    k: usize,
    grid: Grid,
    decay: f64,
}

/// The parameter that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterError {
    K,
    Decay,
}

impl Parameters {
    /// Validates the parameters.
    ///
    /// # Errors
    /// Fails unless `1 <= k <= K_MAX` and `0 < decay <= 1`.
    pub fn new(k: u64, grid: Grid, decay: f64) -> Result<Self, ParameterError> {
        if !(1..=K_MAX).contains(&k) {
            return Err(ParameterError::K);
        }
        if decay > 0.0 && decay <= 1.0 {
            Ok(Self { k: k as usize, grid, decay })
        } else {
            Err(ParameterError::Decay)
        }
    }

    pub fn k(self) -> usize {
        self.k
    }

    pub fn grid(self) -> Grid {
        self.grid
    }

    pub fn decay(self) -> f64 {
        self.decay
    }

    /// Returns the size of an empty sketch.
    pub fn allocated_bytes(self) -> usize {
        self.grid.cell_count() * BUCKET_BYTES + self.k * heap::BYTES_PER_ENTRY
    }
}

/// A top-k sketch.
#[derive(Clone, Debug)]
pub struct TopK {
    parameters: Parameters,
    /// Each [`Bucket`] in its RDB form.
    buckets: Box<[[u8; BUCKET_BYTES]]>,
    heap: Heap,
    /// The wrapping number of updates, which seeds the random decay. It is saved with the sketch, so a replica
    /// draws the same numbers as its primary.
    update_count: u32,
}

impl TopK {
    pub fn new(parameters: Parameters) -> Self {
        let buckets = vec![[0; BUCKET_BYTES]; parameters.grid.cell_count()].into();
        Self { parameters, buckets, heap: Heap::new(parameters.k), update_count: 0 }
    }

    pub fn parameters(&self) -> Parameters {
        self.parameters
    }

    /// Counts `increment` occurrences of an item. Returns the item that it has displaced from the top k, if
    /// any. The time does not grow in proportion to `increment`.
    pub fn increment(&mut self, item: &[u8], increment: u32) -> Option<Box<[u8]>> {
        if increment == 0 {
            return None;
        }
        let fingerprint = fingerprint(item);
        self.update_count = self.update_count.wrapping_add(1);
        let mut rng = Rng::from_seed(u64::from(self.update_count) << 32 | u64::from(fingerprint));
        let mut estimate = 0;
        for cell in self.parameters.grid.cells_of(item) {
            let mut bucket = Bucket::decode(self.buckets[cell]);
            if bucket.count == 0 || bucket.fingerprint == fingerprint {
                bucket = Bucket { fingerprint, count: bucket.count.saturating_add(increment) };
            } else {
                match decay::apply(bucket.count, increment, self.parameters.decay, &mut rng) {
                    decay::Outcome::Kept { count } => bucket.count = count,
                    decay::Outcome::TakenOver { count } => bucket = Bucket { fingerprint, count },
                }
            }
            self.buckets[cell] = bucket.encode();
            estimate = estimate.max(bucket.count_of(fingerprint));
        }
        self.heap.offer(item, estimate)
    }

    /// Returns an estimate of the item's count, which is too high only if fingerprints collide.
    pub fn estimate(&self, item: &[u8]) -> u32 {
        let fingerprint = fingerprint(item);
        let count = |cell: usize| Bucket::decode(self.buckets[cell]).count_of(fingerprint);
        self.parameters.grid.cells_of(item).map(count).fold(0, u32::max)
    }

    /// Returns whether the item is among the top k.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.heap.contains(item)
    }

    /// Returns the top items with their counts, the most frequent first.
    pub fn list(&self) -> Vec<(&[u8], u32)> {
        let entries = (0..self.parameters.k).map(|position| self.heap.get(position));
        let mut items: Vec<_> = entries.filter(|(_, count)| *count > 0).collect();
        items.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        items
    }

    /// Returns the size of the allocations, in constant time.
    pub fn allocated_bytes(&self) -> usize {
        self.parameters.allocated_bytes() + self.heap.item_bytes()
    }

    /// Frees up to `budget` items, and returns true if none are left. Afterwards, the sketch may only be
    /// dropped.
    pub fn free_items(&mut self, budget: usize) -> bool {
        self.heap.free_items(budget)
    }
}

fn fingerprint(item: &[u8]) -> u32 {
    murmur2(item, FINGERPRINT_SEED)
}

#[derive(Clone, Copy)]
struct Bucket {
    fingerprint: u32,
    count: u32,
}

impl Bucket {
    fn decode(bytes: [u8; BUCKET_BYTES]) -> Self {
        let word = u64::from_le_bytes(bytes);
        Self { fingerprint: word as u32, count: (word >> 32) as u32 }
    }

    fn encode(self) -> [u8; BUCKET_BYTES] {
        (u64::from(self.count) << 32 | u64::from(self.fingerprint)).to_le_bytes()
    }

    fn count_of(self, fingerprint: u32) -> u32 {
        if self.fingerprint == fingerprint { self.count } else { 0 }
    }
}
