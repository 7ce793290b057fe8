//! The two variants of Austin Appleby's MurmurHash2 that Redis's filters, sketches and HyperLogLogs use.

/// The multiplier of [`murmur64a`]. Bloom filters also use it as their seed.
pub const MULTIPLIER_64: u64 = 0xc6a4_a793_5bd1_e995;
const MULTIPLIER_32: u32 = 0x5bd1_e995;

/// Returns the MurmurHash64A of `bytes`, as computed on a little-endian machine.
#[inline]
pub fn murmur64a(bytes: &[u8], seed: u64) -> u64 {
    let mix = |word: u64| word ^ (word >> 47);
    let (words, tail) = bytes.as_chunks::<8>();
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER_64);
    for word in words {
        let word = mix(u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER_64)).wrapping_mul(MULTIPLIER_64);
        hash = (hash ^ word).wrapping_mul(MULTIPLIER_64);
    }
    if !tail.is_empty() {
        hash = (hash ^ little_endian(tail)).wrapping_mul(MULTIPLIER_64);
    }
    mix(mix(hash).wrapping_mul(MULTIPLIER_64))
}

/// Returns the 32-bit MurmurHash2 of `bytes`, as computed on a little-endian machine.
#[inline]
pub fn murmur2(bytes: &[u8], seed: u32) -> u32 {
    let (words, tail) = bytes.as_chunks::<4>();
    let mut hash = seed ^ bytes.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER_32);
        hash = hash.wrapping_mul(MULTIPLIER_32) ^ (word ^ (word >> 24)).wrapping_mul(MULTIPLIER_32);
    }
    if !tail.is_empty() {
        hash = (hash ^ little_endian(tail) as u32).wrapping_mul(MULTIPLIER_32);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER_32);
    hash ^ (hash >> 15)
}

#[inline]
fn little_endian(tail: &[u8]) -> u64 {
    tail.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computes SMHasher's verification value: the hash of the hashes of 256 keys of increasing length.
    fn verification_value<const N: usize>(hash: impl Fn(&[u8], u32) -> [u8; N]) -> u32 {
        let key: Vec<u8> = (0..=255).collect();
        let hashes: Vec<u8> = (0..256).flat_map(|length| hash(&key[..length], 256 - length as u32)).collect();
        little_endian(&hash(&hashes, 0)[..4]) as u32
    }

    #[test]
    fn hashes_have_the_published_verification_values() {
        assert_eq!(verification_value(|key, seed| murmur2(key, seed).to_le_bytes()), 0x2786_4c1e);
        assert_eq!(verification_value(|key, seed| murmur64a(key, seed.into()).to_le_bytes()), 0x1f0d_3804);
    }
}
