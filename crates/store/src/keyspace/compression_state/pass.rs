//! Re-encodes every string with the current dictionary, or decompresses it if compression is off.
//!
//! The value, the access bits and the snapshot epoch of an entry stay the same. A pass is therefore not a
//! change for clients, replicas or a snapshot in progress.

use pycluster_compression::{Dictionary, DictionaryId};

use crate::keyspace::codec::is_eligible;
use crate::keyspace::databases::Databases;
use crate::keyspace::entry::EntryRef;
use crate::keyspace::entry_mut::EntryBox;
use crate::keyspace::hasher::KeyHasher;
use crate::keyspace::store::Store;
use crate::keyspace::value::{NewValue, Value, ValueType};

/// Entries per scan step. They are prefetched together, so that their cache misses overlap.
const BATCH_ENTRIES: usize = 16;

/// A pass in progress.
#[derive(Default)]
pub(in crate::keyspace) struct Pass {
    db: usize,
    cursor: u64,
    /// Whether `db` has been scanned to its end.
    is_db_scanned: bool,
    /// Keys of `db` that the scan has found.
    pending: Vec<Box<[u8]>>,
}

impl Pass {
    /// Re-encodes one value or scans one batch. Returns the growth in bytes, or `None` at the end.
    pub(in crate::keyspace) fn step(
        &mut self,
        databases: &mut Databases,
        store: &mut Store,
        hasher: &KeyHasher,
    ) -> Option<i64> {
        if let Some(name) = self.pending.pop() {
            let key = hasher.hash_key(&name);
            let mut growth_bytes = 0;
            if let Some(table) = databases[self.db].table_mut(key.slot) {
                table.modify(&key, |entry| {
                    let before = entry.get().memory_bytes();
                    let entry = reencode(entry, store);
                    growth_bytes = entry.get().memory_bytes() as i64 - before as i64;
                    entry
                });
            }
            return Some(growth_bytes);
        }
        if std::mem::take(&mut self.is_db_scanned) {
            self.db = databases.next_allocated_number(self.db);
            return (self.db != 0).then_some(0);
        }
        let mut found = Vec::with_capacity(BATCH_ENTRIES);
        self.cursor = databases[self.db].scan_including_hidden(self.cursor, BATCH_ENTRIES, |entry| {
            entry.prefetch();
            found.push(entry);
        });
        self.is_db_scanned = self.cursor == 0;
        let current = store.codec.current().map(Dictionary::id);
        let outdated = found.into_iter().filter(|entry| is_outdated(*entry, current));
        self.pending.extend(outdated.map(|entry| entry.key().into()));
        Some(0)
    }
}

/// Whether an entry may need another encoding. `current` is `None` if compression is off.
fn is_outdated(entry: EntryRef<'_>, current: Option<DictionaryId>) -> bool {
    entry.value_type() == ValueType::String
        && match entry.value() {
            Value::Int(_) => false,
            Value::Bytes { bytes, .. } => current.is_some() && is_eligible(bytes),
            Value::Large(bytes) => current.is_some() && is_eligible(bytes),
            Value::Compressed(frame) => current != Some(frame.dictionary_id()),
        }
}

fn reencode(entry: EntryBox, store: &mut Store) -> EntryBox {
    // A command may have replaced the value since the scan.
    if !is_outdated(entry.get(), store.codec.current().map(Dictionary::id)) {
        return entry;
    }
    let mut compressor = store.codec.compressor.take();
    let mut decompressed = None;
    let value: &[u8] = match entry.get().value() {
        Value::Int(_) => &[],
        Value::Bytes { bytes, .. } => bytes,
        Value::Large(bytes) => bytes,
        Value::Compressed(frame) => decompressed.insert(frame.to_vec()),
    };
    let frame = compressor.as_mut().and_then(|compressor| store.codec.compress(compressor, value));
    let entry = match (frame, &decompressed) {
        (Some(frame), _) => entry.with_encoding(store, NewValue::Compressed(frame)),
        (None, Some(bytes)) => entry.with_encoding(store, NewValue::Bytes(bytes)),
        (None, None) => entry,
    };
    store.codec.compressor = compressor;
    entry
}
