//! The `Keyspace` type: all databases and their memory, with expiry, eviction and lazy freeing.

use pycluster_resp::slot::{SlotIndex, SlotSet};

use super::access_log::AccessKind;
use super::compression_state::Maintenance;
use super::database::Database;
use super::database_mut::{DatabaseMut, copy_entry};
use super::databases::Databases;
use super::deadlines::NEVER_MS;
use super::defragment_state::Defragmentation;
use super::effects::{Effect, Effects};
use super::entry::EntryRef;
use super::entry_table::EntryTable;
use super::expiry_lag::LagHistogram;
use super::hasher::KeyHasher;
use super::item::{CasGenerator, Item};
use super::journal_state::OutdatedJournal;
use super::protection_state::Protection;
use super::scheduled_flushes::ScheduledFlushes;
use super::store::Store;
use super::value::{HashedKey, NewValue};
use crate::collections::{Object, ObjectMut};
use crate::dialect::{AofOwner, Dialect};
use crate::evict::{AccessClock, is_lock_marker_key};
use crate::once::OnceTable;
use crate::sampling::EvictionSamples;
use crate::search::{INDEXED_DB, Search};

/// Counters since startup or the last CONFIG RESETSTAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyspaceStats {
    /// Lookups by read commands that found the key.
    pub hits: u64,
    pub misses: u64,
    /// Keys removed because they expired.
    pub expired: u64,
    /// Delay between the expiry time and the removal of expired keys.
    pub expiry_lag: LagHistogram,
    /// Hash fields removed because they expired.
    pub expired_fields: u64,
    /// Keys evicted to stay within the memory limit.
    pub evicted: u64,
    /// Number of changes that commands have made to the data.
    pub dirty: u64,
    /// Keys that were freed lazily after their removal.
    pub freed_lazily: u64,
}

impl KeyspaceStats {
    /// Resets the counters (CONFIG RESETSTAT). `dirty` is preserved because it is not just a statistic.
    pub fn reset(&mut self) {
        *self = Self { dirty: self.dirty, ..Self::default() };
    }
}

/// How a lookup treats an expired key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpiryMode {
    /// The key is removed.
    #[default]
    Remove,
    /// The key is reported as missing but kept: a replica waits for its primary to delete it.
    Hide,
    /// The key is treated as live: a replica applies its primary's commands regardless of its own clock.
    Ignore,
}

/// All keys of a node. Used by one thread at a time.
pub struct Keyspace {
    pub(super) hasher: KeyHasher,
    pub databases: Databases,
    /// Tables of lazily flushed databases that still have to be freed.
    pub(super) lazy_free_tables: Vec<EntryTable>,
    pub(super) store: Store,
    pub(super) defragmentation: Defragmentation,
    pub(super) compression: Maintenance,
    pub(super) protection: Protection,
    pub stats: KeyspaceStats,
    pub evictions: EvictionSamples,
    /// Side effects that the caller has not taken yet.
    pub effects: Effects,
    pub expiry_mode: ExpiryMode,
    /// Set while clients are paused: expired keys are hidden, and removed only after the pause.
    pub expiry_paused: bool,
    /// Interprets access bits. Its time must be updated once per event-loop iteration.
    pub access_clock: AccessClock,
    /// Generates CAS tokens for memcached clients.
    pub cas_generator: CasGenerator,
    /// Delayed flushes requested by memcached clients.
    pub scheduled_flushes: ScheduledFlushes,
    /// The executed idempotency tokens. They describe these keys' history, so a full sync replaces both.
    pub once: OnceTable,
    /// The search indexes over these keys, and their definitions.
    pub search: Search,
    /// The dialect of the commands that follow the loaded snapshot.
    pub dialect: Dialect,
    /// The previous owner of the AOF that is being replayed.
    pub aof_owner: AofOwner,
    /// The loaded journals that are still to be marked. `None` unless the loaded snapshot may be outdated.
    pub outdated_journals: Option<Vec<OutdatedJournal>>,
    /// Lower bound on the next expiry time of any key or hash field.
    pub(super) earliest_expiry_ms: i64,
    /// The database and slot at which active expiry resumes.
    pub(super) expiry_position: (usize, usize),
    /// The database and key after which expiry of a replica's locally set TTLs resumes.
    pub(super) local_expiry_position: (usize, Option<Box<[u8]>>),
}

// SAFETY: every raw pointer refers to the keyspace's own slabs or to heap blocks that it owns exclusively, so
// they all move with it. The exception is large strings, which are shared through a thread-safe `Arc`.
unsafe impl Send for Keyspace {}

impl Keyspace {
    /// Creates a keyspace with `databases` empty databases. `seeds` key the hash function and should be
    /// random.
    pub fn new(seeds: [u64; 4], databases: usize) -> Self {
        pycluster_memory::enable_heap();
        Self {
            hasher: KeyHasher::new(seeds),
            databases: Databases::new(databases),
            lazy_free_tables: Vec::new(),
            store: Store::default(),
            defragmentation: Defragmentation::default(),
            compression: Maintenance::default(),
            protection: Protection::default(),
            stats: KeyspaceStats::default(),
            evictions: EvictionSamples::default(),
            effects: Effects::default(),
            expiry_mode: ExpiryMode::default(),
            expiry_paused: false,
            access_clock: AccessClock::new(seeds[0]),
            cas_generator: CasGenerator::new(seeds[1]),
            scheduled_flushes: ScheduledFlushes::default(),
            once: OnceTable::default(),
            search: Search::default(),
            dialect: Dialect::default(),
            aof_owner: AofOwner::default(),
            outdated_journals: None,
            earliest_expiry_ms: NEVER_MS,
            expiry_position: (0, 0),
            local_expiry_position: (0, None),
        }
    }

    /// Removes all keys, the records of the tokens that wrote them and the search indexes, before files
    /// replace them.
    pub fn clear_for_reload(&mut self) {
        self.clear_all();
        self.once = OnceTable::default();
        self.outdated_journals = None;
        self.dialect = Dialect::default();
        self.search.take_catalog();
    }

    /// Returns an empty keyspace that can replace this one: it has the same hasher and carries over the
    /// stats.
    pub fn empty_like(&self) -> Self {
        let mut empty = Self::new([0; 4], 1);
        empty.databases = self.databases.empty_like();
        empty.hasher = self.hasher.clone();
        empty.stats = self.stats;
        empty.expiry_mode = self.expiry_mode;
        empty.access_clock = self.access_clock.snapshot();
        empty.cas_generator = self.cas_generator;
        empty.protection = self.protection.clone();
        empty.set_compression(self.store.codec.is_enabled());
        empty
    }

    /// Computes the slot and hash of a key.
    #[inline]
    pub fn hash_key<'a>(&self, bytes: &'a [u8]) -> HashedKey<'a> {
        self.hasher.hash_key(bytes)
    }

    /// Returns the hasher, for use by other tables in this process.
    pub fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    /// Returns the number of databases that clients can select.
    pub fn database_count(&self) -> usize {
        self.databases.count()
    }

    /// Returns the numbers of the databases that may contain keys, in ascending order.
    pub fn database_numbers(&self) -> impl Iterator<Item = usize> + '_ {
        self.databases.allocated_numbers()
    }

    /// Flushes all databases; see [`clear`](Self::clear).
    pub(crate) fn clear_all(&mut self) {
        let numbers: Vec<usize> = self.databases.allocated_numbers().collect();
        numbers.into_iter().for_each(|number| self.clear(number));
    }

    /// Returns a database for reading. `index` must be less than `database_count()`.
    #[inline]
    pub fn database(&self, index: usize) -> &Database {
        &self.databases[index]
    }

    /// Looks up a key with no side effects. An expired key is not removed, and is returned only if expiry is
    /// ignored.
    pub fn find_unexpired(&self, db: usize, key: &HashedKey<'_>, now_ms: i64) -> Option<EntryRef<'_>> {
        let ignored = self.expiry_mode == ExpiryMode::Ignore;
        self.database(db).find(key).filter(|entry| ignored || !entry.is_expired(now_ms))
    }

    /// Returns an entry's memcached metadata, without its CAS token if that has been invalidated.
    #[inline]
    pub fn memcached_item(&self, entry: &EntryRef<'_>) -> Item {
        self.cas_generator.clear_invalid_cas(entry.memcached_item())
    }

    /// Returns a database for modification. `index` must be less than `database_count()`.
    #[inline]
    pub fn database_mut(&mut self, index: usize) -> DatabaseMut<'_> {
        DatabaseMut {
            index,
            database: &mut self.databases[index],
            effects: &mut self.effects,
            store: &mut self.store,
            hasher: &self.hasher,
            access_clock: &mut self.access_clock,
            earliest_expiry_ms: &mut self.earliest_expiry_ms,
            hides_expired_keys: self.expiry_mode == ExpiryMode::Hide,
        }
    }

    /// Returns the object at `key` for modification, or `None` if the key holds no object.
    #[inline]
    pub fn object_mut(&mut self, index: usize, key: &HashedKey<'_>) -> Option<ObjectMut<'_>> {
        let database = &mut self.databases[index];
        let db = database.snapshot_db;
        let object = database.table_mut(key.slot)?.find_mut(&mut self.store, db, key)?.into_object()?;
        Some(ObjectMut { object, slabs: &mut self.store.slabs, hasher: &self.hasher })
    }

    /// Replaces the set of hidden slots. Hidden keys are not counted, listed, expired or evicted, and are
    /// found only by name. They belong to another shard, and are either being imported or waiting to be
    /// deleted.
    pub fn hide_slots(&mut self, slots: Option<&SlotSet>) {
        self.effects.new_candidates = None;
        self.databases.iter_mut().for_each(|database| database.set_hidden_slots(slots));
        self.earliest_expiry_ms = i64::MIN;
    }

    /// Swaps two databases (SWAPDB).
    pub fn swap(&mut self, a: usize, b: usize) {
        self.effects.new_candidates = None;
        self.databases.swap(a, b);
        for (db, _) in self.effects.restore_buffers.iter_mut().filter(|(db, _)| *db == a || *db == b) {
            *db = a + b - *db;
        }
        if a != b {
            // A second swap would bring back old values, whose CAS tokens must not match again.
            self.cas_generator.invalidate_all();
            if a == INDEXED_DB || b == INDEXED_DB {
                self.search.rebuild();
            }
        }
    }

    /// Returns the number of keys in all databases.
    pub fn total_len(&self) -> u64 {
        self.databases.iter().map(Database::len).sum()
    }

    /// Returns the number of keys in all databases, including hidden keys. It does not depend on the topology.
    pub fn stored_len(&self) -> u64 {
        self.databases.stored_len()
    }

    /// Returns the number of keys of `slot` in all databases, including hidden keys.
    pub fn slot_len(&self, slot: SlotIndex) -> usize {
        self.databases.iter().map(|database| database.slot_len(slot)).sum()
    }

    /// Returns the numbers of the databases that have keys in `slot`, in ascending order.
    pub fn databases_with_slot(&self, slot: SlotIndex) -> impl Iterator<Item = usize> + '_ {
        self.database_numbers().filter(move |db| self.databases[*db].slot_len(slot) > 0)
    }

    /// Returns the number of keys with a TTL in all databases.
    pub fn volatile_len(&self) -> u64 {
        self.databases.iter().map(Database::volatile_len).sum()
    }

    /// Returns the slab bytes allocated to entries and tables. Larger blocks are on the heap and counted
    /// there.
    #[inline]
    pub fn slab_bytes(&self) -> u64 {
        self.store.slabs.allocated_bytes()
    }

    /// Returns the resident memory of the slabs in use, including their free blocks.
    pub fn slab_resident_bytes(&self) -> u64 {
        self.store.slabs.slab_bytes()
    }

    /// Returns cached free memory to the OS.
    pub fn release_unused_memory(&mut self) {
        self.store.slabs.release_unused();
        pycluster_memory::trim_heap();
    }

    /// Returns the memory usage that `maxmemory` is based on: the whole Rust heap plus the slabs.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        pycluster_memory::heap_bytes() + self.slab_bytes()
    }

    /// Moves a key to another database. Returns false if it does not exist in `from` or already exists in
    /// `to`.
    pub fn move_key(&mut self, from: usize, to: usize, key: &HashedKey<'_>) -> bool {
        if from == to || self.databases[to].find(key).is_some() {
            return false;
        }
        let mut source = self.database_mut(from);
        let Some(mut entry) = source.unlink(key) else { return false };
        entry.copy_on_write(source.store, source.database.snapshot_db);
        entry.clear_cas();
        self.database_mut(to).put(key, entry);
        true
    }

    /// Copies a value to a key in `to_db`, replacing any existing value. Returns false if the source key does
    /// not exist.
    pub fn copy_key(
        &mut self,
        from_db: usize,
        from: &HashedKey<'_>,
        to_db: usize,
        to: &HashedKey<'_>,
    ) -> bool {
        if from_db == to_db {
            return self.database_mut(to_db).copy(from, to);
        }
        let Some(entry) = self.databases[from_db].find(from) else { return false };
        let copied = copy_entry(entry, &mut self.store, &self.hasher, to.bytes);
        self.database_mut(to_db).put(to, copied);
        true
    }

    /// Flushes a database immediately and leaves the freeing to [`free_step`](Self::free_step).
    pub fn clear_lazily(&mut self, index: usize) {
        self.search.on_database_flushed(index);
        if self.databases[index].has_no_tables() {
            return;
        }
        self.effects.access_log.log_flush();
        let db = self.databases[index].snapshot_db;
        let tables = self.databases[index].take_tables().into_iter().filter(|table| table.len() > 0);
        // A snapshot in progress takes over the tables and frees each entry when the snapshot reaches that
        // entry.
        match &mut self.store.snapshot {
            Some(snapshot) => tables.for_each(|table| snapshot.adopt_table(db, table)),
            None => self.lazy_free_tables.extend(tables),
        }
        self.forget_flushed_values();
    }

    /// Flushes a database. Its keys are freed synchronously unless a snapshot is in progress.
    pub fn clear(&mut self, index: usize) {
        if self.has_snapshot() {
            self.clear_lazily(index);
        } else {
            self.effects.access_log.log_flush();
            self.database_mut(index).clear();
            self.search.on_database_flushed(index);
            self.forget_flushed_values();
        }
    }

    /// Frees up to `budget` entries of lazily flushed databases, or members of deleted large collections.
    /// Returns true if more remains.
    pub fn free_step(&mut self, budget: usize) -> bool {
        if self.search.has_retired() {
            self.search.free_step(budget);
            return self.has_lazy_free_pending();
        }
        if self.store.has_lazy_free_pending() {
            let before = self.store.lazy_free_len();
            self.store.free_step(budget);
            self.stats.freed_lazily += (before - self.store.lazy_free_len()) as u64;
            return self.has_lazy_free_pending();
        }
        for _ in 0..budget {
            let Some(table) = self.lazy_free_tables.last_mut() else { break };
            match table.pop(&mut self.store) {
                Some(entry) => {
                    entry.free(&mut self.store);
                    self.stats.freed_lazily += 1;
                }
                None => drop(self.lazy_free_tables.pop()),
            }
        }
        self.has_lazy_free_pending()
    }

    /// Frees an object that is not stored under any key, lazily if it is large.
    pub fn dispose(&mut self, object: Object) {
        self.store.dispose(Box::new(object));
    }

    /// Frees a value that will not be stored after all.
    pub fn dispose_value(&mut self, value: NewValue<'_>) {
        if let NewValue::Object(object) = value {
            self.store.dispose(object);
        }
    }

    /// Whether [`free_step`](Self::free_step) has work to do.
    #[inline]
    pub fn has_lazy_free_pending(&self) -> bool {
        self.store.has_lazy_free_pending() || !self.lazy_free_tables.is_empty() || self.search.has_retired()
    }

    /// Returns the number of keys and large collections waiting to be freed, including flushed keys that a
    /// snapshot still holds.
    pub fn lazy_free_pending(&self) -> usize {
        let held_by_snapshot =
            self.store.snapshot.as_ref().map_or(0, |snapshot| snapshot.flushed_key_count());
        self.store.lazy_free_len()
            + held_by_snapshot
            + self.lazy_free_tables.iter().map(EntryTable::len).sum::<usize>()
    }

    /// Whether flushed keys are waiting to be freed.
    pub(super) fn has_flushed_keys(&self) -> bool {
        !self.lazy_free_tables.is_empty()
            || self.store.snapshot.as_ref().is_some_and(|snapshot| snapshot.flushed_key_count() > 0)
    }

    /// Removes an expired key, unless it is the marker of a lock that is still held.
    pub(super) fn expire(&mut self, db: usize, key: &HashedKey<'_>, now_ms: i64) {
        if is_lock_marker_key(key.bytes) && self.renew_lock_marker(db, key, now_ms) {
            return;
        }
        let mut database = self.database_mut(db);
        if let Some(entry) = database.unlink(key) {
            let expiry_ms = entry.get().expiry_ms().unwrap_or(now_ms);
            database.access_clock.record_removal(entry.get());
            entry.dispose(database.store, database.database.snapshot_db);
            self.effects.access_log.log(key.hash, AccessKind::Removed, false);
            self.stats.expired += 1;
            self.stats.expiry_lag.record(now_ms.saturating_sub(expiry_ms));
            self.effects.record_removal(|| Effect::Expired { db, key: key.bytes.into() });
            self.reindex(db, key.bytes);
        }
    }

    /// Evicts a key. Returns false if it does not exist or is protected.
    pub fn evict(&mut self, db: usize, key: &HashedKey<'_>) -> bool {
        if self.database(db).find(key).is_some_and(|entry| !self.may_evict(db, entry)) {
            return false;
        }
        let mut database = self.database_mut(db);
        let evicted = database.unlink(key);
        let removed = evicted.is_some();
        if let Some(entry) = evicted {
            database.access_clock.record_eviction(entry.get());
            entry.dispose(database.store, database.database.snapshot_db);
            self.stats.evicted += 1;
            self.evictions.record(db, key.bytes);
            self.effects.record_eviction(db, key.bytes);
            self.reindex(db, key.bytes);
        }
        removed
    }
}

impl Drop for Keyspace {
    fn drop(&mut self) {
        self.abort_snapshot();
        // Slabs are freed with their allocator, but large entries and values are on the heap and must be
        // freed individually.
        for index in self.databases.allocated_numbers().collect::<Vec<_>>() {
            self.database_mut(index).clear();
        }
        while self.free_step(usize::MAX) {}
    }
}
