//! The `drand48` generator behind `math.random`. It produces the same sequence on every platform.

/// A deterministic pseudo-random number generator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Random(u64);

const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const INCREMENT: u64 = 0xB;
const STATE_BITS: u32 = 48;
/// The low 16 bits of the state after seeding.
const SEED_LOW_BITS: u64 = 0x330E;

impl Default for Random {
    fn default() -> Self {
        Self::from_seed(0)
    }
}

impl Random {
    /// Creates a generator from a seed.
    pub(crate) fn from_seed(seed: u32) -> Self {
        Self((u64::from(seed) << 16) | SEED_LOW_BITS)
    }

    /// Returns the next 31-bit number.
    pub(crate) fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) & ((1 << STATE_BITS) - 1);
        (self.0 >> 17) as u32
    }

    /// Returns the next number as a float in `[0, 1)`.
    pub(crate) fn next_f64(&mut self) -> f64 {
        const MAX: u32 = i32::MAX as u32;
        f64::from(self.next() % MAX) / f64::from(MAX)
    }
}
