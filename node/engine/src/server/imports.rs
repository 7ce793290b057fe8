//! Hides and incrementally deletes the keys of slots that belong to another shard.

use super::{Core, Server};
use crate::clock::monotonic_us;
use crate::keyspace::Keyspace;
use crate::slot::SlotIndex;

/// The length of a deletion slice, after which clients are served again.
const REMOVE_SLICE_US: u64 = 250;

/// Keys deleted between clock checks. They are replicated as one UNLINK.
const REMOVED_TOGETHER_MAX: usize = 64;

impl Server {
    /// Applies the topology to the slots of other shards. See [`crate::ownership::Imports::sort_out`].
    pub(crate) fn sort_out_slots(&mut self, keyspace: &mut Keyspace) {
        self.imports.sort_out(&mut self.clients, &self.topology, keyspace);
        self.images.release_waiting(&mut self.clients);
    }
}

impl Core {
    /// Deletes keys of foreign slots for one time slice. Returns true if more remain.
    pub(crate) fn remove_foreign_slice(&mut self) -> bool {
        let server = &self.server;
        if !server.imports.has_removed()
            || server.replication.is_replica()
            || !server.topology.leads()
            || server.pauses.are_any()
        {
            return false;
        }
        let start_us = monotonic_us();
        while let Some(slot) = self.server.imports.removed.first() {
            if self.remove_some(slot) {
                self.server.imports.removed.remove(slot);
            }
            if monotonic_us() - start_us >= REMOVE_SLICE_US {
                break;
            }
        }
        if self.server.imports.has_removed() {
            return true;
        }
        // Wake the import links that were waiting for these slots to be empty.
        self.server.images.release_waiting(&mut self.server.clients);
        false
    }

    /// Deletes one batch of a slot's keys, and returns whether the slot is now empty. The keys have moved, so
    /// as in Valkey, WATCH is triggered but no keyspace event is published.
    fn remove_some(&mut self, slot: SlotIndex) -> bool {
        let Self { keyspace, server, .. } = self;
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        keyspace.database(0).keys_in_slot(slot, REMOVED_TOGETHER_MAX, |entry| keys.push(entry.key().into()));
        if server.stream.is_wanted() && !keys.is_empty() {
            let words: Vec<&[u8]> =
                std::iter::once(b"UNLINK".as_slice()).chain(keys.iter().map(|key| &**key)).collect();
            server.stream.begin();
            server.stream.add(0, words.into_iter());
            server.stream.end();
        }
        for key in &keys {
            let key = keyspace.hash_key(key);
            keyspace.database_mut(0).remove(&key);
            server.watches.touch(0, &key);
        }
        keyspace.stats.dirty += keys.len() as u64;
        keyspace.database(0).slot_len(slot) == 0
    }
}
