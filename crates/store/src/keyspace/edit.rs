//! Applies a series of changes to one collection, whether it is packed or an object.

use pycluster_memory::SlabAllocator;

use super::hasher::KeyHasher;
use super::keys::Keys;
use super::value::{Collection, HashedKey, NewExpiry, NewValue, Splice, ValueType, WrongType};
use crate::collections::{Object, ObjectMut, PACKED_BYTES_MAX};

/// A packed collection that was copied into a buffer for editing.
pub trait PackedCollection {
    /// The type that TYPE reports.
    const VALUE_TYPE: ValueType;

    /// Copies a packed collection out of its entry.
    fn unpack(bytes: &[u8], flag: bool) -> Self;

    /// Returns the packed bytes to store in the entry. `flag` returns the type-specific flag to store with
    /// them.
    fn bytes(&self) -> &[u8];
    fn type_specific_flag(&self) -> bool;

    /// Whether the collection has no members.
    fn is_empty(&self) -> bool;

    /// Converts the collection to an `Object`.
    fn to_object(&self, slabs: &mut SlabAllocator, hasher: &KeyHasher) -> Object;
}

/// An edit in progress. A packed collection is edited in a buffer and written back by
/// [`CollectionEdit::finish`]; an object is edited in place.
///
/// Dropping an edit discards the changes to a packed collection. Changes to an object have already been
/// applied.
pub struct CollectionEdit<'k, 'a, P> {
    key: HashedKey<'k>,
    representation: Representation<'k, P>,
    /// `Some` while the collection is packed.
    keys: Option<&'k mut Keys<'a>>,
    /// Length of the packed value currently in the entry, or `None` if the key is new.
    packed_bytes: Option<usize>,
}

/// The representation of the collection being edited.
pub enum Representation<'k, P> {
    Packed(P),
    Object(ObjectMut<'k>),
}

impl<'k, 'a, P: PackedCollection> CollectionEdit<'k, 'a, P> {
    /// Starts editing the collection at `key`. If the key does not exist, `new` creates an empty collection.
    ///
    /// # Errors
    /// [`WrongType`] if the key holds a value of another type.
    #[inline]
    pub fn begin(
        keys: &'k mut Keys<'a>,
        key: HashedKey<'k>,
        new: impl FnOnce() -> P,
    ) -> Result<Self, WrongType> {
        let (packed, packed_bytes) = match keys.collection_for_write(&key, P::VALUE_TYPE)? {
            None => (Some(new()), None),
            Some(Collection::Packed { bytes, flag }) => (Some(P::unpack(bytes, flag)), Some(bytes.len())),
            Some(Collection::Object(_)) => (None, None),
        };
        Ok(match packed {
            Some(packed) => {
                Self { key, representation: Representation::Packed(packed), keys: Some(keys), packed_bytes }
            }
            None => Self {
                key,
                representation: Representation::Object(object_of(keys, &key)),
                keys: None,
                packed_bytes: None,
            },
        })
    }

    /// Returns the collection for modification.
    #[inline]
    pub fn representation(&mut self) -> &mut Representation<'k, P> {
        &mut self.representation
    }

    /// Converts a packed collection to an object if it exceeds `PACKED_BYTES_MAX`. Call this after every
    /// change.
    #[inline]
    pub fn convert_if_oversized(&mut self) {
        if let Representation::Packed(packed) = &self.representation
            && packed.bytes().len() > PACKED_BYTES_MAX
        {
            self.convert_to_object();
        }
    }

    /// Converts a packed collection to an object. The key must exist, or the collection must be non-empty.
    #[cold]
    pub fn convert_to_object(&mut self) {
        let (Representation::Packed(packed), Some(keys)) = (&self.representation, self.keys.take()) else {
            return;
        };
        let mut database = keys.database_mut();
        let (slabs, hasher) = database.allocator_and_hasher();
        let object = Box::new(packed.to_object(slabs, hasher));
        let expiry = if self.packed_bytes.is_some() { NewExpiry::Keep } else { NewExpiry::None };
        database.set(&self.key, NewValue::Object(object), expiry);
        self.representation = Representation::Object(object_of(keys, &self.key));
    }

    /// Writes the changes back. Returns true if the collection is now empty, in which case the caller must
    /// remove the key.
    #[inline]
    pub fn finish(self) -> bool {
        let packed = match self.representation {
            Representation::Object(object) => return object.object.is_empty(),
            Representation::Packed(packed) => packed,
        };
        if packed.is_empty() {
            return true;
        }
        let Some(keys) = self.keys else { return false };
        let mut database = keys.database_mut();
        let bytes = packed.bytes();
        match self.packed_bytes {
            None => {
                let value =
                    NewValue::Packed { value_type: P::VALUE_TYPE, bytes, flag: packed.type_specific_flag() };
                database.set(&self.key, value, NewExpiry::None);
            }
            Some(remove) => {
                database.splice(&self.key, Splice { at: 0, remove, insert: &[bytes] });
                database.set_packed_flag(&self.key, packed.type_specific_flag());
            }
        }
        false
    }
}

fn object_of<'k>(keys: &'k mut Keys<'_>, key: &HashedKey<'_>) -> ObjectMut<'k> {
    keys.object_mut(key).expect("the preceding lookup found an object")
}
