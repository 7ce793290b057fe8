//! Stores the keys of a snapshot in a load target.

use super::context::{BuiltValue, LoadLimits};
use super::error::RdbErrorKind;
use crate::evict::is_lock_marker_key;
use crate::keyspace::{Item, Keyspace, NewExpiry};

/// Options for loading a snapshot.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    pub limits: LoadLimits,
    /// Keys and hash fields that expired before this Unix time in milliseconds are skipped. A replica passes
    /// `i64::MIN`, because its primary decides on expiry.
    pub expired_before_ms: i64,
    /// Accept unknown newer RDB versions, as far as their contents can be parsed.
    pub allow_newer_versions: bool,
}

/// The destination of the loaded keys.
pub trait LoadTarget {
    /// Returns the keyspace in which values are built and stored.
    fn keyspace(&mut self) -> &mut Keyspace;

    /// Maps a database index in the snapshot to a local one. Returns `None` if it is out of range.
    fn database(&mut self, index: u64) -> Option<usize> {
        let count = self.keyspace().database_count();
        usize::try_from(index).ok().filter(|index| *index < count)
    }

    /// Called after each key is stored.
    fn on_key_loaded(&mut self, _key: &LoadedKey<'_>) {}

    /// Called with each saved part of a search index.
    ///
    /// # Errors
    /// Returns the reason why the part cannot be used. Loading continues.
    fn on_saved_index(&mut self, _field: &[u8]) -> Result<(), &'static str> {
        Ok(())
    }
}

impl LoadTarget for Keyspace {
    fn keyspace(&mut self) -> &mut Keyspace {
        self
    }

    #[inline]
    fn on_key_loaded(&mut self, key: &LoadedKey<'_>) {
        if self.outdated_journals.is_some() && key.type_name == "stream" {
            self.record_loaded_stream(key.db, key.key);
        }
    }

    fn on_saved_index(&mut self, field: &[u8]) -> Result<(), &'static str> {
        self.search.load_saved(field)
    }
}

/// A key that was stored.
#[derive(Clone, Copy, Debug)]
pub struct LoadedKey<'a> {
    pub db: usize,
    pub key: &'a [u8],
    /// The name that `TYPE` reports.
    pub type_name: &'static str,
    /// The RDB type code of the value.
    pub type_code: u8,
    /// Unix time in milliseconds.
    pub expiry_ms: Option<i64>,
}

/// Counts of the records in a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadCounts {
    /// Keys that were stored.
    pub keys: u64,
    /// Stored keys that have an expiry.
    pub volatile: u64,
    /// Keys that were skipped because they had expired.
    pub expired: u64,
    /// Hash fields that were skipped because they had expired.
    pub expired_fields: u64,
    /// Keys that were skipped because their collections were empty.
    pub empty: u64,
    /// Function libraries.
    pub functions: u64,
    /// Module data records, which are skipped.
    pub module_data: u64,
}

/// Attributes of the next key, from the records that precede it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attributes {
    pub expiry_ms: Option<i64>,
    pub idle_s: Option<u64>,
    pub frequency: Option<u8>,
    /// The value's memcached metadata.
    pub item: Item,
}

/// Stores and counts keys.
#[derive(Debug)]
pub(super) struct KeySink {
    pub options: LoadOptions,
    pub db: usize,
    pub attributes: Attributes,
    pub counts: LoadCounts,
}

impl KeySink {
    /// Stores a key, or skips it if it is empty or expired.
    ///
    /// # Errors
    /// Fails if the key already exists.
    #[inline]
    pub(super) fn store<T: LoadTarget>(
        &mut self,
        target: &mut T,
        key: &[u8],
        type_code: u8,
        built: BuiltValue<'_>,
    ) -> Result<(), RdbErrorKind> {
        let Attributes { expiry_ms, idle_s, frequency, item } = std::mem::take(&mut self.attributes);
        let value = match built {
            BuiltValue::Value(value) => value,
            BuiltValue::Empty => {
                self.counts.empty += 1;
                return Ok(());
            }
            BuiltValue::Expired => {
                self.counts.expired += 1;
                return Ok(());
            }
        };
        let keyspace = target.keyspace();
        // An expired lock marker is renewed if its lock was extended.
        if expiry_ms.is_some_and(|expiry_ms| expiry_ms < self.options.expired_before_ms)
            && !is_lock_marker_key(key)
        {
            self.counts.expired += 1;
            keyspace.dispose_value(value);
            return Ok(());
        }
        let type_name = value.type_name();
        let hashed = keyspace.hash_key(key);
        let expiry = expiry_ms.map_or(NewExpiry::None, NewExpiry::At);
        let mut database = keyspace.database_mut(self.db);
        if !database.set(&hashed, value, expiry) {
            return Err(RdbErrorKind::DuplicateKey(key.into()));
        }
        if !item.is_default() {
            database.set_item(&hashed, item);
            keyspace.cas_generator.observe(item);
            database = keyspace.database_mut(self.db);
        }
        if idle_s.is_some() || frequency.is_some() {
            database.set_access(&hashed, idle_s, frequency);
        }
        self.counts.keys += 1;
        self.counts.volatile += u64::from(expiry_ms.is_some());
        target.on_key_loaded(&LoadedKey { db: self.db, key, type_name, type_code, expiry_ms });
        Ok(())
    }
}
