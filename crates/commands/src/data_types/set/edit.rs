//! Read and write access to the set stored at a key.

use pycluster_config::Config;
use pycluster_protocol::CommandError;
use pycluster_store::collections::{PackedSet, SetEncoding, SetLimits, SetView};
use pycluster_store::keyspace::{CollectionEdit, HashedKey, Keys, Representation, ValueType};

use crate::shared::edit_outcome::EditOutcome;

/// Returns a read-only view of the set at `key`, or `None` if the key does not exist.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
#[inline]
pub(super) fn read_set<'k>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<SetView<'k>>, CommandError> {
    Ok(keys.collection(key, ValueType::Set)?.map(SetView::new))
}

/// Returns the configured size limits of the intset and listpack encodings.
pub(super) fn limits(config: &Config) -> SetLimits {
    SetLimits {
        intset_entries: config.packed.set_max_intset_entries as usize,
        listpack_entries: config.packed.set_max_listpack_entries as usize,
        listpack_value_bytes: config.packed.set_max_listpack_value as usize,
    }
}

/// Write access to the set at a key. A missing key acts as an empty set. Call [`SetEdit::finish`], then
/// [`finish_edit`](crate::edited::finish_edit).
pub(super) struct SetEdit<'k, 'a> {
    edit: CollectionEdit<'k, 'a, PackedSet>,
    limits: SetLimits,
}

impl<'k, 'a> SetEdit<'k, 'a> {
    /// Opens the set at `key` for writing.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(super) fn begin(
        keys: &'k mut Keys<'a>,
        key: HashedKey<'k>,
        config: &Config,
    ) -> Result<Self, CommandError> {
        let edit = CollectionEdit::begin(keys, key, || PackedSet::new(SetEncoding::IntSet))?;
        Ok(Self { edit, limits: limits(config) })
    }

    /// Chooses the encoding for `count` incoming members, including `first`. Members that already exist count
    /// too.
    pub(crate) fn prepare_for_members(&mut self, first: &[u8], count: usize) {
        match self.edit.representation() {
            Representation::Packed(set) if set.view().is_empty() => {
                set.set_encoding(SetEncoding::for_new_set(first, count, &self.limits));
            }
            Representation::Packed(set) => {
                let encoding = set.encoding().for_size_hint(count, &self.limits);
                set.set_encoding(encoding);
            }
            Representation::Object(object) => {
                let (set, _) = object.expect_set();
                set.set_encoding(set.encoding().for_size_hint(count, &self.limits));
            }
        }
    }

    pub(super) fn len(&mut self) -> usize {
        match self.edit.representation() {
            Representation::Packed(set) => set.view().len(),
            Representation::Object(object) => object.expect_set().0.len(),
        }
    }

    pub(super) fn contains(&mut self, member: &[u8]) -> bool {
        match self.edit.representation() {
            Representation::Packed(set) => set.view().contains(member),
            Representation::Object(object) => object.expect_set().0.contains(member),
        }
    }

    /// Returns the set's underlying representation.
    pub(super) fn representation(&mut self) -> &mut Representation<'k, PackedSet> {
        self.edit.representation()
    }

    /// Adds a member. Returns false if it is already present.
    #[inline]
    pub(super) fn add(&mut self, member: &[u8]) -> bool {
        match self.edit.representation() {
            Representation::Packed(set) => {
                let new = set.add(member, &self.limits);
                self.edit.convert_if_oversized();
                new
            }
            Representation::Object(object) => {
                let (set, slabs) = object.expect_set();
                set.add(slabs, member, &self.limits)
            }
        }
    }

    /// Removes a member. Returns false if it is not present.
    #[inline]
    pub(super) fn remove(&mut self, member: &[u8]) -> bool {
        match self.edit.representation() {
            Representation::Packed(set) => set.remove(member),
            Representation::Object(object) => {
                let (set, slabs) = object.expect_set();
                set.remove(slabs, member)
            }
        }
    }

    /// Writes the changes back to the keyspace.
    #[inline]
    #[must_use]
    pub(super) fn finish(self) -> EditOutcome {
        if self.edit.finish() { EditOutcome::Emptied } else { EditOutcome::NonEmpty }
    }
}
