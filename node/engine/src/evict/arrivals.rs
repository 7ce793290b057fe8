//! The newest keys in the order in which they came: S3-FIFO's small queue, and W-TinyLFU's window.
//!
//! Most keys that go are those that leave there. To know the next one saves looking at eight for it, and lets its memory be
//! asked for in time. Nothing depends on it: a key that is missing here is found by sampling.

use std::collections::VecDeque;

use super::sweep::Scope;
use super::weight::weight;
use crate::keyspace::{HashedKey, Keyspace, ORDER_BITS};
use crate::slot::{SLOT_COUNT, SlotIndex};

/// The queue is kept in pieces, so that it is never copied when it grows.
const PIECE: usize = 64;
/// Keys that are due are kept up to one part in so many of the queue's length.
const DUE_PART: usize = 8;
/// How many keys ahead the slot's table, its cells and the entry are prefetched. Each stage reads what the previous one loaded.
const TABLE_AHEAD: usize = 9;
const CELLS_AHEAD: usize = 6;
const ENTRY_AHEAD: usize = 3;
/// Keys that are tried for one eviction. Those that were deleted meanwhile may be many.
pub const TRIES_MAX: usize = 64;
/// Room for a key that is kept for the next one.
const KEY_BYTES_KEPT: usize = 256;

const HASH_MASK: u64 = !0 << (64 - ORDER_BITS);
const DB_BITS: u32 = 64 - ORDER_BITS - SLOT_COUNT.ilog2();

/// Where a key is: the bits of its hash that a table goes by, its slot, and the lowest bits of its database's number.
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

    /// The key without its name.
    fn key(self) -> HashedKey<'static> {
        let slot = SlotIndex::new((self.0 >> DB_BITS) as u16 % SLOT_COUNT).expect("it is below their number");
        HashedKey { bytes: b"", slot, hash: self.0 & HASH_MASK }
    }
}

/// A queue of keys. One is due when [`set_length`](Self::set_length) others have come after it.
#[derive(Debug, Default)]
pub struct Arrivals {
    pieces: VecDeque<Vec<Arrival>>,
    /// How many of the first piece have left.
    left: usize,
    len: usize,
    /// 0: none is noted.
    length: usize,
    /// The part of the last evicted key's memory that new keys have not reused yet.
    freed_bytes: u64,
}

impl Arrivals {
    /// Let the queue be so long; with 0 there is none.
    #[inline]
    pub fn set_length(&mut self, keys: u64) {
        self.length = keys as usize;
    }

    /// Record the size of an evicted key.
    #[inline]
    pub fn note_freed(&mut self, bytes: u64) {
        self.freed_bytes = bytes;
    }

    /// Record the size of a new key.
    #[inline]
    pub fn note_added(&mut self, bytes: u64) {
        self.freed_bytes = self.freed_bytes.saturating_sub(bytes);
    }

    /// Note a new key. The oldest ones are forgotten if nobody takes them.
    pub fn push(&mut self, db: usize, key: &HashedKey<'_>) {
        // Two go for one that comes: a queue that is to be shorter gets there.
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
        self.pieces.back_mut().expect("there is one now").push(Arrival::new(db, key));
        self.len += 1;
        // Only evictions set the length, and none occurs while small keys fill the space of one large value.
        self.length += usize::from(self.freed_bytes > 0);
    }

    /// Whether the oldest key has to leave.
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

/// Count what the last command has put into a new collection: it was empty when it came.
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

/// A key that has left the queue.
pub struct Leaver<'a> {
    pub db: usize,
    pub key: HashedKey<'a>,
    /// Its access bits. They are those of a newer key if it was deleted and has come again.
    pub bits: u32,
    /// Its [`weight`].
    pub bytes: u64,
}

/// Take the oldest key out of the queue; `None` if it is gone, or may not be evicted. Its name is kept in `name`.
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

    /// Database and name of the keys that are due.
    fn due(node: &mut Node, scope: Scope) -> Vec<String> {
        let (keyspace, mut name, mut names) = (&mut node.core.keyspace, Vec::new(), Vec::new());
        while keyspace.access_clock.arrivals.has_due() {
            let leaver = take_oldest(keyspace, scope, &mut name);
            names.extend(leaver.map(|leaver| format!("{} {}", leaver.db, leaver.key.bytes.escape_ascii())));
        }
        names
    }

    #[test]
    fn keys_leave_in_the_order_in_which_they_came_but_for_those_that_are_gone() {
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
    fn keys_that_may_not_be_evicted_are_passed_over() {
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
    fn a_queue_that_nobody_takes_from_keeps_its_length_and_one_without_a_length_ends() {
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
