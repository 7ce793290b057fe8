//! Helpers for the tests of this crate.

use pycluster_hashing::Rng;

/// Returns a number below `limit` with approximately a Zipf distribution, in which 0 is the most frequent.
pub(crate) fn next_skewed(rng: &mut Rng, limit: usize) -> usize {
    libm::pow(limit as f64, rng.next_fraction()) as usize - 1
}
