//! Estimates the memory used by keys that the policy cannot evict.

use super::policy::Policy;
use crate::clock::Rng;
use crate::keyspace::Keyspace;

/// Keys sampled per database.
const SAMPLES_PER_DATABASE: usize = 64;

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
        sizes.sort_unstable();
        if let Some(median_bytes) = sizes.get(sizes.len().saturating_sub(1) / 2) {
            total_bytes += database.len() * sizes.len() as u64 / seen * median_bytes;
        }
    }
    total_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn unevictable_bytes_estimate_is_not_skewed_by_one_large_key() {
        let mut node = Node::standalone();
        let value = "v".repeat(1_000);
        for index in 0..20 {
            node.run(&format!("SET job:{index} {value}"));
            node.run(&format!("SET page:{index} {value} EX 100"));
        }
        node.run("SETRANGE job:long 5000000 x");
        let mut rng = Rng::from_seed(1);
        let mut kilobytes =
            |node: &Node, policy| unevictable_bytes(&node.core.keyspace, policy, &mut rng) / 1_000;
        assert_eq!(kilobytes(&node, Policy::AllKeysLru), 0);
        assert!((21..24).contains(&kilobytes(&node, Policy::VolatileLru)));
        node.core.keyspace.set_protected_patterns(&crate::evict::ProtectedPatterns::parse("page:*").unwrap());
        assert!((20..23).contains(&kilobytes(&node, Policy::AllKeysLru)));
    }
}
