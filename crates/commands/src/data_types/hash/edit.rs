//! Read and write access to the hash stored at a key.

use pycluster_config::Config;
use pycluster_protocol::CommandError;
use pycluster_store::collections::{Field, HashLimits, HashObject, HashView, PackedHash};
use pycluster_store::keyspace::{CollectionEdit, HashedKey, Keys, NewExpiry, Representation, ValueType};

use crate::shared::edit_outcome::EditOutcome;

/// Returns a read-only view of the hash at `key`, or `None` if the key does not exist.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
#[inline]
pub(super) fn read_hash<'k>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<HashView<'k>>, CommandError> {
    let now_ms = keys.expiry_now_ms();
    let collection = keys.collection(key, ValueType::Hash)?;
    Ok(collection.map(|collection| HashView::new(collection, now_ms)))
}

/// Write access to the hash at a key. A missing key acts as an empty hash. Call [`HashEdit::finish`], then
/// [`finish_edit`](crate::edited::finish_edit).
pub(super) struct HashEdit<'k, 'a> {
    edit: CollectionEdit<'k, 'a, PackedHash>,
    limits: HashLimits,
    now_ms: i64,
}

impl<'k, 'a> HashEdit<'k, 'a> {
    /// Opens the hash at `key` for writing.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(super) fn begin(
        keys: &'k mut Keys<'a>,
        key: HashedKey<'k>,
        config: &Config,
    ) -> Result<Self, CommandError> {
        let now_ms = keys.expiry_now_ms();
        let limits = HashLimits {
            entries: config.packed.hash_max_listpack_entries as usize,
            value_bytes: config.packed.hash_max_listpack_value as usize,
        };
        Ok(Self { edit: CollectionEdit::begin(keys, key, PackedHash::new)?, limits, now_ms })
    }

    /// Switches to the `hashtable` encoding if `count` incoming fields exceed the listpack limit. Fields that
    /// already exist count too.
    pub(crate) fn prepare_for_fields(&mut self, count: usize) {
        if count > self.limits.entries {
            match self.edit.representation() {
                Representation::Packed(hash) => hash.set_hashtable_encoding(),
                Representation::Object(object) => object.expect_hash().0.set_hashtable_encoding(),
            }
        }
    }

    /// Returns the field `name`, unless it is missing or expired.
    #[inline]
    pub(super) fn field(&mut self, name: &[u8]) -> Option<Field<'_>> {
        let now_ms = self.now_ms;
        match self.edit.representation() {
            Representation::Packed(hash) => hash.view().field(name),
            Representation::Object(object) => object.expect_hash().0.field(name, now_ms),
        }
    }

    /// Returns whether the field has expired but is still stored. Replicas keep such a field until its
    /// removal is replicated.
    #[inline]
    pub(crate) fn has_expired_field(&mut self, name: &[u8]) -> bool {
        let now_ms = self.now_ms;
        match self.edit.representation() {
            Representation::Packed(_) => false,
            Representation::Object(object) => {
                let hash = object.expect_hash().0;
                let exists_at = |time_ms| hash.field(name, time_ms).is_some();
                hash.may_have_expired_fields(now_ms) && exists_at(i64::MIN) && !exists_at(now_ms)
            }
        }
    }

    /// Sets a field and returns true if it is new. `expiry` must not be in the past.
    #[inline]
    pub(super) fn put(&mut self, name: &[u8], value: &[u8], expiry: NewExpiry) -> bool {
        if let NewExpiry::At(_) = expiry {
            self.edit.convert_to_object();
        }
        match self.edit.representation() {
            Representation::Packed(hash) => {
                let new = hash.put(name, value, &self.limits);
                self.edit.convert_if_oversized();
                new
            }
            Representation::Object(object) => {
                let (hash, slabs) = object.expect_hash();
                hash.put(slabs, name, value, expiry, &self.limits, self.now_ms)
            }
        }
    }

    /// Removes a field. Returns false if it does not exist.
    #[inline]
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        match self.edit.representation() {
            Representation::Packed(hash) => hash.remove(name),
            Representation::Object(object) => {
                let (hash, slabs) = object.expect_hash();
                hash.remove(slabs, name, self.now_ms)
            }
        }
    }

    /// Sets a field's expiry to a Unix time in milliseconds, or clears it. Returns false if the field does
    /// not exist.
    pub(super) fn set_expiry(&mut self, name: &[u8], expiry_ms: Option<i64>) -> bool {
        if self.field(name).is_none() {
            return false;
        }
        if expiry_ms.is_some() {
            self.edit.convert_to_object();
        }
        match self.edit.representation() {
            // Fields of a packed hash never have an expiry.
            Representation::Packed(_) => true,
            Representation::Object(object) => {
                let (hash, slabs) = object.expect_hash();
                hash.set_expiry(slabs, name, expiry_ms, self.now_ms)
            }
        }
    }

    /// Writes the changes back to the keyspace.
    #[inline]
    #[must_use]
    pub(super) fn finish(mut self) -> EditOutcome {
        let expires = match self.edit.representation() {
            Representation::Packed(_) => false,
            Representation::Object(object) => {
                object.object.as_hash().is_some_and(HashObject::needs_expiry_tracking)
            }
        };
        match self.edit.finish() {
            true => EditOutcome::Emptied,
            false if expires => EditOutcome::WithExpiries,
            false => EditOutcome::NonEmpty,
        }
    }
}
