//! The keyspace as a whole: the databases, their memory, what happens to keys unasked.

use super::database::Database;
use super::database_mut::{DatabaseMut, copy_of};
use super::databases::Databases;
use super::deadlines::NEVER_MS;
use super::defragment::Defragmentation;
use super::effects::{Effect, Effects};
use super::entry::EntryRef;
use super::entry_table::EntryTable;
use super::hasher::KeyHasher;
use super::item::{CasClock, Item};
use super::lag::LagHistogram;
use super::promises::PlannedFlushes;
use super::protection::Protection;
use super::store::Store;
use super::usage::UseKind;
use super::value::HashedKey;
use crate::collections::{Object, ObjectMut};
use crate::evict::AccessClock;
use crate::slot::SlotSet;

/// What has been counted since the start, or since CONFIG RESETSTAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyspaceStats {
    /// Look-ups by reading commands that found their key.
    pub hits: u64,
    pub misses: u64,
    /// Keys that were removed because their time was over.
    pub expired: u64,
    /// How late they were.
    pub expiry_lag: LagHistogram,
    /// Fields of hashes that were removed because their time was over.
    pub expired_fields: u64,
    /// Keys that were removed to keep the memory limit.
    pub evicted: u64,
    /// Changes that commands made to the data.
    pub dirty: u64,
    /// Keys that were freed after they had been removed.
    pub freed_lazily: u64,
}

impl KeyspaceStats {
    /// Count anew (CONFIG RESETSTAT); changes to the data are counted on, they are no statistics.
    pub fn reset(&mut self) {
        *self = Self { dirty: self.dirty, ..Self::default() };
    }
}

/// What happens to a key whose time is over when it is looked up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpiryMode {
    /// It is removed.
    #[default]
    Remove,
    /// It is hidden and stays: a replica waits for its primary to remove it.
    Hide,
    /// It is there: a replica does what its primary says, which knows better.
    Ignore,
}

/// All keys of a node. Belongs to one thread.
pub struct Keyspace {
    pub(super) hasher: KeyHasher,
    pub(super) databases: Databases,
    /// Databases that were emptied lazily: tables that are still to be freed.
    pub(super) doomed: Vec<EntryTable>,
    pub(super) store: Store,
    pub(super) defragmentation: Defragmentation,
    pub(super) protection: Protection,
    pub stats: KeyspaceStats,
    /// What has happened since the caller last took it.
    pub effects: Effects,
    pub expiry_mode: ExpiryMode,
    /// While clients are paused nothing is changed: what is over is hidden, and removed later.
    pub expiry_paused: bool,
    /// Says what access bits mean; to be given the time once a turn.
    pub access_clock: AccessClock,
    /// Numbers values for clients of memcached's protocol.
    pub cas_clock: CasClock,
    /// Databases that clients of that protocol want emptied later.
    pub flushes: PlannedFlushes,
    /// A time before which no key and no field of a hash expires.
    pub(super) earliest_expiry_ms: i64,
    /// Where active expiry goes on: database and slot.
    pub(super) expiry_position: (usize, usize),
    /// The same for keys with deadlines of a replica's clients.
    pub(super) local_expiry_position: (usize, Option<Box<[u8]>>),
}

// SAFETY: all pointers lead into the keyspace's own slabs and to heap blocks that nothing else refers to. Large
// values are behind `Arc`, which may be shared with other threads.
unsafe impl Send for Keyspace {}

impl Keyspace {
    /// A keyspace with this number of databases, all empty. `seeds` key the hash function and should be random.
    pub fn new(seeds: [u64; 4], databases: usize) -> Self {
        Self {
            hasher: KeyHasher::new(seeds),
            databases: Databases::new(databases),
            doomed: Vec::new(),
            store: Store::default(),
            defragmentation: Defragmentation::default(),
            protection: Protection::default(),
            stats: KeyspaceStats::default(),
            effects: Effects::default(),
            expiry_mode: ExpiryMode::default(),
            expiry_paused: false,
            access_clock: AccessClock::new(seeds[0]),
            cas_clock: CasClock::new(seeds[1]),
            flushes: PlannedFlushes::default(),
            earliest_expiry_ms: NEVER_MS,
            expiry_position: (0, 0),
            local_expiry_position: (0, None),
        }
    }

    /// An empty keyspace that can take this one's place: keys have the same hashes, what was counted goes on.
    pub fn empty_like(&self) -> Self {
        let mut empty = Self::new([0; 4], 1);
        empty.databases = self.databases.empty_like();
        empty.hasher = self.hasher.clone();
        empty.stats = self.stats;
        empty.expiry_mode = self.expiry_mode;
        empty.access_clock = self.access_clock.snapshot();
        empty.cas_clock = self.cas_clock;
        empty.protection = self.protection.clone();
        empty
    }

    /// A key with its slot and its hash.
    #[inline]
    pub fn hash_key<'a>(&self, bytes: &'a [u8]) -> HashedKey<'a> {
        self.hasher.hash_key(bytes)
    }

    /// The hash function, for other tables of this process.
    pub fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    /// Number of databases that clients can select.
    pub fn database_count(&self) -> usize {
        self.databases.count()
    }

    /// The numbers of the databases that may have keys, in order.
    pub fn database_numbers(&self) -> impl Iterator<Item = usize> + '_ {
        self.databases.numbers()
    }

    /// Empty all databases at once; see [`clear`](Self::clear).
    pub fn clear_all(&mut self) {
        let numbers: Vec<usize> = self.databases.numbers().collect();
        numbers.into_iter().for_each(|number| self.clear(number));
    }

    /// A database, to be read; `index` is below `database_count()`.
    #[inline]
    pub fn database(&self, index: usize) -> &Database {
        &self.databases[index]
    }

    /// Look a key up and leave no trace at all: not even one whose time is over is removed.
    pub fn glance(&self, db: usize, key: &HashedKey<'_>, now_ms: i64) -> Option<EntryRef<'_>> {
        let ignored = self.expiry_mode == ExpiryMode::Ignore;
        self.database(db).find(key).filter(|entry| ignored || !entry.is_expired(now_ms))
    }

    /// What memcached's protocol keeps beside a value, as far as it counts.
    #[inline]
    pub fn item(&self, entry: &EntryRef<'_>) -> Item {
        self.cas_clock.counting(entry.item())
    }

    /// A database, to be changed; `index` is below `database_count()`.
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
        }
    }

    /// The object that a key holds, to be changed; `None` if it holds none.
    #[inline]
    pub fn object_mut(&mut self, index: usize, key: &HashedKey<'_>) -> Option<ObjectMut<'_>> {
        let database = &mut self.databases[index];
        let db = database.image_db;
        let object = database.table_mut(key.slot)?.find_mut(&mut self.store, db, key)?.into_object()?;
        Some(ObjectMut { object, slabs: &mut self.store.slabs, hasher: &self.hasher })
    }

    /// Hide the keys of these slots, and of no others: they are not counted, listed, expired or evicted, and found by
    /// name only. They are another shard's: on their way here, or to be removed.
    pub fn hide_slots(&mut self, slots: Option<&SlotSet>) {
        self.effects.newcomers = None;
        self.databases.iter_mut().for_each(|database| database.hide(slots));
        self.earliest_expiry_ms = i64::MIN;
    }

    /// Exchange two databases.
    pub fn swap(&mut self, a: usize, b: usize) {
        self.effects.newcomers = None;
        self.databases.swap(a, b);
        if a != b {
            // A second exchange brings back values that clients knew before the first.
            self.cas_clock.void_all();
        }
    }

    /// Number of keys in all databases.
    pub fn total_len(&self) -> u64 {
        self.databases.iter().map(Database::len).sum()
    }

    /// Number of keys with an expiry in all databases.
    pub fn volatile_len(&self) -> u64 {
        self.databases.iter().map(Database::volatile_len).sum()
    }

    /// Bytes of entries and tables that lie in slabs; what is larger is on the heap and counted there.
    #[inline]
    pub fn slab_bytes(&self) -> u64 {
        self.store.slabs.allocated_bytes()
    }

    /// Bytes of memory taken for slabs that are in use, empty places in them included.
    pub fn slab_resident_bytes(&self) -> u64 {
        self.store.slabs.slab_bytes()
    }

    /// Give memory that is kept for the next use back to the system.
    pub fn release_unused_memory(&mut self) {
        self.store.slabs.release_unused();
        crate::memory::trim_heap();
    }

    /// Bytes of memory in use, for `maxmemory`: the whole Rust heap and the slabs.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        crate::memory::heap_bytes() + self.slab_bytes()
    }

    /// Move a key with its value to another database, where there must be no such key; false if there is none here,
    /// or one there.
    pub fn move_key(&mut self, from: usize, to: usize, key: &HashedKey<'_>) -> bool {
        if from == to || self.databases[to].find(key).is_some() {
            return false;
        }
        let mut source = self.database_mut(from);
        let Some(mut entry) = source.take(key) else { return false };
        entry.release(source.store, source.database.image_db);
        entry.renumber();
        self.database_mut(to).put(key, entry);
        true
    }

    /// Store a copy of a value under another key in another database, in the place of what that held; false if there
    /// is no such key.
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
        let copied = copy_of(entry, &mut self.store, &self.hasher, to.bytes);
        self.database_mut(to_db).put(to, copied);
        true
    }

    /// Empty a database at once and leave the freeing to [`free_step`](Self::free_step).
    pub fn clear_lazily(&mut self, index: usize) {
        if self.databases[index].has_no_tables() {
            return;
        }
        self.effects.usage.flushed();
        let db = self.databases[index].image_db;
        let tables = self.databases[index].take_tables().into_iter().filter(|table| table.len() > 0);
        // What the image has not got yet it frees itself, as far as it comes.
        match &mut self.store.image {
            Some(image) => tables.for_each(|table| image.take_over_table(db, table)),
            None => self.doomed.extend(tables),
        }
    }

    /// Empty a database, now unless an image wants what is in it.
    pub fn clear(&mut self, index: usize) {
        if self.has_image() {
            self.clear_lazily(index);
        } else {
            self.effects.usage.flushed();
            self.database_mut(index).clear();
        }
    }

    /// Free up to `budget` entries of databases that were emptied lazily, or as many members of large collections whose
    /// keys are gone; false when nothing is left.
    pub fn free_step(&mut self, budget: usize) -> bool {
        if self.store.has_doomed() {
            let before = self.store.doomed_len();
            self.store.free_step(budget);
            self.stats.freed_lazily += (before - self.store.doomed_len()) as u64;
            return self.has_garbage();
        }
        for _ in 0..budget {
            let Some(table) = self.doomed.last_mut() else { break };
            match table.pop(&mut self.store) {
                Some(entry) => {
                    entry.free(&mut self.store);
                    self.stats.freed_lazily += 1;
                }
                None => drop(self.doomed.pop()),
            }
        }
        self.has_garbage()
    }

    /// Free an object that is under no key; later if it is large.
    pub fn dispose(&mut self, object: Object) {
        self.store.dispose(Box::new(object));
    }

    /// Free a part that was cut off a collection: at once if it is small, else piece by piece.
    pub fn discard(&mut self, object: Object) {
        self.store.dispose(Box::new(object));
    }

    /// Whether [`free_step`](Self::free_step) has something to do.
    #[inline]
    pub fn has_garbage(&self) -> bool {
        self.store.has_doomed() || !self.doomed.is_empty()
    }

    /// Keys and large collections that [`free_step`](Self::free_step) has still to free.
    pub fn garbage_len(&self) -> usize {
        let wanted = self.store.image.as_ref().map_or(0, |image| image.doomed_keys());
        self.store.doomed_len() + wanted + self.doomed.iter().map(EntryTable::len).sum::<usize>()
    }

    /// Remove a key whose time is over.
    pub(super) fn expire(&mut self, db: usize, key: &HashedKey<'_>, now_ms: i64) {
        let mut database = self.database_mut(db);
        if let Some(entry) = database.take(key) {
            let expiry_ms = entry.get().expiry_ms().unwrap_or(now_ms);
            database.access_clock.note_removed(entry.get());
            entry.dispose(database.store, database.database.image_db);
            self.effects.usage.note(key.hash, UseKind::Removed, false);
            self.stats.expired += 1;
            self.stats.expiry_lag.note(now_ms.saturating_sub(expiry_ms));
            self.effects.removed(|| Effect::Expired { db, key: key.bytes.into() });
        }
    }

    /// Remove a key to make room; false if there is no such key, or it is protected.
    pub fn evict(&mut self, db: usize, key: &HashedKey<'_>) -> bool {
        if self.is_protected(key.bytes) {
            return false;
        }
        let mut database = self.database_mut(db);
        let evicted = database.take(key);
        let removed = evicted.is_some();
        if let Some(entry) = evicted {
            database.access_clock.note_evicted(entry.get());
            entry.dispose(database.store, database.database.image_db);
            self.stats.evicted += 1;
            self.effects.removed(|| Effect::Evicted { db, key: key.bytes.into() });
        }
        removed
    }
}

impl Drop for Keyspace {
    fn drop(&mut self) {
        self.abort_image();
        // Slabs go with their allocator, but large entries and values do not lie in them.
        for index in self.databases.numbers().collect::<Vec<_>>() {
            self.database_mut(index).clear();
        }
        while self.free_step(usize::MAX) {}
    }
}
