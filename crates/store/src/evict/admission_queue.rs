//! A FIFO queue of the newest keys: S3-FIFO's small queue and W-TinyLFU's window.
//!
//! Most victims are evicted as they leave this queue. Knowing the next victim avoids sampling eight keys per
//! eviction and allows its memory to be prefetched. The queue is only a hint: a key that is missing from it
//! is found by sampling.

use std::collections::VecDeque;

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

use super::sweep::EvictionScope;
use super::weight::weight;
use crate::keyspace::{HashedKey, Keyspace, ORDER_BITS};

/// Keys per chunk. The queue is stored in chunks so that it is never copied when it grows.
const CHUNK_LEN: usize = 64;
/// The queue retains at most one overdue key for this many keys of its target length.
const TARGET_LEN_PER_OVERDUE_KEY: usize = 8;
/// The prefetch distance, in keys, for each stage: the slot's table, its cells and the entry. Each stage
/// reads what the previous one loaded.
const TABLE_PREFETCH_DISTANCE: usize = 9;
const CELLS_PREFETCH_DISTANCE: usize = 6;
const ENTRY_PREFETCH_DISTANCE: usize = 3;
/// Maximum number of queued keys tried per eviction. Many of them may have been deleted in the meantime.
pub(super) const ATTEMPTS_MAX: usize = 64;
/// Capacity that the key buffer retains for reuse.
const KEY_BUFFER_CAPACITY: usize = 256;

const HASH_MASK: u64 = !0 << (64 - ORDER_BITS);
const DB_BITS: u32 = 64 - ORDER_BITS - SLOT_COUNT.ilog2();

/// A packed reference to a key: the hash bits that tables order by, the slot, and the low bits of the
/// database number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QueuedKey(u64);

impl QueuedKey {
    pub(super) fn new(db: usize, key: &HashedKey<'_>) -> Self {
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
/// [`set_target_len`](Self::set_target_len).
#[derive(Debug, Default)]
pub struct AdmissionQueue {
    chunks: VecDeque<Vec<QueuedKey>>,
    /// Number of keys already popped from the first chunk.
    head: usize,
    len: usize,
    /// Target length in keys; 0 disables the queue.
    target_len: usize,
    /// The part of the last evicted key's memory that new keys have not reused yet.
    freed_bytes: u64,
}

impl AdmissionQueue {
    /// Sets the target length in keys; 0 disables the queue.
    #[inline]
    pub fn set_target_len(&mut self, keys: u64) {
        self.target_len = keys as usize;
    }

    /// Records the size of an evicted key.
    #[inline]
    pub(crate) fn record_freed(&mut self, bytes: u64) {
        self.freed_bytes = bytes;
    }

    /// Records the size of a new key.
    #[inline]
    pub(crate) fn record_added(&mut self, bytes: u64) {
        self.freed_bytes = self.freed_bytes.saturating_sub(bytes);
    }

    /// Appends a new key. Overdue keys are dropped if no eviction consumes them.
    pub fn push(&mut self, db: usize, key: &HashedKey<'_>) {
        // Drop up to two keys per push, so that the queue shrinks to a reduced target length.
        for _ in 0..2 {
            if self.len
                > 2 * self.target_len.min(CHUNK_LEN)
                    + self.target_len
                    + self.target_len / TARGET_LEN_PER_OVERDUE_KEY
            {
                self.pop();
            }
        }
        if self.target_len == 0 {
            return;
        }
        if self.chunks.back().is_none_or(|chunk| chunk.len() == CHUNK_LEN) {
            self.chunks.push_back(Vec::with_capacity(CHUNK_LEN));
        }
        self.chunks.back_mut().expect("the queue has a chunk with free space").push(QueuedKey::new(db, key));
        self.len += 1;
        // Only evictions set the length, and no eviction occurs while small keys fill the space of one large
        // value.
        self.target_len += usize::from(self.freed_bytes > 0);
    }

    /// Whether the oldest key is due to leave the queue.
    #[inline]
    pub fn has_due_key(&self) -> bool {
        self.target_len > 0 && self.len > self.target_len
    }

    fn get(&self, rank: usize) -> Option<QueuedKey> {
        let index = self.head + rank;
        self.chunks.get(index / CHUNK_LEN)?.get(index % CHUNK_LEN).copied()
    }

    fn pop(&mut self) -> Option<QueuedKey> {
        let oldest = self.get(0)?;
        (self.head, self.len) = (self.head + 1, self.len - 1);
        if self.head == CHUNK_LEN {
            self.chunks.pop_front();
            self.head = 0;
        }
        Some(oldest)
    }
}

/// Accounts for the size of a collection that the last command created. The collection was still empty when
/// it was queued.
#[inline]
pub fn record_new_collection_size(keyspace: &mut Keyspace) {
    if let Some(newest) = keyspace.access_clock.pending_collection {
        record_collection_size(keyspace, newest);
    }
}

#[cold]
fn record_collection_size(keyspace: &mut Keyspace, newest: QueuedKey) {
    let HashedKey { slot, hash, .. } = newest.key();
    let bytes = keyspace.database(newest.db()).find_by_hash(slot, hash).map_or(0, weight);
    keyspace.access_clock.queue_budget.record_growth(bytes);
    keyspace.access_clock.admission_queue.record_added(bytes);
    keyspace.access_clock.pending_collection = None;
}

/// A key that was popped from the queue.
pub struct DequeuedKey<'a> {
    pub db: usize,
    pub key: HashedKey<'a>,
    /// The key's access bits. If the key was deleted and recreated, these belong to the new entry.
    pub bits: u32,
    /// The key's [`weight`].
    pub bytes: u64,
}

/// Pops the oldest key and copies its name into the buffer `name`. Returns `None` if the key no longer exists
/// or is not evictable.
pub fn pop_oldest<'a>(
    keyspace: &mut Keyspace,
    scope: EvictionScope,
    name: &'a mut Vec<u8>,
) -> Option<DequeuedKey<'a>> {
    let oldest = keyspace.access_clock.admission_queue.pop()?;
    let clock = &keyspace.access_clock;
    if let Some(upcoming) = clock.admission_queue.get(TABLE_PREFETCH_DISTANCE) {
        keyspace.database(upcoming.db()).prefetch_table(upcoming.key().slot);
    }
    if let Some(upcoming) = clock.admission_queue.get(CELLS_PREFETCH_DISTANCE) {
        keyspace.database(upcoming.db()).prefetch(&upcoming.key());
        clock.prefetch(upcoming.key().hash);
    }
    if let Some(upcoming) = clock.admission_queue.get(ENTRY_PREFETCH_DISTANCE) {
        let database = keyspace.database(upcoming.db());
        database.prefetch_entry(&upcoming.key());
        database.prefetch_insert(&upcoming.key());
    }
    let (db, HashedKey { slot, hash, .. }) = (oldest.db(), oldest.key());
    let entry = keyspace.database(db).find_by_hash(slot, hash).filter(|entry| scope.contains(*entry))?;
    name.clear();
    name.shrink_to(KEY_BUFFER_CAPACITY);
    name.extend_from_slice(entry.key());
    let key = keyspace.hasher().hash_key_in_slot(name, slot);
    (key.hash & HASH_MASK == hash).then_some(DequeuedKey {
        db,
        key,
        bits: entry.access_bits(),
        bytes: weight(entry),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconsumed_queue_is_bounded_by_its_target_length() {
        let key = HashedKey { bytes: b"", slot: SlotIndex::new(7).unwrap(), hash: u64::MAX };
        let mut queue = AdmissionQueue::default();
        for (length, chunks_max) in [(0, 0), (8_000, 145), (800, 18), (0, 1)] {
            queue.set_target_len(length);
            (0..20_000).for_each(|_| queue.push(1_025, &key));
            assert!(queue.chunks.len() <= chunks_max, "{length}: {}", queue.chunks.len());
            assert_eq!(queue.has_due_key(), length > 0);
        }
        let queued = QueuedKey::new(1_025, &key);
        assert_eq!((queued.db(), queued.key().slot, queued.key().hash), (1, key.slot, HASH_MASK));
    }
}
