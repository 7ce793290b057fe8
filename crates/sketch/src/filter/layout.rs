//! The interface to a filter's parameters and counters, and to their two serialized forms.

use std::fmt::Debug;

/// The maximum number of sub-filters.
pub(super) const ARRAY_COUNT_MAX: usize = 1 << 10;
/// The maximum size of a sub-filter.
pub(super) const ARRAY_BYTES_MAX: u64 = 8 << 30;

/// A numeric field of a filter's RDB form.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    Integer(u64),
    Double(f64),
}

/// Everything that describes a filter except the content of its arrays. A value that exists is valid: it has
/// at least one array, and no operation on a filter with this layout leaves the arrays' bounds.
pub trait Layout: Clone + Debug {
    fn array_count(&self) -> usize;

    /// Returns the length of the array of sub-filter `index`.
    fn array_length(&self, index: usize) -> usize;

    fn array_lengths(&self) -> impl Iterator<Item = usize> {
        (0..self.array_count()).map(|index| self.array_length(index))
    }

    /// Returns the layout's own memory usage, excluding `Self`.
    fn heap_bytes(&self) -> usize;

    /// Returns the layout with one more sub-filter, or `None` if that would exceed a limit.
    fn expanded(&self) -> Option<Self>;

    /// Returns the first chunk of SCANDUMP.
    fn to_header(&self) -> Vec<u8>;

    /// Parses an untrusted first chunk of SCANDUMP.
    fn from_header(header: &[u8]) -> Option<Self>;

    /// Returns the RDB fields that precede array `index`. For `index == array_count()`, returns the fields
    /// that follow the last array.
    fn numbers_before(&self, index: usize) -> Vec<Number>;

    /// Builds a layout from untrusted RDB fields, and the lengths of the arrays between them. The caller
    /// verifies that the result reproduces the input.
    fn from_numbers(numbers: &[Number], array_lengths: &[usize]) -> Option<Self>;
}

impl Number {
    pub(super) fn integer(self) -> Option<u64> {
        if let Self::Integer(value) = self { Some(value) } else { None }
    }

    pub(super) fn double(self) -> Option<f64> {
        if let Self::Double(value) = self { Some(value) } else { None }
    }
}

/// Removes `N` bytes from the start of `input`.
pub(super) fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*bytes)
}
