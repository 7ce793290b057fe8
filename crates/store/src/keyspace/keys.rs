//! The view of a database that commands use. It hides expired keys and records accesses.

use pycluster_hashing::Rng;
use pycluster_resp::slot::SlotIndex;

use super::access_log::AccessKind;
use super::database::Database;
use super::database_mut::DatabaseMut;
use super::entry::EntryRef;
use super::entry_mut::EntryMut;
use super::item::Item;
use super::space::{ExpiryMode, Keyspace};
use super::value::{Collection, HashedKey, NewExpiry, NewValue, Splice, ValueType, WrongType};
use crate::collections::{Object, ObjectMut};

/// Maximum number of expired keys that `random` draws before it gives up.
const RANDOM_ATTEMPTS_MAX: usize = 100;

/// The selected database as a command sees it at a fixed time.
///
/// Both read and write methods treat an expired key as missing.
pub struct Keys<'a> {
    pub keyspace: &'a mut Keyspace,
    pub db: usize,
    pub now_ms: i64,
    /// Whether lookups update access bits. CLIENT NO-TOUCH turns this off.
    pub touch: bool,
}

/// The kind of lookup, which determines its side effects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LookupKind {
    Read,
    /// A read by a memcached client, which also marks the value as fetched.
    Fetch,
    Write,
    /// memcached's `touch`: a write that also marks the value as fetched.
    Touch,
    Peek,
}

impl<'a> Keys<'a> {
    /// Creates a view of database `db` at time `now_ms`. `db` must be a valid database number.
    #[inline]
    pub fn new(keyspace: &'a mut Keyspace, db: usize, now_ms: i64, touch: bool) -> Self {
        Self { keyspace, db, now_ms, touch }
    }

    /// Computes the slot and hash of a key.
    #[inline]
    pub fn hash_key<'k>(&self, bytes: &'k [u8]) -> HashedKey<'k> {
        self.keyspace.hash_key(bytes)
    }

    /// Computes the hash of a key whose slot is already known.
    #[inline]
    pub fn hash_key_in_slot<'k>(&self, bytes: &'k [u8], slot: SlotIndex) -> HashedKey<'k> {
        self.keyspace.hasher().hash_key_in_slot(bytes, slot)
    }

    /// Returns the underlying database, which includes expired keys.
    #[inline]
    pub fn database(&self) -> &Database {
        self.keyspace.database(self.db)
    }

    /// Returns the underlying database for modification.
    #[inline]
    pub fn database_mut(&mut self) -> DatabaseMut<'_> {
        self.keyspace.database_mut(self.db)
    }

    /// Returns a view of database `db` at the same time. `db` must be a valid database number.
    pub fn in_database(&mut self, db: usize) -> Keys<'_> {
        Keys { keyspace: self.keyspace, db, now_ms: self.now_ms, touch: self.touch }
    }

    /// Looks up a key for reading. Counts a hit or miss and records an access.
    #[inline]
    pub fn read(&mut self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.lookup(key, LookupKind::Read)
    }

    /// Like `read`, but also marks the value as fetched, which memcached clients can query.
    #[inline]
    pub fn read_and_mark_fetched(&mut self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.lookup(key, LookupKind::Fetch)
    }

    /// Looks up a key that the command may modify. Records an access but does not count a hit or miss.
    #[inline]
    pub fn read_for_write(&mut self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.lookup(key, LookupKind::Write)
    }

    /// Like `read_for_write`, but also marks the value as fetched.
    pub fn read_for_touch(&mut self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.lookup(key, LookupKind::Touch)
    }

    /// Looks up a key without updating stats or access bits. An expired key is still removed.
    #[inline]
    pub fn peek(&mut self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.lookup(key, LookupKind::Peek)
    }

    /// Looks up a key with no side effects. An expired key is treated as missing but not removed.
    pub fn find_unexpired(&self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.keyspace.find_unexpired(self.db, key, self.now_ms)
    }

    /// Looks up a collection for reading. Counts a hit or miss and records an access.
    ///
    /// # Errors
    /// [`WrongType`] if the key holds a value of another type.
    #[inline]
    pub fn collection(
        &mut self,
        key: &HashedKey<'_>,
        value_type: ValueType,
    ) -> Result<Option<Collection<'_>>, WrongType> {
        collection_of(self.read(key), value_type)
    }

    /// Looks up a collection that the command may modify. Records an access but does not count a hit or miss.
    ///
    /// # Errors
    /// [`WrongType`] if the key holds a value of another type.
    #[inline]
    pub fn collection_for_write(
        &mut self,
        key: &HashedKey<'_>,
        value_type: ValueType,
    ) -> Result<Option<Collection<'_>>, WrongType> {
        collection_of(self.read_for_write(key), value_type)
    }

    /// Returns the time against which key and field expiry is checked, or `i64::MIN` if expiry is ignored.
    #[inline]
    pub fn expiry_now_ms(&self) -> i64 {
        match self.keyspace.expiry_mode {
            ExpiryMode::Remove | ExpiryMode::Hide => self.now_ms,
            ExpiryMode::Ignore => i64::MIN,
        }
    }

    /// Whether this node expires keys by its own clock. False on a replica and while commands are replayed.
    /// Replayed commands are applied as they are.
    #[inline]
    pub fn expires_by_own_clock(&self) -> bool {
        self.keyspace.expiry_mode == ExpiryMode::Remove
    }

    /// Whether the command is replayed from the primary's stream, a file or a slot import.
    #[inline]
    pub fn is_replaying(&self) -> bool {
        self.keyspace.expiry_mode == ExpiryMode::Ignore
    }

    /// Whether setting this expiry time should delete the key or field immediately.
    #[inline]
    pub fn is_already_expired(&self, deadline_ms: i64) -> bool {
        deadline_ms <= self.now_ms && self.expires_by_own_clock()
    }

    /// Whether the key exists. Does not update stats or access bits.
    #[inline]
    pub fn exists(&mut self, key: &HashedKey<'_>) -> bool {
        self.peek(key).is_some()
    }

    /// Records an access even under CLIENT NO-TOUCH. Returns false if the key does not exist.
    pub fn touch(&mut self, key: &HashedKey<'_>) -> bool {
        let touch = std::mem::replace(&mut self.touch, true);
        let found = self.lookup(key, LookupKind::Write).is_some();
        self.touch = touch;
        found
    }

    #[inline(always)]
    fn lookup(&mut self, key: &HashedKey<'_>, lookup_kind: LookupKind) -> Option<EntryRef<'_>> {
        let mut found = self.keyspace.database(self.db).find(key).map(|entry| {
            let expired = entry.is_expired(self.now_ms);
            (entry.pointer(), expired)
        });
        if let Some((_, true)) = found
            && self.handle_expired(key)
        {
            found = None;
        }
        let Some((pointer, _)) = found else {
            if matches!(lookup_kind, LookupKind::Read | LookupKind::Fetch) {
                self.keyspace.stats.misses += 1;
                self.keyspace.access_clock.record_miss(key.hash);
                self.keyspace.effects.access_log.log(key.hash, AccessKind::Miss, false);
                self.keyspace.effects.record_miss(self.db, key.bytes);
            }
            return None;
        };
        self.keyspace.stats.hits += u64::from(matches!(lookup_kind, LookupKind::Read | LookupKind::Fetch));
        // SAFETY: the entry was just found, and nothing has been removed or moved since. The result mutably
        // borrows `self`, and therefore the keyspace, so the access is exclusive.
        let mut entry = unsafe { EntryMut::from_pointer(pointer) };
        if lookup_kind != LookupKind::Peek {
            let is_read = matches!(lookup_kind, LookupKind::Read | LookupKind::Fetch);
            let kind = if is_read { AccessKind::Hit } else { AccessKind::Changed };
            self.keyspace.effects.access_log.log(key.hash, kind, entry.get().header().has_expiry());
        }
        if self.touch && lookup_kind != LookupKind::Peek {
            let access = self.keyspace.access_clock.touch(entry.get().access_bits());
            entry.set_access_bits(access);
        }
        if matches!(lookup_kind, LookupKind::Fetch | LookupKind::Touch) {
            entry.set_fetched();
        }
        Some(entry.into_ref())
    }

    /// Removes or hides an expired key, depending on the expiry mode. Returns false if the key should remain
    /// visible.
    #[cold]
    fn handle_expired(&mut self, key: &HashedKey<'_>) -> bool {
        match self.keyspace.expiry_mode {
            ExpiryMode::Remove if !self.keyspace.expiry_paused => {
                self.keyspace.expire(self.db, key, self.now_ms);
            }
            ExpiryMode::Remove | ExpiryMode::Hide => {}
            ExpiryMode::Ignore => return false,
        }
        true
    }

    /// Applies a splice to a packed collection that was already looked up. Returns false if the key does not
    /// exist.
    #[inline]
    pub fn splice(&mut self, key: &HashedKey<'_>, splice: Splice<'_>) -> bool {
        self.database_mut().splice(key, splice)
    }

    /// Returns the object at a key that was already looked up, for modification, or `None` if the key holds
    /// no object.
    #[inline]
    pub fn object_mut(&mut self, key: &HashedKey<'_>) -> Option<ObjectMut<'_>> {
        self.keyspace.object_mut(self.db, key)
    }

    /// Frees an object that is not stored under any key, incrementally if it is large.
    pub fn dispose(&mut self, object: Object) {
        self.keyspace.dispose(object);
    }

    /// Stores a value, replacing any existing one. Returns true if the key is new.
    #[inline]
    pub fn set(&mut self, key: &HashedKey<'_>, value: NewValue<'_>, expiry: NewExpiry) -> bool {
        if expiry == NewExpiry::Keep || self.keyspace.effects.track_overwritten_expired {
            // Expire the old key first, so that KEEPTTL does not inherit its TTL and the expiration is
            // reported if required.
            self.peek(key);
        }
        self.database_mut().set(key, value, expiry)
    }

    /// Like `set`, but also stores memcached item metadata.
    pub fn set_with_item(
        &mut self,
        key: &HashedKey<'_>,
        value: NewValue<'_>,
        expiry: NewExpiry,
        item: Item,
    ) -> bool {
        if expiry == NewExpiry::Keep || self.keyspace.effects.track_overwritten_expired {
            self.peek(key);
        }
        self.database_mut().set_with_item(key, value, expiry, item)
    }

    /// Removes a key. Returns false if it does not exist.
    #[inline]
    pub fn remove(&mut self, key: &HashedKey<'_>) -> bool {
        self.exists(key) && self.database_mut().remove(key)
    }

    /// Sets a key's expiry to a Unix time in milliseconds, or clears it. Returns false if the key does not
    /// exist. A time in the past is stored like any other.
    #[inline]
    pub fn set_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: Option<i64>) -> bool {
        self.exists(key) && self.database_mut().set_expiry(key, expiry_ms)
    }

    /// Replaces an integer value and keeps the TTL. Returns false if the key does not hold an integer.
    #[inline]
    pub fn set_int_in_place(&mut self, key: &HashedKey<'_>, value: i64) -> bool {
        self.exists(key) && self.database_mut().set_int_in_place(key, value)
    }

    /// Appends bytes to a string, creating the key if necessary. Returns the new length.
    pub fn append(&mut self, key: &HashedKey<'_>, bytes: &[u8]) -> usize {
        self.read_for_write(key);
        self.database_mut().append(key, bytes)
    }

    /// Overwrites part of a string, starting at `offset`; see [`DatabaseMut::write_at`].
    pub fn write_at(&mut self, key: &HashedKey<'_>, offset: usize, bytes: &[u8]) -> usize {
        self.read_for_write(key);
        self.database_mut().write_at(key, offset, bytes)
    }

    /// Renames `from` to `to`, keeping its TTL and replacing any existing `to`. Returns false if `from` does
    /// not exist.
    pub fn rename(&mut self, from: &HashedKey<'_>, to: &HashedKey<'_>) -> bool {
        self.exists(to);
        self.exists(from) && self.database_mut().rename(from, to)
    }

    /// Copies the value and TTL of `from` to the key `to` in database `to_db`, replacing any existing value.
    /// Returns false if `from` does not exist.
    pub fn copy(&mut self, from: &HashedKey<'_>, to_db: usize, to: &HashedKey<'_>) -> bool {
        self.in_database(to_db).exists(to);
        self.exists(from) && self.keyspace.copy_key(self.db, from, to_db, to)
    }

    /// Moves a key to database `to_db`. Returns false if it does not exist here or already exists there.
    pub fn move_to(&mut self, key: &HashedKey<'_>, to_db: usize) -> bool {
        let is_target_free = !self.in_database(to_db).exists(key);
        is_target_free && self.exists(key) && self.keyspace.move_key(self.db, to_db, key)
    }

    /// Returns a nearly uniformly random key, or `None` if none is found. Expired keys that are drawn are
    /// removed.
    pub fn random_key(&mut self, rng: &mut Rng) -> Option<Vec<u8>> {
        for _ in 0..RANDOM_ATTEMPTS_MAX {
            let entry = self.database().random(rng)?;
            let bytes = entry.key().to_vec();
            if !entry.is_expired(self.now_ms) || !self.handle_expired(&self.hash_key(&bytes)) {
                return Some(bytes);
            }
        }
        None
    }
}

/// Returns the entry's collection after checking its type.
#[inline]
fn collection_of(
    entry: Option<EntryRef<'_>>,
    value_type: ValueType,
) -> Result<Option<Collection<'_>>, WrongType> {
    match entry {
        None => Ok(None),
        Some(entry) if entry.value_type() == value_type => Ok(Some(entry.collection())),
        Some(_) => Err(WrongType),
    }
}
