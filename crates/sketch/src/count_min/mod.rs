//! The count-min sketch (Cormode and Muthukrishnan, 2005), which estimates how often each item has occurred.

#[cfg(test)]
mod tests;

use crate::grid::{Grid, GridError};

/// The size of one counter.
pub const COUNTER_BYTES: usize = 4;
/// The number of counters that a merge sums at a time, so that the sums stay in the CPU cache.
const MERGE_BLOCK_COUNTERS: usize = 1_024;

/// A count-min sketch with 32-bit counters, which saturate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountMinSketch {
    grid: Grid,
    total: u64,
    /// Little-endian, as in the RDB form.
    counters: Box<[[u8; COUNTER_BYTES]]>,
    /// The largest count that the server that saved the sketch can store. It is not saved again.
    pub source_count_max: u32,
}

/// The reason why sketches cannot be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeError {
    DifferentDimensions,
    /// A weighted sum is negative or too large for its counter.
    Overflow,
}

/// Returns the dimensions with which an estimate is too high by more than `error` times the total count with
/// at most the given `probability`.
///
/// # Errors
/// [`GridError::Width`] if `error` is not strictly between 0 and 1 or is too small, and [`GridError::Depth`]
/// for such a `probability`.
pub fn grid_for_error(error: f64, probability: f64) -> Result<Grid, GridError> {
    let is_fraction = |value: f64| value > 0.0 && value < 1.0;
    if !is_fraction(error) {
        return Err(GridError::Width);
    }
    if !is_fraction(probability) {
        return Err(GridError::Depth);
    }
    Grid::new((2.0 / error).ceil() as u64, (-libm::log2(probability)).ceil() as u64)
}

impl CountMinSketch {
    /// Creates an empty sketch, which allocates [`COUNTER_BYTES`] for each cell of `grid`.
    pub fn new(grid: Grid) -> Self {
        Self {
            grid,
            total: 0,
            counters: vec![[0; COUNTER_BYTES]; grid.cell_count()].into(),
            source_count_max: u32::MAX,
        }
    }

    /// Recreates a sketch from its [`Self::counter_bytes`]. Returns `None` if their length does not match
    /// `grid`.
    pub fn from_parts(grid: Grid, total: u64, counter_bytes: &[u8]) -> Option<Self> {
        let (counters, rest) = counter_bytes.as_chunks();
        (counters.len() == grid.cell_count() && rest.is_empty()).then(|| Self {
            grid,
            total,
            counters: counters.into(),
            source_count_max: u32::MAX,
        })
    }

    pub fn grid(&self) -> Grid {
        self.grid
    }

    /// Returns the sum of all increments.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the counters in their RDB form.
    pub fn counter_bytes(&self) -> &[u8] {
        self.counters.as_flattened()
    }

    /// Sets the total, and overwrites [`Self::counter_bytes`] from `offset`. Returns false and changes
    /// nothing if `bytes` do not fit.
    pub fn load_chunk(&mut self, total: u64, offset: usize, bytes: &[u8]) -> bool {
        let rest = self.counters.as_flattened_mut().get_mut(offset..);
        let Some(target) = rest.and_then(|rest| rest.get_mut(..bytes.len())) else { return false };
        target.copy_from_slice(bytes);
        self.total = total;
        true
    }

    /// Adds `increment` to the item's count and returns the new estimate, which is `u32::MAX` after an
    /// overflow.
    #[inline]
    pub fn increment(&mut self, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.saturating_add(increment);
        let increment = u32::try_from(increment).unwrap_or(u32::MAX);
        let mut estimate = u32::MAX;
        for cell in self.grid.cells_of(item) {
            let count = u32::from_le_bytes(self.counters[cell]).saturating_add(increment);
            self.counters[cell] = count.to_le_bytes();
            estimate = estimate.min(count);
        }
        estimate
    }

    /// Returns whether these increments of items would take a counter above `count_max`.
    pub fn would_exceed(&self, increments: &[(&[u8], u64)], count_max: u32) -> bool {
        let mut counts = std::collections::HashMap::new();
        increments.iter().any(|&(item, increment)| {
            self.grid.cells_of(item).any(|cell| {
                let count = counts.entry(cell).or_insert(u64::from(u32::from_le_bytes(self.counters[cell])));
                *count = count.saturating_add(increment);
                *count > u64::from(count_max)
            })
        })
    }

    /// Returns an estimate of the item's count, which is never too low unless it is `u32::MAX`.
    #[inline]
    pub fn estimate(&self, item: &[u8]) -> u32 {
        self.grid.cells_of(item).map(|cell| u32::from_le_bytes(self.counters[cell])).fold(u32::MAX, u32::min)
    }

    /// Returns the weighted sum of `sources`. The time depends only on the distinct sources, so repeating a
    /// source does not multiply it.
    ///
    /// # Errors
    /// Fails if a source's dimensions differ from `grid`, or if a sum is out of range.
    pub fn merge(grid: Grid, sources: &[(&Self, i64)]) -> Result<Self, MergeError> {
        if sources.iter().any(|(source, _)| source.grid != grid) {
            return Err(MergeError::DifferentDimensions);
        }
        let sources = sum_repeated_weights(sources);
        let total = sources.iter().try_fold(0i128, |sum, (source, weight)| {
            sum.checked_add(weight.checked_mul(source.total.into())?)
        });
        let total = total.and_then(|total| u64::try_from(total).ok()).ok_or(MergeError::Overflow)?;
        let mut merged = Self { total, ..Self::new(grid) };
        for (index, block) in merged.counters.chunks_mut(MERGE_BLOCK_COUNTERS).enumerate() {
            // Fewer than 2^32 weights of 63 bits, times 32-bit counters, cannot overflow 127 bits.
            let sums = &mut [0i128; MERGE_BLOCK_COUNTERS][..block.len()];
            for (source, weight) in &sources {
                for (sum, counter) in sums.iter_mut().zip(&source.counters[index * MERGE_BLOCK_COUNTERS..]) {
                    *sum += weight * i128::from(u32::from_le_bytes(*counter));
                }
            }
            for (counter, sum) in block.iter_mut().zip(sums) {
                *counter = u32::try_from(*sum).map_err(|_| MergeError::Overflow)?.to_le_bytes();
            }
        }
        Ok(merged)
    }
}

/// Returns each distinct source once, in the order of first appearance, with the sum of its weights.
fn sum_repeated_weights<'a>(sources: &[(&'a CountMinSketch, i64)]) -> Vec<(&'a CountMinSketch, i128)> {
    let (mut distinct, mut indexes) = (Vec::new(), std::collections::HashMap::new());
    for &(source, weight) in sources {
        let index = *indexes.entry(std::ptr::from_ref(source)).or_insert(distinct.len());
        if index == distinct.len() {
            distinct.push((source, 0));
        }
        distinct[index].1 += i128::from(weight);
    }
    distinct
}
