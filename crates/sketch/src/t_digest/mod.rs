//! The merging t-digest (Dunning and Ertl, 2019), which estimates the quantiles of a stream of numbers.
//!
//! Redis buffers new observations, and compresses the buffer whenever the digest is read or saved. That would
//! make a replica differ from its primary. Here, the complete state is one sorted list of centroids, which the
//! RDB form preserves. An observation enters the list as a centroid of weight 1. Only a write that finds the
//! list full compresses it, and reads use a compressed temporary copy.

mod centroids;
mod distribution;
#[cfg(test)]
mod tests;

pub use centroids::Centroid;
pub use distribution::Distribution;

pub const DEFAULT_COMPRESSION: u32 = 100;
pub const COMPRESSION_MAX: u32 = 1_000_000;
/// The maximum number of observations. Up to this number, a double represents every half rank exactly.
pub const WEIGHT_MAX: u64 = 1 << 52;
/// The maximum number of centroids in all sources of a merge, which bounds its duration.
pub const MERGED_CENTROIDS_MAX: usize = 1 << 23;

/// A compression from 1 to [`COMPRESSION_MAX`]. A larger one uses more centroids and is more accurate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Compression(u32);

impl Compression {
    pub fn new(value: u64) -> Option<Self> {
        (1..=u64::from(COMPRESSION_MAX)).contains(&value).then_some(Self(value as u32))
    }

    pub fn get(self) -> u32 {
        self.0
    }

    /// Returns the number of centroids that Redis allocates.
    pub fn capacity(self) -> usize {
        6 * self.0 as usize + 10
    }

    /// Returns the size of a full digest's centroids.
    pub fn capacity_bytes(self) -> usize {
        self.capacity() * size_of::<Centroid>()
    }
}

impl Default for Compression {
    fn default() -> Self {
        Self(DEFAULT_COMPRESSION)
    }
}

/// The limit that a write would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitError {
    /// [`WEIGHT_MAX`].
    Weight,
    /// [`MERGED_CENTROIDS_MAX`].
    MergedCentroids,
}

/// A t-digest. Its memory grows with its centroids, up to the capacity.
#[derive(Clone, Debug, PartialEq)]
pub struct TDigest {
    compression: Compression,
    /// Sorted by mean. Every mean is finite and between `min` and `max`, and every weight is positive.
    centroids: Vec<Centroid>,
    weight: u64,
    min: f64,
    max: f64,
    compression_count: u64,
}

impl TDigest {
    pub fn new(compression: Compression) -> Self {
        Self {
            compression,
            centroids: Vec::new(),
            weight: 0,
            min: f64::MAX,
            max: f64::MIN,
            compression_count: 0,
        }
    }

    /// Recreates a digest from untrusted parts. Returns `None` if they are inconsistent.
    pub fn from_parts(
        compression: Compression,
        centroids: Vec<Centroid>,
        (min, max): (f64, f64),
        compression_count: u64,
    ) -> Option<Self> {
        if centroids.is_empty() {
            return Some(Self { compression_count, ..Self::new(compression) });
        }
        let weight = centroids.iter().try_fold(0u64, |sum, centroid| sum.checked_add(centroid.weight))?;
        let means = centroids.iter().map(|centroid| centroid.mean);
        let is_valid = centroids.len() <= compression.capacity()
            && weight <= WEIGHT_MAX
            && centroids.iter().all(|centroid| centroid.weight > 0)
            && [f64::MIN, min].into_iter().chain(means).chain([max, f64::MAX]).is_sorted();
        is_valid.then_some(Self { compression, centroids, weight, min, max, compression_count })
    }

    pub fn compression(&self) -> Compression {
        self.compression
    }

    pub fn centroids(&self) -> &[Centroid] {
        &self.centroids
    }

    /// Returns the number of observations.
    pub fn weight(&self) -> u64 {
        self.weight
    }

    /// Returns the smallest and the largest observation, or `None` if the digest is empty.
    pub fn range(&self) -> Option<(f64, f64)> {
        (self.weight > 0).then_some((self.min, self.max))
    }

    /// Returns how often writes have compressed the centroids.
    pub fn compression_count(&self) -> u64 {
        self.compression_count
    }

    pub fn allocated_bytes(&self) -> usize {
        self.centroids.capacity() * size_of::<Centroid>()
    }

    /// Adds observations, which must be finite.
    ///
    /// # Errors
    /// Fails without a change if the digest would have too many observations.
    pub fn add(&mut self, values: &[f64]) -> Result<(), LimitError> {
        if self.weight + values.len() as u64 > WEIGHT_MAX {
            return Err(LimitError::Weight);
        }
        values.iter().for_each(|value| self.extend_range(*value, *value));
        self.insert(values.iter().map(|value| Centroid { mean: *value, weight: 1 }));
        Ok(())
    }

    /// Returns a digest of the observations of all `sources`.
    ///
    /// # Errors
    /// Fails if the sources have too many observations or centroids.
    pub fn merge(compression: Compression, sources: &[&Self]) -> Result<Self, LimitError> {
        if sources.iter().fold(0, |sum, source| source.weight.saturating_add(sum)) > WEIGHT_MAX {
            return Err(LimitError::Weight);
        }
        if sources.iter().map(|source| source.centroids.len()).sum::<usize>() > MERGED_CENTROIDS_MAX {
            return Err(LimitError::MergedCentroids);
        }
        let mut merged = Self::new(compression);
        sources.iter().for_each(|source| merged.extend_range(source.min, source.max));
        merged.insert(sources.iter().flat_map(|source| source.compressed_centroids()));
        Ok(merged)
    }

    /// Returns the estimated distribution, or `None` if the digest is empty. Takes linear time.
    pub fn distribution(&self) -> Option<Distribution> {
        self.range().map(|(min, max)| Distribution::new(&self.compressed_centroids(), min, max))
    }

    /// Returns a compressed copy of the centroids. Compression is idempotent, so the centroids that Redis has
    /// saved are returned as they are.
    fn compressed_centroids(&self) -> Vec<Centroid> {
        let mut copy = self.centroids.clone();
        centroids::compress(&mut copy, self.weight, self.compression.0.into());
        copy
    }

    fn extend_range(&mut self, min: f64, max: f64) {
        // `f64::min` may return either of 0 and -0, depending on the platform.
        self.min = std::cmp::min_by(self.min, min, f64::total_cmp);
        self.max = std::cmp::max_by(self.max, max, f64::total_cmp);
    }

    fn insert(&mut self, new: impl Iterator<Item = Centroid>) {
        // Redis needs one free centroid in a digest that it loads.
        let len_max = self.compression.capacity() - 1;
        let (mut new, mut batch) = (new.peekable(), Vec::new());
        while new.peek().is_some() {
            // With a tiny compression and a huge weight, one pass may not free any capacity.
            let mut compression = f64::from(self.compression.0);
            while self.centroids.len() >= len_max {
                centroids::compress(&mut self.centroids, self.weight, compression);
                self.compression_count = self.compression_count.saturating_add(1);
                compression /= 2.0;
            }
            let len = self.centroids.len();
            batch.clear();
            batch.extend(new.by_ref().take(len_max - len));
            if len + batch.len() > self.centroids.capacity() {
                self.centroids.reserve_exact((len + batch.len()).next_power_of_two().min(len_max) - len);
            }
            self.weight += batch.iter().map(|centroid| centroid.weight).sum::<u64>();
            centroids::insert_sorted(&mut self.centroids, &mut batch);
        }
    }
}
