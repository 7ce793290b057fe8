//! The bytes to which an LZ4 block can refer: a dictionary, directly followed by the value that is being compressed or
//! decompressed. Both directions are about twice as fast as with a separate dictionary.

use std::ffi::{c_char, c_int};

// `lz4-sys` builds and links the C library, but does not declare the function below.
use lz4_sys as _;

use crate::frame::VALUE_BYTES_MAX;

/// LZ4 can refer back at most this many bytes.
pub(crate) const DICTIONARY_BYTES_MAX: usize = u16::MAX as usize;
/// A shorter dictionary is preceded by zeros, so that every offset is valid at every position of the value.
pub(crate) const VALUE_START: usize = 1 << 16;
/// The decoder uses its fast loop only while 64 bytes of capacity remain.
const VALUE_CAPACITY: usize = VALUE_BYTES_MAX + 64;
/// Limits the backward extension of a match, so that compression takes linear time.
const EXTENSION_BYTES_MAX: usize = 256;
pub(crate) const WORD_BYTES: usize = size_of::<u64>();

unsafe extern "C" {
    fn LZ4_decompress_safe_usingDict(
        source: *const c_char,
        target: *mut c_char,
        source_size: c_int,
        target_capacity: c_int,
        dictionary: *const c_char,
        dictionary_size: c_int,
    ) -> c_int;
}

/// Returns an array of zeros without building it on the stack.
pub(crate) fn zeroed<T: Copy + Default, const N: usize>() -> Box<[T; N]> {
    vec![T::default(); N].try_into().unwrap_or_else(|_| unreachable!("the vector has the array's length"))
}

pub(crate) struct Window(Box<[u8; Self::MEMORY_BYTES]>);

impl Window {
    pub(crate) const MEMORY_BYTES: usize = VALUE_START + VALUE_CAPACITY;

    /// Returns a window for a dictionary of at most `DICTIONARY_BYTES_MAX`.
    pub(crate) fn new(dictionary: &[u8]) -> Self {
        let mut bytes = zeroed();
        bytes[VALUE_START - dictionary.len()..VALUE_START].copy_from_slice(dictionary);
        Self(bytes)
    }

    #[inline(always)]
    pub(crate) fn value(&self) -> &[u8] {
        &self.0[VALUE_START..]
    }

    #[inline(always)]
    pub(crate) fn value_mut(&mut self) -> &mut [u8] {
        &mut self.0[VALUE_START..]
    }

    /// Returns the eight bytes at a position, with the first as the least significant.
    #[inline(always)]
    pub(crate) fn word(&self, position: usize) -> u64 {
        u64::from_le_bytes(self.0[position..position + WORD_BYTES].try_into().expect("the slice is one word"))
    }

    /// Returns the number of bytes from `position` to at most `end_max` that equal those `offset` bytes earlier.
    #[inline(always)]
    pub(crate) fn match_len(&self, position: usize, offset: usize, end_max: usize) -> usize {
        let mut end = position;
        loop {
            let difference = self.word(end) ^ self.word(end - offset);
            if difference != 0 {
                return (end + difference.trailing_zeros() as usize / 8).min(end_max) - position;
            }
            end += WORD_BYTES;
            if end >= end_max {
                return end_max - position;
            }
        }
    }

    /// Extends a match at `position` backwards within the value, and returns its start.
    #[inline(always)]
    pub(crate) fn match_start(&self, position: usize, offset: usize) -> usize {
        let (mut start, start_min) = (position, VALUE_START.max(position - EXTENSION_BYTES_MAX));
        while let Some(source) = start.checked_sub(offset + WORD_BYTES) {
            let equal_bytes = (self.word(source) ^ self.word(source + offset)).leading_zeros() as usize / 8;
            start -= equal_bytes;
            if equal_bytes < WORD_BYTES || start <= start_min {
                break;
            }
        }
        start.max(start_min)
    }

    /// Decompresses a block. Returns `None` if it is invalid or too long.
    #[inline(always)]
    pub(crate) fn decompress(&mut self, block: &[u8]) -> Option<&[u8]> {
        let (block_bytes, dictionary) = (c_int::try_from(block.len()).ok()?, self.0.as_mut_ptr());
        // SAFETY: the dictionary and the target are the two parts of the window, and both pointers derive from it. This
        // function stays within the given lengths for any input.
        let length = unsafe {
            LZ4_decompress_safe_usingDict(
                block.as_ptr().cast(),
                dictionary.add(VALUE_START).cast(),
                block_bytes,
                VALUE_CAPACITY as c_int,
                dictionary.cast(),
                VALUE_START as c_int,
            )
        };
        Some(&self.value()[..usize::try_from(length).ok()?])
    }
}
