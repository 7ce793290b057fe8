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

    /// Deletes one batch of the keys of foreign slots. Returns true if more remain.
    pub(crate) fn purge_foreign_batch(&mut self, keyspace: &mut Keyspace) -> bool {
        let Some(slot) = self.ownership.imports.slots_to_purge.first() else { return false };
        if self.remove_batch(keyspace, slot) {
            self.ownership.imports.slots_to_purge.remove(slot);
        }
        if self.ownership.imports.has_slots_to_purge() {
            return true;
        }
        // Wake the import links that were waiting for these slots to be empty.
        self.persistence.snapshots.release_waiters(&mut self.clients);
        false
    }

    /// Deletes one batch of a slot's keys, and returns whether the slot is now empty. The keys have moved, so
    /// as in Valkey, WATCH is triggered but no keyspace event is published.
    fn remove_batch(&mut self, keyspace: &mut Keyspace, slot: SlotIndex) -> bool {
        let Some(db) = keyspace.databases_with_slot(slot).next() else { return true };
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        keyspace.database(db).keys_in_slot(slot, REMOVE_BATCH_KEYS, |entry| keys.push(entry.key().into()));
        if self.stream.is_enabled() && !keys.is_empty() {
            let args: Vec<&[u8]> =
                std::iter::once(b"UNLINK".as_slice()).chain(keys.iter().map(|key| &**key)).collect();
            self.stream.begin_command();
            self.stream.add(db, args.into_iter());
            self.stream.end_command();
        }
        for key in &keys {
            let key = keyspace.hash_key(key);
            keyspace.database_mut(db).remove(&key);
            keyspace.reindex(db, key.bytes);
            self.transactions.watches.touch(db, &key);
        }
        keyspace.stats.dirty += keys.len() as u64;
        keyspace.slot_len(slot) == 0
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
        while self.server.purge_foreign_batch(&mut self.keyspace) {
            if monotonic_us() - start_us >= REMOVE_SLICE_US {
                return true;
            }
        }
        false
    }
}
