//! Limits a shard to the `maxmemory` of its smallest node.
//!
//! A replica cannot evict or refuse writes, so every node applies the smallest limit of its shard. A primary
//! that exceeds this limit evicts before it takes a snapshot for a replica.

use pycluster_store::evict::Policy;
use pycluster_store::keyspace::Keyspace;

use super::memory::{counted_bytes, is_exceeded};
use crate::clients::ReplicaState;
use crate::server::Server;

/// A primary counts as shrinking while it exceeds the limit by more than 1/64. Ordinary writes cause a
/// smaller excess.
const SHRINKING_SHIFT: u32 = 6;

/// Applies the smallest `maxmemory` of the shard's other nodes, or 0 for none. `smallest_node` is the name
/// that INFO reports, and is empty if all nodes have the same limit.
pub fn set_limit(keyspace: &mut Keyspace, server: &mut Server, peer_bytes: u64, smallest_node: String) {
    server.memory.smallest_node = smallest_node;
    let before_bytes = server.config.maxmemory;
    server.config.set_peer_maxmemory(peer_bytes);
    if server.config.maxmemory == before_bytes {
        return;
    }
    server.apply_settings(keyspace);
    if is_shrinking(keyspace, server) {
        cancel_full_syncs(server);
    }
}

/// Whether this primary is still evicting keys to reach the limit of another node.
pub(crate) fn is_shrinking(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes != server.config.configured_maxmemory
        && server.config.maxmemory_policy != Policy::NoEviction
        && !server.memory.pressure.has_no_candidate
        && is_exceeded(keyspace, server)
        && counted_bytes(keyspace, server).saturating_sub(limit_bytes) > limit_bytes >> SHRINKING_SHIFT
}

/// Disconnects the cluster's replicas that are receiving a snapshot with the keys that are about to be evicted.
fn cancel_full_syncs(server: &mut Server) {
    let receiving: Vec<_> = server
        .replication
        .replicas(&server.clients)
        .filter(|(_, link)| link.state == ReplicaState::Receiving && !link.run_id.is_empty())
        .map(|(client, _)| client.key)
        .collect();
    for key in receiving {
        server.clients.kill(key);
    }
}
