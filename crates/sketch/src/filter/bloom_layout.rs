//! The dimensions of a Bloom filter, and their serialized forms in Redis.

use std::f64::consts::LN_2;

use super::layout::{ARRAY_BYTES_MAX, ARRAY_COUNT_MAX, take};
use super::{Layout, Number};

/// Option: the number of bits is not rounded up to a power of two.
const EXACT_BITS: u32 = 1;
/// Option: items are hashed with MurmurHash64A. Only RedisBloom 1 created filters without this option.
const HASH_64: u32 = 4;
const NON_SCALING: u32 = 8;
/// Each sub-filter has half the error rate of its predecessor, so the sum stays below the requested rate.
const TIGHTENING_RATIO: f64 = 0.5;
/// The square of ln 2, with the precision that reproduces Redis's dimensions.
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;
/// The smallest positive error rate needs 1,075 hashes.
const HASHES_MAX: u32 = 1_100;

/// The layout of a Bloom filter.
#[derive(Clone, Debug, PartialEq)]
pub struct BloomLayout {
    pub(super) items: u64,
    options: u32,
    expansion: u32,
    pub(super) sub_filters: Vec<SubFilter>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SubFilter {
    pub capacity: u64,
    pub items: u64,
    pub hashes: u32,
    error_rate: f64,
    bits_per_item: f64,
    bytes: u64,
    bits: u64,
    /// If not 0, the sub-filter uses `2 ^ bits_log2` bits. Only old versions of Redis set this field.
    bits_log2: u8,
}

impl BloomLayout {
    /// Returns the layout of an empty filter, or `None` if the parameters exceed a limit.
    pub fn new(capacity: u64, error_rate: f64, expansion: u32, is_scaling: bool) -> Option<Self> {
        let first = SubFilter::new(capacity, error_rate * if is_scaling { TIGHTENING_RATIO } else { 1.0 })?;
        let options = EXACT_BITS | HASH_64 | if is_scaling { 0 } else { NON_SCALING };
        Self { items: 0, options, expansion, sub_filters: vec![first] }.validated()
    }

    /// Returns the number of items whose addition changed the filter.
    pub fn items(&self) -> u64 {
        self.items
    }

    /// Returns the total capacity of the sub-filters.
    pub fn capacity(&self) -> u64 {
        self.sub_filters.iter().fold(0, |total, sub_filter| total.saturating_add(sub_filter.capacity))
    }

    /// Returns the ratio between the capacities of consecutive sub-filters, or `None` if the filter does not
    /// scale.
    pub fn expansion(&self) -> Option<u32> {
        self.is_scaling().then_some(self.expansion)
    }

    /// Returns the size that Redis reports for this filter.
    pub fn reported_bytes(&self) -> u64 {
        32 + self.sub_filters.iter().map(|sub_filter| 64 + sub_filter.bytes).sum::<u64>()
    }

    pub(super) fn is_scaling(&self) -> bool {
        self.options & NON_SCALING == 0
    }

    fn validated(mut self) -> Option<Self> {
        self.sub_filters.shrink_to_fit();
        let is_valid = self.options & HASH_64 != 0
            && (1..=ARRAY_COUNT_MAX).contains(&self.sub_filters.len())
            && self.sub_filters.iter().all(SubFilter::is_valid);
        is_valid.then_some(self)
    }
}

impl Layout for BloomLayout {
    fn array_count(&self) -> usize {
        self.sub_filters.len()
    }

    fn array_length(&self, index: usize) -> usize {
        self.sub_filters[index].bytes as usize
    }

    fn heap_bytes(&self) -> usize {
        self.sub_filters.capacity() * size_of::<SubFilter>()
    }

    fn expanded(&self) -> Option<Self> {
        let newest = self.sub_filters.last()?;
        let capacity = newest.capacity.checked_mul(self.expansion()?.into())?;
        let added = SubFilter::new(capacity, newest.error_rate * TIGHTENING_RATIO)?;
        Self { sub_filters: [&self.sub_filters[..], &[added]].concat(), ..*self }.validated()
    }

    fn to_header(&self) -> Vec<u8> {
        let mut header = self.items.to_le_bytes().to_vec();
        for field in [self.sub_filters.len() as u32, self.options, self.expansion] {
            header.extend(field.to_le_bytes());
        }
        for sub in &self.sub_filters {
            for field in
                [sub.bytes, sub.bits, sub.items, sub.error_rate.to_bits(), sub.bits_per_item.to_bits()]
            {
                header.extend(field.to_le_bytes());
            }
            header.extend(sub.hashes.to_le_bytes());
            header.extend(sub.capacity.to_le_bytes());
            header.push(sub.bits_log2);
        }
        header
    }

    fn from_header(mut header: &[u8]) -> Option<Self> {
        let input = &mut header;
        let items = u64::from_le_bytes(take(input)?);
        let [count, options, expansion] = [take(input)?, take(input)?, take(input)?].map(u32::from_le_bytes);
        let mut sub_filters = Vec::new();
        while !input.is_empty() && sub_filters.len() <= ARRAY_COUNT_MAX {
            sub_filters.push(SubFilter {
                bytes: u64::from_le_bytes(take(input)?),
                bits: u64::from_le_bytes(take(input)?),
                items: u64::from_le_bytes(take(input)?),
                error_rate: f64::from_le_bytes(take(input)?),
                bits_per_item: f64::from_le_bytes(take(input)?),
                hashes: u32::from_le_bytes(take(input)?),
                capacity: u64::from_le_bytes(take(input)?),
                bits_log2: u8::from_le_bytes(take(input)?),
            });
        }
        let layout = Self { items, options, expansion, sub_filters }.validated()?;
        (layout.array_count() == count as usize).then_some(layout)
    }

    fn numbers_before(&self, index: usize) -> Vec<Number> {
        use Number::{Double, Integer};
        let mut numbers = match index.checked_sub(1) {
            Some(previous) => vec![Integer(self.sub_filters[previous].items)],
            None => [self.items, self.array_count() as u64, self.options.into(), self.expansion.into()]
                .map(Integer)
                .to_vec(),
        };
        if let Some(sub) = self.sub_filters.get(index) {
            numbers.extend([Integer(sub.capacity), Double(sub.error_rate), Integer(sub.hashes.into())]);
            numbers.extend([Double(sub.bits_per_item), Integer(sub.bits), Integer(sub.bits_log2.into())]);
        }
        numbers
    }

    fn from_numbers(numbers: &[Number], array_lengths: &[usize]) -> Option<Self> {
        let ([items, _count, options, expansion], rest) = numbers.split_first_chunk()?;
        let sub_filters = rest.as_chunks().0.iter().zip(array_lengths).map(|(fields, length)| {
            let [capacity, error_rate, hashes, bits_per_item, bits, bits_log2, items] = fields;
            Some(SubFilter {
                capacity: capacity.integer()?,
                items: items.integer()?,
                hashes: hashes.integer()?.try_into().ok()?,
                error_rate: error_rate.double()?,
                bits_per_item: bits_per_item.double()?,
                bytes: *length as u64,
                bits: bits.integer()?,
                bits_log2: bits_log2.integer()?.try_into().ok()?,
            })
        });
        Self {
            items: items.integer()?,
            options: options.integer()?.try_into().ok()?,
            expansion: expansion.integer()?.try_into().ok()?,
            sub_filters: sub_filters.collect::<Option<_>>()?,
        }
        .validated()
    }
}

impl SubFilter {
    /// Returns the smallest sub-filter of whole 64-bit words with this error rate at `capacity` items.
    fn new(capacity: u64, error_rate: f64) -> Option<Self> {
        let bits_per_item = -error_rate.ln() / LN_2_SQUARED;
        let bits = ((capacity as f64 * bits_per_item) as u64).max(1).checked_next_multiple_of(64)?;
        let hashes = (LN_2 * bits_per_item).ceil() as u32;
        Some(Self {
            capacity,
            items: 0,
            hashes,
            error_rate,
            bits_per_item,
            bytes: bits / 8,
            bits,
            bits_log2: 0,
        })
    }

    /// Returns the number of bits that items are mapped to.
    #[inline]
    pub(super) fn modulus(&self) -> u64 {
        if self.bits_log2 == 0 { self.bits } else { 1 << self.bits_log2 }
    }

    fn is_valid(&self) -> bool {
        self.capacity > 0
            && self.error_rate > 0.0
            && self.error_rate < 1.0
            && self.bits_per_item.is_finite()
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.bytes <= ARRAY_BYTES_MAX
            && self.bits_log2 < 64
            && (1..=self.bytes * 8).contains(&self.modulus())
    }
}
