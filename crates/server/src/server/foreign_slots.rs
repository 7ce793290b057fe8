//! Hides and incrementally deletes the keys of slots that belong to another shard.

use pycluster_resp::slot::SlotIndex;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::monotonic_us;

use super::{Core, Server};

/// The length of a deletion slice, after which clients are served again.
const REMOVE_SLICE_US: u64 = 250;

/// Keys deleted between clock checks. They are replicated as one UNLINK.
const REMOVE_BATCH_KEYS: usize = 64;

impl Server {
    /// Applies the topology to the slots of other shards. See [`crate::cluster::ownership::Imports::apply_topology`].
    pub(crate) fn reconcile_foreign_slots(&mut self, keyspace: &mut Keyspace) {
        self.ownership.imports.apply_topology(&mut self.clients, &self.ownership.topology, keyspace);
        self.persistence.snapshots.release_waiters(&mut self.clients);
    }
}

impl Core {
    /// Deletes keys of foreign slots for one time slice. Returns true if more remain.
    pub fn remove_foreign_keys_step(&mut self) -> bool {
        let server = &self.server;
        if !server.ownership.imports.has_slots_to_purge()
            || server.replication.is_replica()
            || !server.ownership.topology.is_serving_primary()
            || server.waiting.pauses.is_active()
        {
            return false;
        }
        let start_us = monotonic_us();
        while let Some(slot) = self.server.ownership.imports.slots_to_purge.first() {
            if self.remove_batch(slot) {
                self.server.ownership.imports.slots_to_purge.remove(slot);
            }
            if monotonic_us() - start_us >= REMOVE_SLICE_US {
                break;
            }
        }
        if self.server.ownership.imports.has_slots_to_purge() {
            return true;
        }
        // Wake the import links that were waiting for these slots to be empty.
        self.server.persistence.snapshots.release_waiters(&mut self.server.clients);
        false
    }

    /// Deletes one batch of a slot's keys, and returns whether the slot is now empty. The keys have moved, so
    /// as in Valkey, WATCH is triggered but no keyspace event is published.
    fn remove_batch(&mut self, slot: SlotIndex) -> bool {
        let Self { keyspace, server, .. } = self;
        let Some(db) = keyspace.databases_with_slot(slot).next() else { return true };
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        keyspace.database(db).keys_in_slot(slot, REMOVE_BATCH_KEYS, |entry| keys.push(entry.key().into()));
        if server.stream.is_enabled() && !keys.is_empty() {
            let args: Vec<&[u8]> =
                std::iter::once(b"UNLINK".as_slice()).chain(keys.iter().map(|key| &**key)).collect();
            server.stream.begin_command();
            server.stream.add(db, args.into_iter());
            server.stream.end_command();
        }
        for key in &keys {
            let key = keyspace.hash_key(key);
            keyspace.database_mut(db).remove(&key);
            keyspace.reindex(db, key.bytes);
            server.transactions.watches.touch(db, &key);
        }
        keyspace.stats.dirty += keys.len() as u64;
        keyspace.slot_len(slot) == 0
    }
}
