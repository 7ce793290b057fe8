//! Iterates over the keys of migrating slots and serializes them as commands.
//!
//! This is not a point-in-time snapshot. Once the walk reaches a slot, changes to that slot's keys are
//! forwarded too, and a key that a command is about to use is sent first ([`ExportWalk::send_key_early`]).
//! The target therefore always holds each key as it was on the source at the last forwarded command. Slots
//! that the walk has not reached add no overhead. A slot is sent in all databases before the next one starts.

use std::collections::{BTreeMap, VecDeque};

use pycluster_resp::slot::{SlotIndex, SlotSet};
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{EntryRef, HashedKey, Keyspace, Value, ValueType};
use pycluster_store::segmented::KeyTable;

use super::access_stats::AccessStats;
use crate::persistence::aof::{KeyWriter, write_memcached_metadata};
use crate::replication::{Tap, write_array_header, write_bulk};

/// The number of entries prefetched together, so that their cache misses overlap.
const BATCH_ENTRIES: usize = 16;
/// Strings of at least this length are shared with the keyspace instead of being copied.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// Strings of at least this length are sent one per step, so that backpressure applies between them.
const LONG_STRING_BYTES_MIN: usize = 256 << 10;

/// The state of the iteration.
#[derive(Debug)]
pub(crate) struct ExportWalk {
    /// The slots that have not been started yet.
    remaining_slots: SlotSet,
    current: Option<CurrentSlot>,
    writer: KeyWriter,
    access_stats: AccessStats,
    pub keys_sent: u64,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalkProgress {
    /// All keys have been sent.
    pub is_complete: bool,
    /// A large value has been sent completely, so commands that wait for it can resume.
    pub(crate) unblocks_clients: bool,
}

/// The slot whose keys are being sent.
#[derive(Debug)]
struct CurrentSlot {
    slot: SlotIndex,
    /// The scan cursor of each database that is not completely scanned. Keys before it have been sent, except
    /// those in `large`. A database without keys at the start needs no scan, as all its changes are forwarded.
    cursors: BTreeMap<usize, u64>,
    /// Keys ahead of the cursor that were either sent early or created on the target by forwarded commands.
    sent_early: KeyTable<()>,
    /// The databases and keys of the large values to send next. The first one may be partially sent.
    large: VecDeque<(usize, Box<[u8]>)>,
    is_first_started: bool,
    /// True if a command has begun to wait for a large value since the last one was completed.
    is_awaited: bool,
    /// True if a write command has touched the slot since its scan began. If the table grows, the scan may
    /// visit some keys twice.
    is_modified: bool,
}

impl CurrentSlot {
    /// Starts sending `slot`. Returns `None` if it has no keys.
    fn new(keyspace: &Keyspace, slot: SlotIndex) -> Option<Self> {
        let cursors: BTreeMap<usize, u64> = keyspace.databases_with_slot(slot).map(|db| (db, 0)).collect();
        (!cursors.is_empty()).then(|| Self {
            slot,
            cursors,
            sent_early: KeyTable::default(),
            large: VecDeque::new(),
            is_first_started: false,
            is_awaited: false,
            is_modified: false,
        })
    }

    fn is_sent(&self, keyspace: &Keyspace, db: usize, key: &HashedKey<'_>) -> bool {
        let cursor = self.cursors.get(&db);
        let is_passed = cursor.is_none_or(|cursor| keyspace.database(db).has_scan_passed(*cursor, key));
        (is_passed && self.large_value_position(db, key).is_none()) || self.sent_early.get(db, key).is_some()
    }

    /// Returns the position of a key in the queue of large values.
    fn large_value_position(&self, db: usize, key: &HashedKey<'_>) -> Option<usize> {
        self.large.iter().position(|(large_db, large)| *large_db == db && **large == *key.bytes)
    }

    /// Removes a key from the queue of large values.
    fn dequeue_large_value(&mut self, db: usize, key: &HashedKey<'_>) {
        if self.large_value_position(db, key) == Some(0) {
            self.is_first_started = false;
        }
        self.large.retain(|(large_db, large)| *large_db != db || **large != *key.bytes);
    }
}

impl ExportWalk {
    /// Creates a walk over `slots`. It also sends idle times or access frequencies if the eviction `policy`
    /// uses them.
    pub(crate) fn new(slots: SlotSet, policy: Policy) -> Self {
        Self {
            remaining_slots: slots,
            current: None,
            writer: KeyWriter::for_import(),
            access_stats: AccessStats::for_policy(policy),
            keys_sent: 0,
        }
    }

    /// Returns true if a slot is partially sent, so write commands must call [`Self::send_key_early`] for
    /// their keys.
    pub(crate) fn is_mid_slot(&self) -> bool {
        self.current.is_some()
    }

    /// Returns true if a command waits for a large value that has not been sent completely.
    pub(crate) fn has_awaited_value(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.is_awaited)
    }

    /// Serializes roughly `bytes_max` more bytes.
    pub(crate) fn step(&mut self, keyspace: &Keyspace, tap: &mut Tap, bytes_max: usize) -> WalkProgress {
        let end = tap.total_bytes() + bytes_max as u64;
        let mut unblocks_clients = false;
        while tap.total_bytes() < end {
            let Some(current) = &mut self.current else {
                let Some(slot) = self.remaining_slots.first() else {
                    return WalkProgress { is_complete: true, unblocks_clients };
                };
                self.remaining_slots.remove(slot);
                tap.slots.insert(slot);
                self.current = CurrentSlot::new(keyspace, slot);
                continue;
            };
            if !current.large.is_empty() {
                let bytes_left = end.saturating_sub(tap.total_bytes());
                unblocks_clients |= self.write_large_value(keyspace, tap, bytes_left as usize);
            } else if std::mem::take(&mut current.is_awaited) {
                // Another command has removed the awaited value, or has sent it at once.
                unblocks_clients = true;
            } else if !current.cursors.is_empty() {
                self.write_batch(keyspace, tap);
            } else {
                self.current = None;
            }
        }
        // The commands that must wait longer set the flag again.
        self.current.iter_mut().for_each(|current| current.is_awaited &= !unblocks_clients);
        WalkProgress { is_complete: false, unblocks_clients }
    }

    /// Serializes the next batch of keys of the current slot.
    fn write_batch(&mut self, keyspace: &Keyspace, tap: &mut Tap) {
        let Some(current) = &mut self.current else { return };
        let Some((db, cursor)) = current.cursors.pop_first() else { return };
        let database = keyspace.database(db);
        let mut found: Vec<EntryRef<'_>> = Vec::with_capacity(BATCH_ENTRIES);
        let next = database.scan_slot(current.slot, cursor, BATCH_ENTRIES, |entry| {
            entry.prefetch();
            found.push(entry);
        });
        if next != 0 {
            current.cursors.insert(db, next);
        }
        for entry in found {
            let was_sent_early = !current.sent_early.is_empty()
                && current.sent_early.get(db, &keyspace.hash_key(entry.key())).is_some();
            if was_sent_early {
                continue;
            }
            if entry.is_large() || is_long_string(entry) {
                current.large.push_back((db, entry.key().into()));
                continue;
            }
            tap.select(db);
            write_key(&mut self.writer, tap, entry, current.is_modified);
            self.access_stats.record(entry, &keyspace.access_clock);
            self.keys_sent += 1;
        }
        self.access_stats.write(tap);
    }

    /// Serializes more of the first large value. Returns true when it is complete.
    fn write_large_value(&mut self, keyspace: &Keyspace, tap: &mut Tap, bytes_max: usize) -> bool {
        let Some(current) = &mut self.current else { return false };
        let Some(&(db, ref first)) = current.large.front() else { return false };
        let key = keyspace.hash_key(first);
        // The key may have expired or been evicted. In that case its deletion has been forwarded.
        if let Some(entry) = keyspace.database(db).find(&key) {
            tap.select(db);
            if entry.value_type() == ValueType::String {
                write_key(&mut self.writer, tap, entry, current.is_modified);
            } else {
                if !std::mem::replace(&mut current.is_first_started, true) {
                    self.writer.reset();
                    if current.is_modified {
                        tap.write(&[b"UNLINK", first]);
                    }
                }
                if !self.writer.step(&mut tap.current, entry, bytes_max) {
                    return false;
                }
            }
            self.access_stats.record(entry, &keyspace.access_clock);
            self.access_stats.write(tap);
            self.keys_sent += 1;
            // The key may have been sent early, in which case the scan must skip it later.
            current.sent_early.get_or_insert(db, &key, || ());
        }
        current.large.pop_front();
        current.is_first_started = false;
        true
    }

    /// Ensures that a key is sent before a forwarded command uses it. `is_removed` means that the command
    /// discards the old value, so that value need not be sent.
    ///
    /// Returns false if the value is large: it is then queued next, and the command must wait. With
    /// `cannot_wait`, the value is serialized immediately instead.
    pub(crate) fn send_key_early(
        &mut self,
        keyspace: &Keyspace,
        tap: &mut Tap,
        db: usize,
        key: &HashedKey<'_>,
        is_removed: bool,
        cannot_wait: bool,
    ) -> bool {
        let Some(current) = self.current.as_mut().filter(|current| current.slot == key.slot) else {
            return true;
        };
        current.is_modified = true;
        if current.is_sent(keyspace, db, key) {
            return true;
        }
        if let Some(entry) = keyspace.database(db).find(key).filter(|_| !is_removed) {
            tap.select(db);
            if !entry.is_large() {
                // Use a new writer, because `self.writer` may be in the middle of a large value.
                write_key(&mut KeyWriter::for_import(), tap, entry, true);
            } else if cannot_wait {
                if current.large_value_position(db, key) != Some(0) {
                    tap.write(&[b"UNLINK", key.bytes]);
                    KeyWriter::for_import().write(&mut tap.current, entry);
                } else {
                    self.write_large_value(keyspace, tap, usize::MAX);
                    return true;
                }
            } else {
                let is_next = current.large_value_position(db, key).is_some_and(|position| position < 2);
                if !is_next {
                    current.dequeue_large_value(db, key);
                    let insert_at = usize::from(current.is_first_started);
                    current.large.insert(insert_at, (db, key.bytes.into()));
                }
                current.is_awaited = true;
                return false;
            }
            self.keys_sent += 1;
        }
        current.dequeue_large_value(db, key);
        current.sent_early.get_or_insert(db, key, || ());
        true
    }
}

fn is_long_string(entry: EntryRef<'_>) -> bool {
    entry.value_type() == ValueType::String
        && match entry.value() {
            Value::Large(string) => string.len() >= LONG_STRING_BYTES_MIN,
            Value::Compressed(frame) => frame.value_len() >= LONG_STRING_BYTES_MIN,
            Value::Int(_) | Value::Bytes { .. } => false,
        }
}

/// Serializes a complete key. If the target may already have it, a collection is deleted first, because the
/// commands would add to the existing members.
fn write_key(writer: &mut KeyWriter, tap: &mut Tap, entry: EntryRef<'_>, may_exist: bool) {
    if entry.value_type() != ValueType::String {
        if may_exist {
            tap.write(&[b"UNLINK", entry.key()]);
        }
    } else if let Value::Large(string) = entry.value()
        && string.len() >= SHARED_BYTES_MIN
    {
        let expiry = entry.expiry_ms().map(|expiry_ms| expiry_ms.to_string());
        write_array_header(&mut tap.current, if expiry.is_some() { 5 } else { 3 });
        [b"SET", entry.key()].into_iter().for_each(|arg| write_bulk(&mut tap.current, arg));
        tap.current.extend_from_slice(format!("${}\r\n", string.len()).as_bytes());
        tap.write_shared(string);
        tap.current.extend_from_slice(b"\r\n");
        if let Some(expiry) = expiry {
            [b"PXAT", expiry.as_bytes()].into_iter().for_each(|arg| write_bulk(&mut tap.current, arg));
        }
        write_memcached_metadata(&mut tap.current, entry);
        return;
    }
    writer.write(&mut tap.current, entry);
}
