//! Write operations on a database.

use std::ops::Deref;
use std::sync::Arc;

use pycluster_compression::VALUE_BYTES_MAX;
use pycluster_memory::SlabAllocator;

use super::access_log::AccessKind;
use super::codec::is_eligible;
use super::database::Database;
use super::deadlines::NEVER_MS;
use super::effects::Effects;
use super::encoding::EMBSTR_BLOCK_BYTES_MAX;
use super::entry::EntryRef;
use super::entry_builder::EntryBuilder;
use super::entry_mut::{EntryBox, EntryMut};
use super::hasher::KeyHasher;
use super::item::Item;
use super::store::Store;
use super::value::{EMBEDDED_VALUE_BYTES_MAX, HashedKey, NewExpiry, NewValue, Splice, Value};
use crate::collections::{HashObject, Object};
use crate::evict::{AccessClock, is_load_lock, is_lock_marker_key};

/// Maximum spare capacity reserved for a growing string.
const GROWTH_BYTES_MAX: usize = 1 << 20;

/// A mutable handle to a database, with the keyspace state that writes need.
pub struct DatabaseMut<'a> {
    pub(super) index: usize,
    pub(super) database: &'a mut Database,
    pub(super) effects: &'a mut Effects,
    pub(super) store: &'a mut Store,
    pub(super) hasher: &'a KeyHasher,
    pub(super) access_clock: &'a mut AccessClock,
    /// Lower bound on the next expiry time in any database.
    pub(super) earliest_expiry_ms: &'a mut i64,
    /// True on a replica, except while it applies its primary's commands or replays its AOF.
    pub(super) hides_expired_keys: bool,
}

impl Deref for DatabaseMut<'_> {
    type Target = Database;

    fn deref(&self) -> &Database {
        self.database
    }
}

impl DatabaseMut<'_> {
    /// Returns the entry for `key`, even if it has expired, for in-place modification.
    #[inline]
    pub fn find_mut(&mut self, key: &HashedKey<'_>) -> Option<EntryMut<'_>> {
        let db = self.database.snapshot_db;
        self.database.table_mut(key.slot)?.find_mut(self.store, db, key)
    }

    /// Stores a value, replacing any existing one. Returns true if the key is new.
    #[inline]
    pub fn set(&mut self, key: &HashedKey<'_>, value: NewValue<'_>, expiry: NewExpiry) -> bool {
        if self.store.codec.is_enabled() {
            return self.set_with_item(key, value, expiry, Item::default());
        }
        self.store(key, value, expiry, |_| Item::default())
    }

    /// Like `set`, but also stores memcached item metadata.
    #[inline(never)]
    pub fn set_with_item(
        &mut self,
        key: &HashedKey<'_>,
        value: NewValue<'_>,
        expiry: NewExpiry,
        item: Item,
    ) -> bool {
        let codec = &mut self.store.codec;
        let bytes: &[u8] = match &value {
            NewValue::Bytes(bytes) => bytes,
            NewValue::Large(bytes) => bytes,
            NewValue::Raw(bytes) if bytes.len() > EMBSTR_BLOCK_BYTES_MAX && is_eligible(bytes) => bytes,
            _ => &[],
        };
        let mut compressor =
            (codec.is_enabled() && codec.admit(bytes)).then(|| codec.compressor.take()).flatten();
        let frame = compressor.as_mut().and_then(|compressor| codec.compress(compressor, bytes));
        let is_new = self.store(key, frame.map_or(value, NewValue::Compressed), expiry, |_| item);
        if compressor.is_some() {
            self.store.codec.compressor = compressor;
        }
        is_new
    }

    /// Like `set`, for a value derived from the current one. The memcached client flags are preserved. The value
    /// is not compressed, because it is likely to be modified again.
    pub fn set_modified_value(
        &mut self,
        key: &HashedKey<'_>,
        value: NewValue<'_>,
        expiry: NewExpiry,
    ) -> bool {
        self.store(key, value, expiry, |old| {
            old.map(|old| old.memcached_item().flags_only()).unwrap_or_default()
        })
    }

    #[inline]
    fn store(
        &mut self,
        key: &HashedKey<'_>,
        value: NewValue<'_>,
        expiry: NewExpiry,
        item: impl FnOnce(Option<EntryRef<'_>>) -> Item,
    ) -> bool {
        if !self.database.field_deadlines.is_empty() {
            self.unschedule_field_expiry(key);
        }
        let mut has_volatile_fields = false;
        if let NewValue::Object(object) = &value {
            has_volatile_fields = object.volatile_field_count() > 0;
            self.track_restore_buffer(key);
        }
        if let NewExpiry::At(_) = expiry {
            self.record_ttl_set(key);
        }
        let Self { database, store, hasher, access_clock, index, .. } = self;
        let db = database.snapshot_db;
        let access = |old: Option<EntryRef<'_>>, value: &NewValue<'_>, expires| match old {
            Some(old) => access_clock.bits_after_overwrite(old, value),
            None => access_clock.initial_bits(*index, key, value, expires),
        };
        let is_new = database
            .modify_table(key.slot, |table| table.set(store, db, hasher, key, value, expiry, item, access));
        if let NewExpiry::At(expiry_ms) = expiry {
            self.record_expiry(key, expiry_ms);
        }
        if has_volatile_fields {
            self.track_field_expiry(key);
        }
        let kind = if is_new { AccessKind::Created } else { AccessKind::Changed };
        self.effects.access_log.log(key.hash, kind, expiry != NewExpiry::None);
        if is_new {
            self.record_creation(key);
        }
        is_new
    }

    #[inline]
    fn record_creation(&mut self, key: &HashedKey<'_>) {
        if is_lock_marker_key(key.bytes) {
            self.database.may_have_lock_markers = true;
        }
        self.effects.record_creation(self.index, key.bytes);
    }

    /// Registers an expiry time with active expiry. A key that keeps its existing TTL need not be registered
    /// again.
    #[inline]
    fn record_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: i64) {
        self.database.record_expiry(key, expiry_ms);
        *self.earliest_expiry_ms = expiry_ms.min(*self.earliest_expiry_ms);
    }

    /// Registers a hash that has fields with a TTL for active expiry.
    pub fn track_field_expiry(&mut self, key: &HashedKey<'_>) {
        self.record_ttl_set(key);
        let queued = self
            .find(key)
            .and_then(EntryRef::object)
            .and_then(Object::as_hash)
            .map(HashObject::scheduled_and_due_expiry_ms);
        if queued.is_some_and(|(queued_ms, due_ms)| queued_ms != due_ms) {
            self.schedule_field_expiry(key, None);
        }
    }

    /// Schedules a hash for active expiry at `at_ms`, or by default when its next field expires.
    pub(super) fn schedule_field_expiry(&mut self, key: &HashedKey<'_>, at_ms: Option<i64>) {
        let Some(Object::Hash(hash)) = self.find(key).and_then(EntryRef::object) else { return };
        let (from_ms, due_ms) = hash.schedule_expiry(at_ms);
        self.database.field_deadlines.reschedule(key.bytes, from_ms, due_ms);
        *self.earliest_expiry_ms = due_ms.min(*self.earliest_expiry_ms);
    }

    /// Unschedules a hash from active expiry before its value is removed or replaced.
    fn unschedule_field_expiry(&mut self, key: &HashedKey<'_>) {
        let hash = self.find(key).and_then(EntryRef::object).and_then(Object::as_hash);
        if hash.is_some_and(|hash| hash.scheduled_and_due_expiry_ms().0 != NEVER_MS) {
            self.schedule_field_expiry(key, Some(NEVER_MS));
        }
    }

    /// Records that `key` was given a TTL. The key is recorded as an eviction candidate if candidates are
    /// being tracked. It is recorded as a local expiry if a client of this replica set the TTL.
    #[inline]
    fn record_ttl_set(&mut self, key: &HashedKey<'_>) {
        self.effects.track_candidate(self.index, key.bytes);
        let is_local = self.effects.accepts_local_writes && self.hides_expired_keys;
        if is_local && !self.database.local_expiries.contains(key.bytes) {
            self.database.local_expiries.insert(key.bytes.into());
        }
    }

    /// Removes a key. Returns false if it does not exist.
    pub fn remove(&mut self, key: &HashedKey<'_>) -> bool {
        self.effects.access_log.log(key.hash, AccessKind::Removed, false);
        let removed = self.unlink(key);
        let found = removed.is_some();
        if let Some(entry) = removed {
            self.access_clock.record_removal(entry.get());
            entry.dispose(self.store, self.database.snapshot_db);
        }
        found
    }

    /// Sets a key's expiry to a Unix time in milliseconds, or clears it. Returns false if the key does not
    /// exist.
    pub fn set_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: Option<i64>) -> bool {
        if self.database.has_no_tables() {
            return false;
        }
        if expiry_ms.is_some() {
            self.record_ttl_set(key);
        }
        let Self { database, store, .. } = self;
        let db = database.snapshot_db;
        let found = database.modify_table(key.slot, |table| {
            table.modify(key, |entry| entry.with_expiry(store, db, expiry_ms))
        });
        if let Some(expiry_ms) = expiry_ms
            && found
        {
            self.record_expiry(key, expiry_ms);
            self.track_restore_buffer(key);
        }
        found
    }

    /// Replaces a key's memcached item metadata. Returns false if the key does not exist.
    pub fn set_item(&mut self, key: &HashedKey<'_>, item: Item) -> bool {
        if self.database.has_no_tables() {
            return false;
        }
        let Self { database, store, .. } = self;
        let db = database.snapshot_db;
        database.modify_table(key.slot, |table| table.modify(key, |entry| entry.with_item(store, db, item)))
    }

    /// Sets a key's idle time or access frequency, whichever the eviction policy tracks.
    pub fn set_access(&mut self, key: &HashedKey<'_>, idle_s: Option<u64>, frequency: Option<u8>) {
        let access = match (self.access_clock.tracks_frequency(), idle_s, frequency) {
            (true, _, Some(frequency)) => self.access_clock.bits_with_frequency(frequency),
            (false, Some(idle_s), _) => {
                self.access_clock.bits_with_idle_time(u32::try_from(idle_s).unwrap_or(u32::MAX))
            }
            _ => return,
        };
        self.set_access_bits(key, access);
    }

    /// Records that a key has been created with `value` and a TTL on the condition that it was missing, as a lock
    /// is. A load lock does not count, because the value that replaces it would inherit its access bits.
    pub fn mark_as_lock(&mut self, key: &HashedKey<'_>, value: &[u8]) {
        if !is_load_lock(value)
            && let Some(access) = self.access_clock.lock_bits()
        {
            self.set_access_bits(key, access);
        }
    }

    /// Records a modification in the key's access bits.
    #[cold]
    pub fn mark_modified(&mut self, key: &HashedKey<'_>) {
        if let Some(bits) = self.find(key).map(EntryRef::access_bits) {
            let access = self.access_clock.touch_modified(bits);
            self.set_access_bits(key, access);
        }
    }

    /// Sets a key's access bits; see [`AccessClock`].
    pub fn set_access_bits(&mut self, key: &HashedKey<'_>, access: u32) {
        if let Some(table) = self.database.table_mut(key.slot) {
            table.set_access(key, access);
        }
    }

    /// Replaces an integer value and keeps the TTL. Returns false if the key does not hold an integer.
    #[inline]
    pub fn set_int_in_place(&mut self, key: &HashedKey<'_>, value: i64) -> bool {
        let Some(mut entry) = self.find_mut(key) else { return false };
        if !matches!(entry.get().value(), Value::Int(_)) {
            return false;
        }
        if !entry.set_int(value) {
            self.set_modified_value(key, NewValue::Int(value), NewExpiry::Keep);
        }
        true
    }

    /// Appends bytes to a string, creating the key if necessary. Returns the new length.
    pub fn append(&mut self, key: &HashedKey<'_>, bytes: &[u8]) -> usize {
        match self.find(key).map(|entry| value_bytes(entry.value())) {
            Some(length) => self.write_at(key, length, bytes),
            None => {
                self.set(key, NewValue::Bytes(bytes), NewExpiry::None);
                bytes.len()
            }
        }
    }

    /// Overwrites part of a string, starting at `offset` and zero-padding as needed. A missing key is treated
    /// as an empty string. Returns the new length.
    pub fn write_at(&mut self, key: &HashedKey<'_>, offset: usize, bytes: &[u8]) -> usize {
        let end = offset + bytes.len();
        self.edit_bytes(key, end, |text| {
            text[offset..end].copy_from_slice(bytes);
            text.len()
        })
    }

    /// Zero-pads a string to at least `length_min` bytes and calls `edit` to modify it in place. A missing
    /// key is treated as an empty string. Returns the result of `edit`.
    pub fn edit_bytes<R>(
        &mut self,
        key: &HashedKey<'_>,
        length_min: usize,
        edit: impl FnOnce(&mut [u8]) -> R,
    ) -> R {
        if self.store.codec.is_enabled() && length_min <= VALUE_BYTES_MAX {
            let old_length = self.find(key).map_or(0, |entry| value_bytes(entry.value()));
            self.store.codec.grown_bytes += length_min.saturating_sub(old_length) as u64;
        }
        let mut text;
        // The metadata of a compressed value.
        let mut compressed_item = None;
        if let Some(mut entry) = self.find_mut(key) {
            let length = length_min.max(value_bytes(entry.get().value()));
            if let Some(value) = entry.large_value_mut() {
                if length > value.capacity() {
                    // `Vec` would double its capacity, which could exceed the available memory.
                    value.reserve_exact(string_capacity(length) - value.len());
                }
                value.resize(length, 0);
                return edit(value);
            }
            if let Some(value) = entry.resize_value(length) {
                return edit(value);
            }
            text = Vec::with_capacity(string_capacity(length));
            match entry.get().value() {
                Value::Int(value) => text.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
                Value::Bytes { bytes, .. } => text.extend_from_slice(bytes),
                Value::Large(bytes) => text.extend_from_slice(bytes),
                Value::Compressed(frame) => {
                    frame.with_value(|bytes| text.extend_from_slice(bytes));
                    compressed_item = Some(entry.get().memcached_item().flags_only());
                }
            }
            text.resize(length, 0);
        } else {
            // A zeroed allocation gets lazily zeroed pages from the OS, so even 512 MB is fast.
            text = vec![0; length_min];
        }
        let edited = edit(&mut text);
        // OBJECT ENCODING needs the raw flag only for a string that is short enough for `embstr`.
        let is_recompressed = self.store.codec.keeps_edits_compressed && text.len() > EMBSTR_BLOCK_BYTES_MAX;
        if let Some(item) = compressed_item.filter(|_| is_recompressed) {
            self.set_with_item(key, NewValue::Large(Arc::new(text)), NewExpiry::Keep, item);
        } else if text.len() > EMBEDDED_VALUE_BYTES_MAX {
            self.set_modified_value(key, NewValue::Large(Arc::new(text)), NewExpiry::Keep);
        } else {
            self.set_modified_value(key, NewValue::Raw(&text), NewExpiry::Keep);
        }
        edited
    }

    /// Renames `from` to `to`, keeping its TTL and replacing any existing `to`. Returns false if `from` does
    /// not exist.
    pub fn rename(&mut self, from: &HashedKey<'_>, to: &HashedKey<'_>) -> bool {
        if from.bytes == to.bytes {
            return self.find(from).is_some();
        }
        let Some(old) = self.unlink(from) else { return false };
        let renamed = old.with_key(self.store, self.database.snapshot_db, to.bytes);
        self.put(to, renamed);
        true
    }

    /// Copies the value and TTL of `from` to `to`, replacing any existing value. Returns false if `from` does
    /// not exist.
    pub fn copy(&mut self, from: &HashedKey<'_>, to: &HashedKey<'_>) -> bool {
        let Some(entry) = self.database.find(from) else { return false };
        if from.bytes == to.bytes {
            return true;
        }
        let copied = copy_entry(entry, self.store, self.hasher, to.bytes);
        self.put(to, copied);
        true
    }

    /// Applies a splice to the packed collection at `key`. Returns false if the key does not exist.
    #[inline]
    pub fn splice(&mut self, key: &HashedKey<'_>, splice: Splice<'_>) -> bool {
        match self.find_mut(key) {
            None => return false,
            Some(mut entry) => {
                if entry.splice(splice) {
                    return true;
                }
            }
        }
        let Self { database, store, .. } = self;
        database.modify_table(key.slot, |table| table.modify(key, |entry| entry.with_splice(store, splice)))
    }

    /// Sets the type-specific flag of a packed collection.
    #[inline]
    pub(crate) fn set_packed_flag(&mut self, key: &HashedKey<'_>, flag: bool) {
        if let Some(mut entry) = self.find_mut(key) {
            entry.set_packed_flag(flag);
        }
    }

    /// Returns read access to the database together with the allocator and hasher, for building an object
    /// from existing values.
    pub fn read_with_allocator(&mut self) -> (&Database, &mut SlabAllocator, &KeyHasher) {
        (self.database, &mut self.store.slabs, self.hasher)
    }

    /// Returns the allocator and hasher needed to build a new object.
    pub fn allocator_and_hasher(&mut self) -> (&mut SlabAllocator, &KeyHasher) {
        (&mut self.store.slabs, self.hasher)
    }

    /// Removes and frees all keys synchronously.
    pub fn clear(&mut self) {
        let db = self.database.snapshot_db;
        for mut table in self.database.take_tables() {
            table.clear(self.store, db);
        }
    }

    /// Unlinks the entry for `key` from its table and returns it.
    pub(super) fn unlink(&mut self, key: &HashedKey<'_>) -> Option<EntryBox> {
        if self.database.has_no_tables() {
            return None;
        }
        if !self.database.field_deadlines.is_empty() {
            self.unschedule_field_expiry(key);
        }
        let Self { database, store, .. } = self;
        database.modify_table(key.slot, |table| table.remove(store, key))
    }

    /// Inserts `entry`, whose key must be `key`, replacing any existing entry.
    pub(super) fn put(&mut self, key: &HashedKey<'_>, entry: EntryBox) {
        if !self.database.field_deadlines.is_empty() {
            self.unschedule_field_expiry(key);
        }
        let has_volatile_fields =
            entry.get().object().is_some_and(|object| object.volatile_field_count() > 0);
        let expiry_ms = entry.get().expiry_ms();
        if expiry_ms.is_some() {
            self.record_ttl_set(key);
        }
        let Self { database, store, hasher, .. } = self;
        let db = database.snapshot_db;
        database.modify_table(key.slot, |table| table.put(store, db, hasher, key, entry));
        if let Some(expiry_ms) = expiry_ms {
            self.record_expiry(key, expiry_ms);
        }
        if has_volatile_fields {
            self.track_field_expiry(key);
        }
        // As in Valkey, the destination counts as a new key even if it already existed.
        self.record_creation(key);
    }
}

/// Returns a copy of an entry's value and TTL under another key.
pub(super) fn copy_entry(entry: EntryRef<'_>, store: &mut Store, hasher: &KeyHasher, key: &[u8]) -> EntryBox {
    let object = entry.object().map(|object| Box::new(object.duplicate(&mut store.slabs, hasher)));
    let draft = EntryBuilder::from_entry(entry, object, key, entry.expiry_ms());
    EntryBox::build(store, draft.with_item(entry.memcached_item().without_cas()))
}

/// Returns the capacity to allocate for a string of `length` bytes. A large string gets spare capacity
/// because it is likely to keep growing.
fn string_capacity(length: usize) -> usize {
    let growth = if length > EMBEDDED_VALUE_BYTES_MAX { length / 2 } else { 0 };
    length + growth.min(GROWTH_BYTES_MAX)
}

/// Returns the length of a string, as STRLEN reports it.
fn value_bytes(value: Value<'_>) -> usize {
    match value {
        Value::Int(value) => itoa::Buffer::new().format(value).len(),
        Value::Bytes { bytes, .. } => bytes.len(),
        Value::Large(bytes) => bytes.len(),
        Value::Compressed(frame) => frame.value_len(),
    }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;
    use crate::keyspace::{Collection, Keyspace, ValueType};

    #[test]
    fn packed_splice_matches_vec_splice() {
        let mut rng = Rng::from_seed(7);
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let mut model: Vec<u8> = b"first".to_vec();
        for (round, expiry) in [(0, NewExpiry::None), (1, NewExpiry::At(i64::MAX))] {
            let name = [b'k', round];
            let key = keyspace.hash_key(&name);
            let value = NewValue::Packed { value_type: ValueType::Hash, bytes: &model, flag: round == 1 };
            keyspace.database_mut(0).set(&key, value, expiry);
            for step in 0..2_000u32 {
                let at = rng.next_below(model.len() as u64 + 1) as usize;
                let remove = rng.next_below((model.len() - at).min(40) as u64 + 1) as usize;
                let pieces: [&[u8]; 2] = [&step.to_le_bytes(), &[b'x'; 30][..rng.next_below(31) as usize]];
                assert!(keyspace.database_mut(0).splice(&key, Splice { at, remove, insert: &pieces }));
                model.splice(at..at + remove, pieces.concat());
                let entry = keyspace.database(0).find(&key).unwrap();
                assert!(matches!(entry.collection(), Collection::Packed { bytes, flag }
                    if bytes == model && flag == (round == 1)));
                assert_eq!(entry.key(), name);
            }
        }
        keyspace.database_mut(0).clear();
        assert_eq!(keyspace.slab_bytes(), 0);
    }

    #[test]
    fn in_place_updates_fail_on_a_missing_key() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let key = keyspace.hash_key(b"none");
        assert!(!keyspace.database_mut(0).splice(&key, Splice { at: 0, remove: 0, insert: &[] }));
        assert!(keyspace.object_mut(0, &key).is_none());
    }
}
