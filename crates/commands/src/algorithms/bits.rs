//! Bit operations on byte strings. Bit 0 is the most significant bit of the first byte.

/// Returns the number of set bits.
#[inline]
pub(crate) fn popcount(bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() >= SIMD_BYTES_MIN && std::arch::is_x86_feature_detected!("avx2") {
        // SAFETY: AVX2 support was just detected at run time, and every CPU with AVX2 also has POPCNT.
        return unsafe { popcount_avx2(bytes) };
    }
    popcount_by_words(bytes)
}

/// Minimum length in bytes at which CPU feature detection pays off.
#[cfg(target_arch = "x86_64")]
const SIMD_BYTES_MIN: usize = 64;

// With AVX2, the compiler vectorizes the loop to 32 bytes per step. Baseline x86-64 does not even have
// POPCNT.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2,popcnt")]
fn popcount_avx2(bytes: &[u8]) -> u64 {
    popcount_by_words(bytes)
}

#[inline(always)]
fn popcount_by_words(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let words: u64 = words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones())).sum();
    words + rest.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}

/// Returns the number of set bits in `first..=last`. The range must lie within `bytes`.
pub(crate) fn popcount_in_range(bytes: &[u8], first: u64, last: u64) -> u64 {
    let (first_byte, last_byte) = (byte_index_of(first), byte_index_of(last));
    let before = bytes[first_byte] & !head_mask(first);
    let after = bytes[last_byte] & !tail_mask(last);
    popcount(&bytes[first_byte..=last_byte]) - u64::from(before.count_ones() + after.count_ones())
}

/// Returns the position of the first bit equal to `bit` in `first..=last`. The range must lie within `bytes`.
pub(crate) fn find_bit_in_range(bytes: &[u8], bit: bool, first: u64, last: u64) -> Option<u64> {
    let (first_byte, last_byte) = (byte_index_of(first), byte_index_of(last));
    // Invert the byte if necessary, so that matching bits are ones.
    let wanted = |index: usize| if bit { bytes[index] } else { !bytes[index] };
    let head = wanted(first_byte) & head_mask(first);
    if first_byte == last_byte {
        return first_set_bit_position(first_byte, head & tail_mask(last));
    }
    first_set_bit_position(first_byte, head)
        .or_else(|| {
            let middle = &bytes[first_byte + 1..last_byte];
            let index = first_byte + 1 + find_byte_other_than(middle, if bit { 0 } else { 0xff })?;
            first_set_bit_position(index, wanted(index))
        })
        .or_else(|| first_set_bit_position(last_byte, wanted(last_byte) & tail_mask(last)))
}

fn byte_index_of(bit: u64) -> usize {
    (bit / 8) as usize
}

/// Returns a mask from `bit` to the end of its byte.
fn head_mask(bit: u64) -> u8 {
    0xff >> (bit % 8)
}

/// Returns a mask from the start of the byte up to and including `bit`.
fn tail_mask(bit: u64) -> u8 {
    0xff << (7 - bit % 8)
}

/// Returns the absolute position of the first set bit in `byte`, which is located at `index`.
fn first_set_bit_position(index: usize, byte: u8) -> Option<u64> {
    (byte != 0).then(|| 8 * index as u64 + u64::from(byte.leading_zeros()))
}

fn find_byte_other_than(bytes: &[u8], byte: u8) -> Option<usize> {
    let (words, rest) = bytes.as_chunks::<8>();
    let start = match words.iter().position(|word| *word != [byte; 8]) {
        Some(index) => 8 * index,
        None => bytes.len() - rest.len(),
    };
    bytes[start..].iter().position(|other| *other != byte).map(|index| start + index)
}

/// A bitwise operation on two strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    And,
    Or,
    Xor,
    /// Keeps the bits that are not set in the other string.
    AndNot,
}

impl Operation {
    /// Combines `other` into `result`. The shorter string is padded with zeros.
    pub(crate) fn combine(self, result: &mut Vec<u8>, other: &[u8]) {
        if result.len() < other.len() {
            result.resize(other.len(), 0);
        }
        let pairs = result.iter_mut().zip(other);
        match self {
            Self::And => {
                pairs.for_each(|(one, other)| *one &= other);
                result[other.len()..].fill(0);
            }
            Self::Or => pairs.for_each(|(one, other)| *one |= other),
            Self::Xor => pairs.for_each(|(one, other)| *one ^= other),
            Self::AndNot => pairs.for_each(|(one, other)| *one &= !other),
        }
    }
}

/// Maximum number of bytes that an unaligned 64-bit field spans.
const FIELD_BYTES_MAX: usize = 9;

/// Reads an unsigned field of `width` bits (1 to 64) at bit `offset`. Bits past the end of `bytes` read as
/// zero.
#[inline]
pub(crate) fn read_field(bytes: &[u8], offset: u64, width: u32) -> u64 {
    (field_window(bytes, offset) << (offset % 8) >> (128 - width)) as u64
}

/// Writes the lowest `width` bits (1 to 64) of `value` at bit `offset`. The field must lie within `bytes`.
#[inline]
pub(crate) fn write_field(bytes: &mut [u8], offset: u64, width: u32, value: u64) {
    let shift = 128 - width - (offset % 8) as u32;
    let mask = u128::from(u64::MAX >> (64 - width)) << shift;
    let window = field_window(bytes, offset) & !mask | u128::from(value) << shift & mask;
    let first = byte_index_of(offset);
    let end = (first + FIELD_BYTES_MAX).min(bytes.len());
    bytes[first..end].copy_from_slice(&window.to_be_bytes()[..end - first]);
}

/// Loads the bytes starting with the byte that contains bit `offset`, as a big-endian integer.
#[inline]
fn field_window(bytes: &[u8], offset: u64) -> u128 {
    let mut window = [0; 16];
    let rest = bytes.get(byte_index_of(offset)..).unwrap_or_default();
    let rest = &rest[..rest.len().min(FIELD_BYTES_MAX)];
    window[..rest.len()].copy_from_slice(rest);
    u128::from_be_bytes(window)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn unpack_bits(bytes: &[u8]) -> Vec<bool> {
        bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte >> (7 - bit) & 1 == 1)).collect()
    }

    /// Generates bytes with long runs, and an ordered pair of bit positions within them.
    fn bytes_and_range() -> impl Strategy<Value = (Vec<u8>, u64, u64)> {
        let run = (prop_oneof![Just(0u8), Just(0xff), any::<u8>()], 1..90usize);
        prop::collection::vec(run, 1..4).prop_flat_map(|runs| {
            let bytes: Vec<u8> = runs.into_iter().flat_map(|(byte, length)| vec![byte; length]).collect();
            let last = 8 * bytes.len() as u64 - 1;
            (Just(bytes), 0..=last, 0..=last).prop_map(|(bytes, a, b)| (bytes, a.min(b), a.max(b)))
        })
    }

    proptest! {
        #[test]
        fn bitcount_and_bitpos_match_a_bit_by_bit_model((bytes, first, last) in bytes_and_range(), bit: bool) {
            let part = &unpack_bits(&bytes)[first as usize..=last as usize];
            prop_assert_eq!(popcount_in_range(&bytes, first, last), part.iter().filter(|bit| **bit).count() as u64);
            let found = part.iter().position(|other| *other == bit).map(|index| first + index as u64);
            prop_assert_eq!(find_bit_in_range(&bytes, bit, first, last), found);
        }

        #[test]
        fn field_round_trips_and_leaves_other_bits_unchanged(
            bytes in prop::collection::vec(any::<u8>(), 1..40),
            offset in 0..300u64,
            width in 1..=64u32,
            value: u64,
        ) {
            let end = offset as usize + width as usize;
            let mut padded = bytes.clone();
            padded.resize(bytes.len().max(end.div_ceil(8)), 0);
            let before = unpack_bits(&padded);
            let number = |bits: &[bool]| bits.iter().fold(0u64, |number, bit| number << 1 | u64::from(*bit));
            prop_assert_eq!(read_field(&bytes, offset, width), number(&before[offset as usize..end]));
            write_field(&mut padded, offset, width, value);
            let after = unpack_bits(&padded);
            prop_assert_eq!(number(&after[offset as usize..end]), value & u64::MAX >> (64 - width));
            prop_assert_eq!(&after[..offset as usize], &before[..offset as usize]);
            prop_assert_eq!(&after[end..], &before[end..]);
        }

        #[test]
        fn bitop_pads_the_shorter_string_with_zeros(
            one in prop::collection::vec(any::<u8>(), 0..50),
            other in prop::collection::vec(any::<u8>(), 0..50),
        ) {
            let length = one.len().max(other.len());
            let at = |bytes: &[u8], index: usize| bytes.get(index).copied().unwrap_or(0);
            let combined = |operation: Operation| {
                let mut result = one.clone();
                operation.combine(&mut result, &other);
                result
            };
            let each = |combine: fn(u8, u8) -> u8| -> Vec<u8> {
                (0..length).map(|index| combine(at(&one, index), at(&other, index))).collect()
            };
            prop_assert_eq!(combined(Operation::And), each(|a, b| a & b));
            prop_assert_eq!(combined(Operation::Or), each(|a, b| a | b));
            prop_assert_eq!(combined(Operation::Xor), each(|a, b| a ^ b));
        }
    }
}
