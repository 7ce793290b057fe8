//! The dimensions of a cuckoo filter, and their serialized forms in Redis.

use super::layout::{ARRAY_BYTES_MAX, ARRAY_COUNT_MAX, take};
use super::{Layout, Number};

/// The layout of a cuckoo filter. Sub-filter `n` has `buckets * expansion ^ n` buckets, which is always a
/// power of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CuckooLayout {
    pub(super) items: u64,
    pub(super) deletions: u64,
    pub(super) sub_filter_count: usize,
    buckets: u64,
    bucket_size: u8,
    max_iterations: u16,
    expansion: u16,
}

impl CuckooLayout {
    /// Returns the layout of an empty filter, or `None` if the parameters exceed a limit. An `expansion` of 0
    /// prevents growth.
    pub fn new(capacity: u64, bucket_size: u8, max_iterations: u16, expansion: u16) -> Option<Self> {
        let buckets = capacity.checked_div(bucket_size.into())?.checked_next_power_of_two()?;
        let expansion = if expansion == 0 { 0 } else { expansion.checked_next_power_of_two()? };
        Self { items: 0, deletions: 0, sub_filter_count: 1, buckets, bucket_size, max_iterations, expansion }
            .validated()
    }

    /// Returns the number of stored fingerprints.
    pub fn items(&self) -> u64 {
        self.items
    }

    /// Returns the number of deletions since the last compaction.
    pub fn deletions(&self) -> u64 {
        self.deletions
    }

    /// Returns the number of buckets in the first sub-filter.
    pub fn buckets(&self) -> u64 {
        self.buckets
    }

    /// Returns the number of one-byte fingerprints per bucket.
    pub fn bucket_size(&self) -> usize {
        self.bucket_size.into()
    }

    pub fn max_iterations(&self) -> u16 {
        self.max_iterations
    }

    pub fn expansion(&self) -> u16 {
        self.expansion
    }

    /// Returns the size that Redis reports for this filter.
    pub fn reported_bytes(&self) -> u64 {
        40 + self.array_lengths().map(|length| 16 + length as u64).sum::<u64>()
    }

    /// Returns the number of buckets in sub-filter `index`.
    #[inline]
    pub(super) fn buckets_in(&self, index: usize) -> u64 {
        self.buckets << (self.expansion.trailing_zeros() as usize * index)
    }

    fn validated(self) -> Option<Self> {
        let growth = u64::from(self.expansion).checked_pow(self.sub_filter_count.checked_sub(1)? as u32)?;
        let newest_bytes = self.buckets.checked_mul(growth)?.checked_mul(self.bucket_size.into())?;
        let is_valid = self.sub_filter_count <= ARRAY_COUNT_MAX
            && self.buckets.is_power_of_two()
            && (self.expansion == 0 || self.expansion.is_power_of_two())
            && self.max_iterations > 0
            && (1..=ARRAY_BYTES_MAX).contains(&newest_bytes);
        is_valid.then_some(self)
    }

    /// Builds a layout from untrusted fields in the order of the RDB form.
    fn from_fields(fields: [u64; 7]) -> Option<Self> {
        let [count, buckets, items, deletions, bucket_size, max_iterations, expansion] = fields;
        Self {
            items,
            deletions,
            sub_filter_count: count.try_into().ok()?,
            buckets,
            bucket_size: bucket_size.try_into().ok()?,
            max_iterations: max_iterations.try_into().ok()?,
            expansion: expansion.try_into().ok()?,
        }
        .validated()
    }
}

impl Layout for CuckooLayout {
    fn array_count(&self) -> usize {
        self.sub_filter_count
    }

    fn array_length(&self, index: usize) -> usize {
        self.buckets_in(index) as usize * self.bucket_size()
    }

    fn heap_bytes(&self) -> usize {
        0
    }

    fn expanded(&self) -> Option<Self> {
        Self { sub_filter_count: self.sub_filter_count + 1, ..*self }.validated()
    }

    fn to_header(&self) -> Vec<u8> {
        let wide = [self.items, self.buckets, self.deletions, self.sub_filter_count as u64];
        let narrow = [self.bucket_size.into(), self.max_iterations, self.expansion];
        [wide.map(u64::to_le_bytes).as_flattened(), narrow.map(u16::to_le_bytes).as_flattened()].concat()
    }

    fn from_header(mut header: &[u8]) -> Option<Self> {
        let input = &mut header;
        let [items, buckets, deletions, count] =
            [take(input)?, take(input)?, take(input)?, take(input)?].map(u64::from_le_bytes);
        let [bucket_size, max_iterations, expansion] =
            [take(input)?, take(input)?, take(input)?].map(|bytes| u16::from_le_bytes(bytes).into());
        Self::from_fields([count, buckets, items, deletions, bucket_size, max_iterations, expansion])
            .filter(|_| input.is_empty())
    }

    fn numbers_before(&self, index: usize) -> Vec<Number> {
        let mut numbers = Vec::new();
        if index == 0 {
            numbers.extend([self.sub_filter_count as u64, self.buckets, self.items, self.deletions]);
            numbers.extend([self.bucket_size.into(), self.max_iterations, self.expansion].map(u64::from));
        }
        if index < self.sub_filter_count {
            numbers.push(self.buckets_in(index));
        }
        numbers.into_iter().map(Number::Integer).collect()
    }

    fn from_numbers(numbers: &[Number], _array_lengths: &[usize]) -> Option<Self> {
        let fields: Vec<u64> = numbers.iter().map_while(|number| number.integer()).collect();
        Self::from_fields(*fields.first_chunk()?)
    }
}
