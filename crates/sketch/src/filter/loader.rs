//! Builds a filter from the untrusted fields of its RDB form.

use super::layout::{ARRAY_BYTES_MAX, ARRAY_COUNT_MAX};
use super::{Filter, Layout, Number, Storage};

/// No layout has more numbers than this before an array.
const NUMBERS_PER_ARRAY_MAX: usize = 10;
const MALFORMED: &str = "a Bloom or cuckoo filter has invalid parameters";

/// Collects the fields of one filter. Each error describes the malformed input.
#[derive(Debug)]
pub struct FilterLoader<S> {
    numbers: Vec<Number>,
    /// For each array, how many of `numbers` precede it.
    array_positions: Vec<usize>,
    arrays: Vec<S>,
    /// The length of the written part of the last array.
    filled_bytes: usize,
}

impl<S> Default for FilterLoader<S> {
    fn default() -> Self {
        Self { numbers: Vec::new(), array_positions: Vec::new(), arrays: Vec::new(), filled_bytes: 0 }
    }
}

impl<S: Storage> FilterLoader<S> {
    pub fn push_number(&mut self, number: Number) -> Result<(), &'static str> {
        if self.numbers.len() >= (self.arrays.len() + 1) * NUMBERS_PER_ARRAY_MAX {
            return Err(MALFORMED);
        }
        self.numbers.push(number);
        Ok(())
    }

    /// Starts an array. The caller must then pass exactly `length` bytes to [`Self::push_bytes`].
    pub fn begin_array(&mut self, length: u64) -> Result<(), &'static str> {
        if self.arrays.len() == ARRAY_COUNT_MAX || !(1..=ARRAY_BYTES_MAX).contains(&length) {
            return Err(MALFORMED);
        }
        self.array_positions.push(self.numbers.len());
        self.arrays.push(S::zeroed(usize::try_from(length).map_err(|_| MALFORMED)?));
        self.filled_bytes = 0;
        Ok(())
    }

    pub fn push_bytes(&mut self, bytes: &[u8]) {
        self.arrays.last_mut().expect("an array has been started").write(self.filled_bytes, bytes);
        self.filled_bytes += bytes.len();
    }

    pub fn finish<L: Layout>(mut self) -> Result<Filter<L, S>, &'static str> {
        let lengths: Vec<usize> = self.arrays.iter().map(S::length).collect();
        let layout = L::from_numbers(&self.numbers, &lengths).ok_or(MALFORMED)?;
        let bounds = [&[0], &self.array_positions[..], &[self.numbers.len()]].concat();
        let is_consistent = layout.array_lengths().eq(lengths)
            && (bounds.windows(2).enumerate())
                .all(|(index, bounds)| layout.numbers_before(index) == self.numbers[bounds[0]..bounds[1]]);
        self.arrays.shrink_to_fit();
        is_consistent.then(|| Filter::from_arrays(layout, self.arrays)).ok_or(MALFORMED)
    }
}
