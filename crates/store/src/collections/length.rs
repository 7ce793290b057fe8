//! Compact length prefixes, used for the elements of a packed sequence and the parts of a record.
//!
//! A length below 254 takes one byte. The marker 254 is followed by a 2-byte length and the marker 255 by a
//! 4-byte length, both little-endian.

use std::ptr::NonNull;

const U16_LENGTH_TAG: u8 = 254;
const U32_LENGTH_TAG: u8 = 255;

/// Returns the encoded size of `length` in bytes.
#[inline]
pub(crate) const fn length_prefix_size(length: usize) -> usize {
    match length {
        0..=253 => 1,
        254..=0xffff => 3,
        _ => 5,
    }
}

/// An encoded length, for example to pass to a splice.
#[derive(Clone, Copy, Debug)]
pub struct LengthPrefix {
    bytes: [u8; 5],
    count: u8,
}

impl LengthPrefix {
    /// Encodes `length`, which must be below 4 GiB. Everything that a client can send is smaller than that.
    #[inline]
    pub fn new(length: usize) -> Self {
        let [a, b, c, d] = (length as u32).to_le_bytes();
        match length_prefix_size(length) {
            1 => Self { bytes: [a, 0, 0, 0, 0], count: 1 },
            3 => Self { bytes: [U16_LENGTH_TAG, a, b, 0, 0], count: 3 },
            _ => Self { bytes: [U32_LENGTH_TAG, a, b, c, d], count: 5 },
        }
    }

    /// Returns the encoded bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.count)]
    }
}

/// Decodes the length at the start of `bytes`. Returns the length and its encoded size. Panics if `bytes` is
/// too short.
#[inline]
pub(crate) fn read_length(bytes: &[u8]) -> (usize, usize) {
    match bytes[0] {
        U16_LENGTH_TAG => (usize::from(u16::from_le_bytes([bytes[1], bytes[2]])), 3),
        U32_LENGTH_TAG => (u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize, 5),
        length => (usize::from(length), 1),
    }
}

/// Decodes the length at `ptr`. Returns the length and its encoded size.
///
/// # Safety
/// `ptr` must point to a complete encoded length.
#[inline]
pub(crate) unsafe fn read_length_at(ptr: NonNull<u8>) -> (usize, usize) {
    // SAFETY: the caller guarantees a complete encoded length at `ptr`, so the 2 or 4 bytes that follow a
    // marker byte are readable. They are read without assuming alignment.
    unsafe {
        match ptr.read() {
            U16_LENGTH_TAG => (usize::from(u16::from_le(ptr.add(1).cast::<u16>().read_unaligned())), 3),
            U32_LENGTH_TAG => (u32::from_le(ptr.add(1).cast::<u32>().read_unaligned()) as usize, 5),
            length => (usize::from(length), 1),
        }
    }
}

/// Encodes `length`, which must be below 4 GiB, at `ptr`. Returns a pointer just past the encoded length.
///
/// # Safety
/// `ptr` must be valid for writes of [`length_prefix_size`] bytes for this length.
#[inline]
pub(crate) unsafe fn write_length(ptr: NonNull<u8>, length: usize) -> NonNull<u8> {
    let prefix = LengthPrefix::new(length);
    let bytes = prefix.as_bytes();
    // SAFETY: `bytes` is `length_prefix_size(length)` long, and the caller guarantees that much space at
    // `ptr`. `bytes` is on this function's stack, so the ranges do not overlap.
    unsafe {
        ptr.copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len());
        ptr.add(bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_round_trip() {
        for length in [0, 1, 253, 254, 255, 256, 65_535, 65_536, 512 << 20, u32::MAX as usize] {
            let prefix = LengthPrefix::new(length);
            let bytes = prefix.as_bytes();
            assert_eq!(read_length(bytes), (length, length_prefix_size(length)));
            let mut block = [0u8; 5];
            let ptr = NonNull::from(&mut block).cast::<u8>();
            // SAFETY: `block` has five bytes, the largest encoded size, and `read_length_at` reads the length
            // that was just written.
            unsafe {
                assert_eq!(write_length(ptr, length), ptr.add(bytes.len()));
                assert_eq!(read_length_at(ptr), (length, bytes.len()));
            }
        }
    }
}
