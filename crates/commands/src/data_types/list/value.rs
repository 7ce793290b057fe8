//! Read access to the list stored at a key, in either its packed or its object representation.

use pycluster_protocol::CommandError;
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::list::{End, Iter, List};
use pycluster_store::keyspace::{Collection, HashedKey, Keys, ValueType};

/// A read-only view of a list.
#[derive(Clone, Copy)]
pub(crate) enum ListRef<'a> {
    Packed(PackedList<'a>),
    Object(&'a List),
}

impl<'a> ListRef<'a> {
    /// Views `collection` as a list.
    #[inline]
    pub(crate) fn from_collection(collection: Collection<'a>) -> Option<Self> {
        match collection {
            Collection::Packed { bytes, .. } => Some(Self::Packed(PackedList::new(bytes))),
            Collection::Object(object) => object.as_list().map(Self::Object),
        }
    }

    /// Looks up the list at `key` for a read command.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(crate) fn read(keys: &'a mut Keys<'_>, key: &HashedKey<'_>) -> Result<Option<Self>, CommandError> {
        Ok(keys.collection(key, ValueType::List)?.and_then(Self::from_collection))
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Packed(list) => list.len(),
            Self::Object(list) => list.len(),
        }
    }

    /// Iterates from `index` in the direction `towards`.
    #[inline]
    pub(crate) fn iter(self, index: usize, towards: End) -> Iter<'a> {
        match self {
            Self::Packed(list) => list.iter(index, towards),
            Self::Object(list) => list.iter(index, towards),
        }
    }
}
