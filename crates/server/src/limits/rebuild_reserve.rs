//! Reserves the memory that search indexes need for their backfills, because queries fail until those end.
//!
//! The reserve is an estimate, so it only rejects writes and never causes an eviction.

use pycluster_store::evict::Policy;
use pycluster_store::keyspace::Keyspace;
use pycluster_store::search::BackfillCause;

use super::memory::{charged_bytes, uncounted_bytes};
use crate::server::Server;

/// A rebuild may exceed `maxmemory` by 1/16. A node that was full when it saved its data would otherwise
/// stop just short of the end.
const OVERSHOOT_SHIFT: u32 = 4;

/// Whether a command that adds data would take memory that a backfill needs.
#[inline]
pub fn rejects_writes(keyspace: &Keyspace, server: &Server) -> bool {
    keyspace.search.has_indexes() && server.config.maxmemory > 0 && is_reserve_reached(keyspace, server)
}

#[inline(never)]
fn is_reserve_reached(keyspace: &Keyspace, server: &Server) -> bool {
    let reserved_bytes = keyspace.rebuild_reserve_bytes();
    // Writes from a primary or a file have already been acknowledged.
    if reserved_bytes == 0
        || server.ownership.topology.is_replica()
        || server.replication.is_replica()
        || server.persistence.loading.is_active()
    {
        return false;
    }
    let unevictable_share = match server.config.maxmemory_policy {
        Policy::NoEviction => 1.0,
        policy if policy.is_volatile_only() => {
            1.0 - keyspace.volatile_len() as f64 / keyspace.total_len().max(1) as f64
        }
        _ => return false,
    };
    let counted_bytes = keyspace.used_bytes().saturating_sub(uncounted_bytes(keyspace, server));
    (counted_bytes as f64 + reserved_bytes as f64) * unevictable_share > server.config.maxmemory as f64
}

/// Whether a rebuild is in progress and may continue although usage exceeds `maxmemory`.
pub(crate) fn allows_overshoot(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    keyspace.search.indexes().iter().any(|live| live.backfill_cause() == Some(BackfillCause::ReplacedKeys))
        && charged_bytes(keyspace, server).saturating_sub(limit_bytes) <= limit_bytes >> OVERSHOOT_SHIFT
}
