//! The SplitMix64 pseudorandom generator.

/// A generator whose output depends only on its seed.
#[derive(Debug)]
pub struct SplitMix(pub u64);

impl SplitMix {
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a uniformly distributed number strictly between 0 and 1.
    pub fn next_fraction(&mut self) -> f64 {
        ((self.next_u64() >> 12) as f64 + 0.5) / (1u64 << 52) as f64
    }

    /// Returns a number below `limit` with approximately a Zipf distribution, in which 0 is the most frequent.
    #[cfg(test)]
    pub fn next_skewed(&mut self, limit: usize) -> usize {
        libm::pow(limit as f64, self.next_fraction()) as usize - 1
    }
}
