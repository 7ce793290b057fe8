//! The interface shared by all eviction algorithms.

use pycluster_hashing::Rng;

use super::policy::Policy;
use crate::keyspace::Keyspace;

/// The error returned when memory is over the limit and no key is evictable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoCandidate;

/// Chooses and evicts keys when the memory limit is reached.
pub trait Evictor {
    /// Applies the policy and `maxmemory-samples`. This is cheap if they are unchanged.
    fn configure(&mut self, policy: Policy, samples: usize);

    /// Evicts one key. Its memory may be freed lazily; see [`Keyspace::free_step`].
    ///
    /// [`Keyspace::evict`] rejects protected keys. An evictor that finds only protected keys for several
    /// rounds gives up, and its caller falls back to a search ([`Keyspace::evict_any`]).
    ///
    /// # Errors
    /// [`NoCandidate`] if no key was found that the policy allows to be evicted.
    fn evict_one(&mut self, keyspace: &mut Keyspace, rng: &mut Rng) -> Result<(), NoCandidate>;
}

/// Returns the time budget of one eviction cycle in microseconds for `maxmemory-eviction-tenacity` (0 to
/// 100), or `None` for no limit.
///
/// As in Redis, the budget grows by 50 us per step up to 10, then by 15% per step, and is unlimited at 100.
pub fn time_budget_us(tenacity: u32) -> Option<u64> {
    match tenacity {
        0..=10 => Some(50 * u64::from(tenacity)),
        11..=99 => Some((500.0 * 1.15f64.powi(tenacity as i32 - 10)) as u64),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_time_budget_scales_with_tenacity() {
        assert_eq!(time_budget_us(0), Some(0));
        assert_eq!(time_budget_us(10), Some(500));
        assert_eq!(time_budget_us(11), Some(575));
        assert!(time_budget_us(99).is_some_and(|us| us > 100_000_000));
        assert_eq!(time_budget_us(100), None);
    }
}
