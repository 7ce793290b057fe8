//! A FIFO queue of the newest keys: S3-FIFO's small queue and W-TinyLFU's window.
//!
//! Most victims are evicted as they leave this queue. Knowing the next victim avoids sampling eight keys per
//! eviction and allows its memory to be prefetched. The queue is only a hint: a key that is missing from it
//! is found by sampling.

use std::collections::VecDeque;

use super::sweep::Scope;
use super::weight::weight;
use crate::keyspace::{HashedKey, Keyspace, ORDER_BITS};
use crate::slot::{SLOT_COUNT, SlotIndex};

/// Keys per chunk. The queue is stored in chunks so that it is never copied when it grows.
const PIECE: usize = 64;
/// Overdue keys are retained up to `1 / DUE_PART` of the target length.
const DUE_PART: usize = 8;
/// How many keys ahead the slot's table, its cells and the entry are prefetched. Each stage reads what the previous one loaded.
const TABLE_AHEAD: usize = 9;
const CELLS_AHEAD: usize = 6;
const ENTRY_AHEAD: usize = 3;
/// Maximum number of queued keys tried per eviction. Many of them may have been deleted in the meantime.
pub const TRIES_MAX: usize = 64;
/// Capacity that the key buffer retains for reuse.
const KEY_BYTES_KEPT: usize = 256;

const HASH_MASK: u64 = !0 << (64 - ORDER_BITS);
const DB_BITS: u32 = 64 - ORDER_BITS - SLOT_COUNT.ilog2();

/// A packed reference to a key: the hash bits that tables order by, the slot, and the low bits of the
/// database number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival(u64);

impl Arrival {
    pub fn new(db: usize, key: &HashedKey<'_>) -> Self {
        let (slot, db) = (key.slot.index() as u64, db as u64 % (1 << DB_BITS));
        Self(key.hash & HASH_MASK | slot << DB_BITS | db)
    }

    fn db(self) -> usize {
        self.0 as usize % (1 << DB_BITS)
    }

    /// Returns the key's slot and hash, with an empty name.
    fn key(self) -> HashedKey<'static> {
        let slot = SlotIndex::new((self.0 >> DB_BITS) as u16 % SLOT_COUNT)
            .expect("the slot is reduced modulo SLOT_COUNT");
        HashedKey { bytes: b"", slot, hash: self.0 & HASH_MASK }
    }
}

/// A FIFO queue of keys. The oldest key is due to leave when the queue exceeds the length given to
/// [`set_length`](Self::set_length).
#[derive(Debug, Default)]
pub struct Arrivals {
    pieces: VecDeque<Vec<Arrival>>,
    /// Number of keys already popped from the first chunk.
    left: usize,
    len: usize,
    /// Target length in keys; 0 disables the queue.
    length: usize,
    /// The part of the last evicted key's memory that new keys have not reused yet.
    freed_bytes: u64,
}

impl Arrivals {
    /// Sets the target length in keys; 0 disables the queue.
    #[inline]
    pub fn set_length(&mut self, keys: u64) {
        self.length = keys as usize;
    }

    /// Records the size of an evicted key.
    #[inline]
    pub fn note_freed(&mut self, bytes: u64) {
        self.freed_bytes = bytes;
    }

    /// Records the size of a new key.
    #[inline]
    pub fn note_added(&mut self, bytes: u64) {
        self.freed_bytes = self.freed_bytes.saturating_sub(bytes);
    }

    /// Appends a new key. Overdue keys are dropped if no eviction consumes them.
    pub fn push(&mut self, db: usize, key: &HashedKey<'_>) {
        // Drop up to two keys per push, so that the queue shrinks to a reduced target length.
        for _ in 0..2 {
            if self.len > 2 * self.length.min(PIECE) + self.length + self.length / DUE_PART {
                self.pop();
            }
        }
        if self.length == 0 {
            return;
        }
        if self.pieces.back().is_none_or(|piece| piece.len() == PIECE) {
            self.pieces.push_back(Vec::with_capacity(PIECE));
        }
        self.pieces.back_mut().expect("the queue has a chunk with free space").push(Arrival::new(db, key));
        self.len += 1;
        // Only evictions set the length, and none occurs while small keys fill the space of one large value.
        self.length += usize::from(self.freed_bytes > 0);
    }

    /// Whether the oldest key is due to leave the queue.
    #[inline]
    pub fn has_due(&self) -> bool {
        self.length > 0 && self.len > self.length
    }

    fn get(&self, rank: usize) -> Option<Arrival> {
        let index = self.left + rank;
        self.pieces.get(index / PIECE)?.get(index % PIECE).copied()
    }

    fn pop(&mut self) -> Option<Arrival> {
        let oldest = self.get(0)?;
        (self.left, self.len) = (self.left + 1, self.len - 1);
        if self.left == PIECE {
            self.pieces.pop_front();
            self.left = 0;
        }
        Some(oldest)
    }
}

/// Accounts for the size of a collection that the last command created. The collection was still empty when
/// it was queued.
#[inline]
pub fn weigh_newcomer(keyspace: &mut Keyspace) {
    if let Some(newest) = keyspace.access_clock.unweighed {
        weigh(keyspace, newest);
    }
}

#[cold]
fn weigh(keyspace: &mut Keyspace, newest: Arrival) {
    let HashedKey { slot, hash, .. } = newest.key();
    let bytes = keyspace.database(newest.db()).find_by_hash(slot, hash).map_or(0, weight);
    keyspace.access_clock.influx.grow(bytes);
    keyspace.access_clock.arrivals.note_added(bytes);
    keyspace.access_clock.unweighed = None;
}

/// A key that was popped from the queue.
pub struct Leaver<'a> {
    pub db: usize,
    pub key: HashedKey<'a>,
    /// The key's access bits. If the key was deleted and recreated, these belong to the new entry.
    pub bits: u32,
    /// The key's [`weight`].
    pub bytes: u64,
}

/// Pops the oldest key and copies its name into the buffer `name`. Returns `None` if the key no longer exists
/// or is not evictable.
pub fn take_oldest<'a>(keyspace: &mut Keyspace, scope: Scope, name: &'a mut Vec<u8>) -> Option<Leaver<'a>> {
    let oldest = keyspace.access_clock.arrivals.pop()?;
    let clock = &keyspace.access_clock;
    if let Some(later) = clock.arrivals.get(TABLE_AHEAD) {
        keyspace.database(later.db()).prefetch_table(later.key().slot);
    }
    if let Some(later) = clock.arrivals.get(CELLS_AHEAD) {
        keyspace.database(later.db()).prefetch(&later.key());
        clock.prefetch(later.key().hash);
    }
    if let Some(later) = clock.arrivals.get(ENTRY_AHEAD) {
        let database = keyspace.database(later.db());
        database.prefetch_entry(&later.key());
        database.prefetch_room(&later.key());
    }
    let (db, HashedKey { slot, hash, .. }) = (oldest.db(), oldest.key());
    let entry = keyspace.database(db).find_by_hash(slot, hash).filter(|entry| scope.has(*entry))?;
    name.clear();
    name.shrink_to(KEY_BYTES_KEPT);
    name.extend_from_slice(entry.key());
    let key = keyspace.hasher().hash_key_in_slot(name, slot);
    (key.hash & HASH_MASK == hash).then_some(Leaver { db, key, bits: entry.access(), bytes: weight(entry) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slot::SlotSet;
    use crate::testing::Node;

    const ALL: Scope = Scope { volatile_only: false, samples: 5 };

    fn node_with_queue(length: u64) -> Node {
        let mut node = Node::alone();
        node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
        node.core.keyspace.access_clock.arrivals.set_length(length);
        node
    }

    /// Pops all due keys and returns the database and name of each.
    fn due(node: &mut Node, scope: Scope) -> Vec<String> {
        let (keyspace, mut name, mut names) = (&mut node.core.keyspace, Vec::new(), Vec::new());
        while keyspace.access_clock.arrivals.has_due() {
            let leaver = take_oldest(keyspace, scope, &mut name);
            names.extend(leaver.map(|leaver| format!("{} {}", leaver.db, leaver.key.bytes.escape_ascii())));
        }
        names
    }

    #[test]
    fn keys_are_dequeued_in_insertion_order_skipping_deleted_keys() {
        let mut node = node_with_queue(200);
        for index in 0..300 {
            node.run(&format!("SELECT {}", index % 3));
            node.run(&format!("SET {index} v"));
            node.run(&format!("SET {index} again"));
        }
        node.run("DEL 2");
        let expected = (0..100).filter(|index| *index != 2).map(|index| format!("{} {index}", index % 3));
        assert_eq!(due(&mut node, ALL), expected.collect::<Vec<_>>());
    }

    #[test]
    fn unevictable_keys_are_skipped() {
        let mut node = node_with_queue(2);
        for name in ["arriving", "lasting", "expiring", "new", "newer"] {
            node.run(&format!("SET {name} v EX 100"));
        }
        node.run("PERSIST lasting");
        let mut hidden = SlotSet::default();
        hidden.insert(node.core.keyspace.hash_key(b"arriving").slot);
        node.core.keyspace.hide_slots(Some(&hidden));
        assert_eq!(due(&mut node, Scope { volatile_only: true, ..ALL }), ["0 expiring"]);
    }

    #[test]
    fn unconsumed_queue_stays_bounded_and_drains_at_length_zero() {
        let key = HashedKey { bytes: b"", slot: SlotIndex::new(7).unwrap(), hash: u64::MAX };
        let mut arrivals = Arrivals::default();
        for (length, pieces_max) in [(0, 0), (8_000, 145), (800, 18), (0, 1)] {
            arrivals.set_length(length);
            (0..20_000).for_each(|_| arrivals.push(1_025, &key));
            assert!(arrivals.pieces.len() <= pieces_max, "{length}: {}", arrivals.pieces.len());
            assert_eq!(arrivals.has_due(), length > 0);
        }
        let arrival = Arrival::new(1_025, &key);
        assert_eq!((arrival.db(), arrival.key().slot, arrival.key().hash), (1, key.slot, HASH_MASK));
    }
}
