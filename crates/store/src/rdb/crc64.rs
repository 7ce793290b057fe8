//! The checksum of RDB files and DUMP payloads: CRC-64 with Redis's polynomial.

use crc::{CRC_64_REDIS, Crc, Digest, Table};

/// Slice-by-16: the tables take 32 KiB and process 16 bytes per step, about 2 GB/s instead of 0.4 GB/s.
static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// An incremental CRC-64 computation.
#[derive(Clone)]
pub struct Crc64(Digest<'static, u64, Table<16>>);

impl Default for Crc64 {
    fn default() -> Self {
        Self::new()
    }
}

impl Crc64 {
    /// Creates an empty checksum.
    pub fn new() -> Self {
        Self(CRC.digest())
    }

    /// Adds `bytes`, which may be a chunk of any size.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of all bytes so far.
    pub fn value(&self) -> u64 {
        self.0.clone().finalize()
    }

    /// Returns the checksum of `bytes`.
    pub fn of(bytes: &[u8]) -> u64 {
        CRC.checksum(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A bitwise reference implementation.
    fn reference_crc(bytes: &[u8]) -> u64 {
        let polynomial = 0xad93_d235_94c9_35a9_u64.reverse_bits();
        bytes.iter().fold(0, |crc, byte| {
            (0..8).fold(
                crc ^ u64::from(*byte),
                |crc, _| {
                    if crc & 1 == 1 { crc >> 1 ^ polynomial } else { crc >> 1 }
                },
            )
        })
    }

    #[test]
    fn crc64_matches_the_redis_test_vector() {
        assert_eq!(Crc64::of(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        assert_eq!(Crc64::of(b""), 0);
    }

    proptest! {
        #[test]
        fn incremental_checksum_matches_the_reference(
            bytes in prop::collection::vec(any::<u8>(), 0..300),
            split in any::<prop::sample::Index>(),
        ) {
            let split = split.index(bytes.len() + 1);
            let mut crc = Crc64::new();
            crc.update(&bytes[..split]);
            crc.update(&bytes[split..]);
            prop_assert_eq!(crc.value(), reference_crc(&bytes));
            prop_assert_eq!(Crc64::of(&bytes), reference_crc(&bytes));
        }
    }
}
