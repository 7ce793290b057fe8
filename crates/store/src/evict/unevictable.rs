//! Estimates the memory used by keys that the policy cannot evict.

use pycluster_hashing::Rng;

use super::policy::Policy;
use crate::keyspace::Keyspace;

/// Keys sampled per database.
const SAMPLES_PER_DATABASE: usize = 64;
/// With fewer unevictable keys in a sample, their median could be an outlier, so they count only once.
const EXTRAPOLATED_KEYS_MIN: usize = 5;

/// Estimates the total bytes of unevictable keys: protected keys and, under a volatile policy, keys without a
/// TTL. Coordination keys have been measured, and the other keys are sampled.
///
/// The median size is extrapolated rather than the mean, so that one long job queue in the sample does not
/// count as thousands of such queues.
pub fn unevictable_bytes(keyspace: &Keyspace, policy: Policy, rng: &mut Rng) -> u64 {
    let volatile_only = policy.is_volatile_only();
    let mut total_bytes = keyspace.coordination_usage().bytes;
    if !volatile_only && !keyspace.has_protected_patterns() {
        return total_bytes;
    }
    for database in keyspace.database_numbers().map(|number| keyspace.database(number)) {
        if database.is_empty() {
            continue;
        }
        let (mut seen, mut sizes) = (0, Vec::new());
        database.visit_from(rng.next_below(database.len()), SAMPLES_PER_DATABASE, false, |entry| {
            seen += 1;
            let is_unevictable =
                keyspace.is_protected(entry) || (volatile_only && entry.expiry_ms().is_none());
            if is_unevictable && !keyspace.is_coordination_key(entry) {
                sizes.push(entry.memory_bytes() as u64);
            }
        });
        total_bytes += if sizes.len() < EXTRAPOLATED_KEYS_MIN {
            sizes.iter().sum()
        } else {
            sizes.sort_unstable();
            database.len() * sizes.len() as u64 / seen * sizes[(sizes.len() - 1) / 2]
        };
    }
    total_bytes
}
