//! The SplitMix64 pseudorandom generator.

const INCREMENT: u64 = 0x9E37_79B9_7F4A_7C15;

/// A small pseudorandom generator (SplitMix64) whose output depends only on its seed. It is not
/// cryptographically secure.
///
/// Source: Steele, Lea and Flood, "Fast splittable pseudorandom number generators", OOPSLA 2014.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rng(u64);

impl Rng {
    /// Creates a deterministic generator from `seed`.
    pub fn from_seed(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next 64 random bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(INCREMENT);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0. The bias is below `bound` / 2^64.
    #[inline]
    pub fn next_below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number in `0.0..1.0`.
    #[inline]
    pub fn next_f64(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns a number strictly between 0 and 1.
    pub fn next_fraction(&mut self) -> f64 {
        ((self.next_u64() >> 12) as f64 + 0.5) / (1u64 << 52) as f64
    }

    /// Returns the generator's output number `index`, counted from 1, for the seed 0.
    #[inline]
    pub fn output_at(index: u64) -> u64 {
        Self(index.wrapping_sub(1).wrapping_mul(INCREMENT)).next_u64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rng_is_deterministic_and_stays_below_the_bound() {
        let (mut a, mut b) = (Rng::from_seed(7), Rng::from_seed(7));
        for _ in 0..1_000 {
            let value = a.next_below(10);
            assert_eq!(value, b.next_below(10));
            assert!(value < 10);
        }
        assert_eq!(a.next_below(0), 0);
        assert!(a.next_f64() < 1.0);
    }

    #[test]
    fn output_matches_the_reference_sequence() {
        let mut rng = Rng::from_seed(0);
        for (index, expected) in
            (1..).zip([0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4, 0x06c4_5d18_8009_454f])
        {
            assert_eq!((rng.next_u64(), Rng::output_at(index)), (expected, expected));
        }
    }
}
