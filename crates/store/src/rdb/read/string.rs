//! RDB strings, as they occur in a snapshot and in its listpacks and ziplists.

use itoa::Buffer;
use pycluster_resp::parse_i64;

/// Maximum length of a 64-bit integer in decimal, including the sign.
const INTEGER_BYTES_MAX: usize = 20;

/// A string, stored either as bytes or in an integer encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RdbString<'a> {
    Bytes(&'a [u8]),
    Int(i64),
}

/// A reusable buffer for decompressed strings.
#[derive(Debug, Default)]
pub(super) struct StringBuffer {
    pub(super) decompressed: Vec<u8>,
}

/// A buffer whose capacity exceeds this size is freed after use.
const CAPACITY_MAX: usize = 1 << 20;

impl StringBuffer {
    /// Frees the buffer if an unusually long string has enlarged it.
    pub(super) fn shrink(&mut self) {
        if self.decompressed.capacity() > CAPACITY_MAX {
            self.decompressed = Vec::new();
        }
    }
}

impl<'a> RdbString<'a> {
    /// Decodes a string of `length` bytes after a header of `header_bytes` in `body`. Returns it with the
    /// total size.
    #[inline]
    pub(super) fn decode_string(body: &'a [u8], header_bytes: usize, length: usize) -> Option<(Self, usize)> {
        let end = header_bytes.checked_add(length)?;
        Some((Self::Bytes(body.get(header_bytes..end)?), end))
    }

    /// Decodes a signed integer of width `bytes` after a 1-byte header in `body`. Returns it with the total
    /// size.
    #[inline]
    pub(super) fn decode_integer(body: &'a [u8], bytes: usize) -> Option<(Self, usize)> {
        let mut wide = [0; 8];
        wide[8 - bytes..].copy_from_slice(body.get(1..=bytes)?);
        Some((Self::Int(i64::from_le_bytes(wide) >> (64 - 8 * bytes)), 1 + bytes))
    }

    /// Returns the string's bytes. An integer is formatted into `digits`.
    #[inline]
    pub(crate) fn bytes<'b>(&self, digits: &'b mut Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Int(value) => digits.format(*value).as_bytes(),
        }
    }

    /// Returns the integer value if the string is an integer in canonical form.
    #[inline]
    pub(crate) fn integer(&self) -> Option<i64> {
        match self {
            Self::Int(value) => Some(*value),
            Self::Bytes(bytes) if bytes.len() <= INTEGER_BYTES_MAX => parse_i64(bytes),
            Self::Bytes(_) => None,
        }
    }
}
