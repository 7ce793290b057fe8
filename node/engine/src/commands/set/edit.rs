//! Read and write access to the set stored at a key.

use crate::collections::{PackedSet, SetEncoding, SetLimits, SetView};
use crate::command_table::CommandError;
use crate::commands::edited::Edited;
use crate::config::Config;
use crate::keyspace::{Edit, Form, HashedKey, Keys, ValueType};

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
/// [`end_edit`](crate::commands::edited::end_edit).
pub(super) struct SetEdit<'k, 'a> {
    edit: Edit<'k, 'a, PackedSet>,
    limits: SetLimits,
}

impl<'k, 'a> SetEdit<'k, 'a> {
    /// Opens the set at `key` for writing.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub fn begin(keys: &'k mut Keys<'a>, key: HashedKey<'k>, config: &Config) -> Result<Self, CommandError> {
        let edit = Edit::begin(keys, key, || PackedSet::new(SetEncoding::IntSet))?;
        Ok(Self { edit, limits: limits(config) })
    }

    /// Chooses the encoding for `count` incoming members, of which `first` is one. Members that already exist
    /// count too.
    pub fn expect_members(&mut self, first: &[u8], count: usize) {
        match self.edit.form() {
            Form::Packed(set) if set.view().is_empty() => {
                set.set_encoding(SetEncoding::of_new(first, count, &self.limits));
            }
            Form::Packed(set) => {
                let encoding = set.encoding().expecting(count, &self.limits);
                set.set_encoding(encoding);
            }
            Form::Object(object) => {
                let (set, _) = object.set();
                set.set_encoding(set.encoding().expecting(count, &self.limits));
            }
        }
    }

    pub fn len(&mut self) -> usize {
        match self.edit.form() {
            Form::Packed(set) => set.view().len(),
            Form::Object(object) => object.set().0.len(),
        }
    }

    pub fn contains(&mut self, member: &[u8]) -> bool {
        match self.edit.form() {
            Form::Packed(set) => set.view().contains(member),
            Form::Object(object) => object.set().0.contains(member),
        }
    }

    /// Returns the set's underlying representation.
    pub fn form(&mut self) -> &mut Form<'k, PackedSet> {
        self.edit.form()
    }

    /// Adds a member. Returns false if it is already present.
    #[inline]
    pub fn add(&mut self, member: &[u8]) -> bool {
        match self.edit.form() {
            Form::Packed(set) => {
                let new = set.add(member, &self.limits);
                self.edit.settle();
                new
            }
            Form::Object(object) => {
                let (set, slabs) = object.set();
                set.add(slabs, member, &self.limits)
            }
        }
    }

    /// Removes a member. Returns false if it is not present.
    #[inline]
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match self.edit.form() {
            Form::Packed(set) => set.remove(member),
            Form::Object(object) => {
                let (set, slabs) = object.set();
                set.remove(slabs, member)
            }
        }
    }

    /// Writes the changes back to the keyspace.
    #[inline]
    #[must_use]
    pub fn finish(self) -> Edited {
        if self.edit.finish() { Edited::Emptied } else { Edited::Filled }
    }
}
