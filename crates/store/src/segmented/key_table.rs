//! A map keyed by database and key name, for keys that clients watch or block on. The keys need not exist.

use std::sync::Arc;

use pycluster_resp::slot::SlotIndex;

use super::{Hashed, SegmentedTable};
use crate::keyspace::HashedKey;

/// An owned key name with its database, slot and hash.
#[derive(Clone, Debug)]
pub struct KeyName {
    pub db: usize,
    pub bytes: Arc<[u8]>,
    pub slot: SlotIndex,
    pub hash: u64,
}

impl KeyName {
    /// Creates the name of `key` in database `db`.
    pub fn new(db: usize, key: &HashedKey<'_>) -> Self {
        Self { db, bytes: key.bytes.into(), slot: key.slot, hash: key.hash }
    }

    /// Returns the key in the form used for lookups.
    pub fn as_hashed_key(&self) -> HashedKey<'_> {
        HashedKey { bytes: &self.bytes, slot: self.slot, hash: self.hash }
    }

    /// Whether this names `key` in database `db`.
    #[inline]
    pub fn matches(&self, db: usize, key: &HashedKey<'_>) -> bool {
        self.db == db && *self.bytes == *key.bytes
    }
}

impl<T> Hashed for (KeyName, T) {
    fn hash(&self) -> u64 {
        self.0.hash
    }
}

/// A map from database and key to `T` that reuses the hash that the command has already computed.
#[derive(Debug)]
pub struct KeyTable<T>(SegmentedTable<(KeyName, T)>);

impl<T> Default for KeyTable<T> {
    fn default() -> Self {
        Self(SegmentedTable::default())
    }
}

impl<T> KeyTable<T> {
    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value for `key`.
    #[inline]
    pub fn get(&self, db: usize, key: &HashedKey<'_>) -> Option<&T> {
        self.0.find(key.hash, |(name, _)| name.matches(db, key)).map(|(_, value)| value)
    }

    /// Returns the stored name and a mutable reference to the value for `key`.
    #[inline]
    pub fn get_mut(&mut self, db: usize, key: &HashedKey<'_>) -> Option<(&KeyName, &mut T)> {
        self.0.find_mut(key.hash, |(name, _)| name.matches(db, key)).map(|(name, value)| (&*name, value))
    }

    /// Returns the stored name and the value for `key`, inserting the result of `make` if it is missing. The
    /// flag is true if it was inserted.
    pub fn get_or_insert(
        &mut self,
        db: usize,
        key: &HashedKey<'_>,
        make: impl FnOnce() -> T,
    ) -> (&KeyName, &mut T, bool) {
        let make = || (KeyName::new(db, key), make());
        let ((name, value), inserted) =
            self.0.find_or_insert(key.hash, |(name, _)| name.matches(db, key), make);
        (name, value, inserted)
    }

    /// Removes `key` if it is present.
    pub fn remove(&mut self, db: usize, key: &HashedKey<'_>) {
        self.0.remove(key.hash, |(name, _)| name.matches(db, key));
    }

    /// Iterates over all keys and mutable values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&KeyName, &mut T)> {
        self.0.iter_mut().map(|(name, value)| (&*name, value))
    }
}
