//! A large collection of any type.

use pycluster_memory::SlabAllocator;

use super::extension::ExtensionValue;
use super::list::List;
use super::sorted_set::SortedSet;
use super::stream::Stream;
use super::{EXTENSION_ENCODING, HashObject, SetObject};
use crate::keyspace::{KeyHasher, ValueType};

/// Thresholds for [`Object::is_large`].
const LARGE_THRESHOLD_MEMBERS: usize = 2_048;
const LARGE_THRESHOLD_BYTES: usize = 64 << 10;

/// A collection that is too large to be stored inline in its keyspace entry. Dropping it leaks its blocks, so
/// empty it with [`Object::free_step`] first.
#[derive(Debug)]
pub enum Object {
    List(List),
    Stream(Box<Stream>),
    Hash(HashObject),
    Set(SetObject),
    SortedSet(SortedSet),
    Extension(Box<dyn ExtensionValue>),
}

/// A mutable object, with the allocator and the hasher needed to modify it.
pub struct ObjectMut<'a> {
    pub object: &'a mut Object,
    pub slabs: &'a mut SlabAllocator,
    /// Hashes members, with the same secret seed as the keyspace.
    pub hasher: &'a KeyHasher,
}

impl Object {
    /// Returns the type tag.
    pub fn value_type(&self) -> ValueType {
        match self {
            Self::List(_) => ValueType::List,
            Self::Stream(_) => ValueType::Stream,
            Self::Hash(_) => ValueType::Hash,
            Self::Set(_) => ValueType::Set,
            Self::SortedSet(_) => ValueType::SortedSet,
            Self::Extension(_) => ValueType::Extension,
        }
    }

    /// Returns the number of members. For a stream, this includes the pending entries of its consumer groups.
    /// For an extension value, it is the number of parts.
    pub fn len(&self) -> usize {
        match self {
            Self::List(list) => list.len(),
            Self::Stream(stream) => stream.len(),
            Self::Hash(hash) => hash.len(),
            Self::Set(set) => set.len(),
            Self::SortedSet(set) => set.len(),
            Self::Extension(value) => value.part_count(),
        }
    }

    /// Returns true if there are no members. Only streams and extension values can be stored while empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the name that OBJECT ENCODING reports.
    pub fn encoding_name(&self) -> &'static str {
        match self {
            Self::List(list) if list.is_quicklist() => "quicklist",
            Self::List(_) => "listpack",
            Self::Stream(_) => "stream",
            Self::Hash(hash) if hash.has_listpack_encoding() => "listpack",
            Self::Hash(_) => "hashtable",
            Self::Set(set) => set.encoding().name(),
            Self::SortedSet(set) if set.skiplist => "skiplist",
            Self::SortedSet(_) => "listpack",
            Self::Extension(_) => EXTENSION_ENCODING,
        }
    }

    /// Returns the hash, or `None` for another type.
    pub fn as_hash(&self) -> Option<&HashObject> {
        match self {
            Self::Hash(hash) => Some(hash),
            _ => None,
        }
    }

    /// Returns the number of hash fields with an expiry, or 0 for another type.
    pub fn volatile_field_count(&self) -> usize {
        match self {
            Self::Hash(hash) => hash.volatile_len(),
            _ => 0,
        }
    }

    /// Returns the memory usage in bytes, excluding the enum itself.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::List(list) => list.memory_bytes() - size_of_val(list),
            Self::Stream(stream) => stream.memory_bytes(),
            Self::Hash(hash) => hash.memory_bytes() - size_of_val(hash),
            Self::Set(set) => set.memory_bytes() - size_of_val(set),
            Self::SortedSet(set) => set.memory_bytes() - size_of_val(set),
            Self::Extension(value) => value.memory_bytes(),
        }
    }

    /// Returns true if the object is slow to serialize or copy.
    pub fn is_large(&self) -> bool {
        // Check the length first: for some types, `memory_bytes` has to visit every part.
        self.len() > LARGE_THRESHOLD_MEMBERS || self.memory_bytes() > LARGE_THRESHOLD_BYTES
    }

    /// Returns the value if it can share its memory with a snapshot.
    pub(crate) fn as_shareable(&self) -> Option<&dyn ExtensionValue> {
        match self {
            Self::Extension(value) if value.is_shareable() => Some(&**value),
            _ => None,
        }
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator, _hasher: &KeyHasher) -> Self {
        match self {
            Self::List(list) => Self::List(list.duplicate(slabs)),
            Self::Stream(stream) => Self::Stream(stream.clone()),
            Self::Hash(hash) => Self::Hash(hash.duplicate(slabs)),
            Self::Set(set) => Self::Set(set.duplicate(slabs)),
            Self::SortedSet(set) => Self::SortedSet(set.duplicate(slabs)),
            Self::Extension(value) => Self::Extension(value.duplicate()),
        }
    }

    /// Frees up to `budget` members. Returns true when all members and their containers are freed.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        match self {
            Self::List(list) => list.free_step(slabs, budget),
            Self::Stream(stream) => stream.free_step(budget),
            Self::Hash(hash) => hash.free_step(slabs, budget),
            Self::Set(set) => set.free_step(slabs, budget),
            Self::SortedSet(set) => set.free_step(slabs, budget),
            Self::Extension(value) => value.free_step(budget),
        }
    }

    /// Returns the sorted set, or `None` for another type.
    #[inline]
    pub fn as_sorted_set(&self) -> Option<&SortedSet> {
        match self {
            Self::SortedSet(set) => Some(set),
            _ => None,
        }
    }

    /// Returns the list, or `None` for another type.
    #[inline]
    pub fn as_list(&self) -> Option<&List> {
        match self {
            Self::List(list) => Some(list),
            _ => None,
        }
    }
}

impl<'a> ObjectMut<'a> {
    /// Returns the list and its allocator, or `None` for another type.
    #[inline]
    pub fn into_list(self) -> Option<(&'a mut List, &'a mut SlabAllocator)> {
        match self.object {
            Object::List(list) => Some((list, self.slabs)),
            _ => None,
        }
    }

    /// Returns the sorted set and its allocator, or `None` for another type.
    #[inline]
    pub fn into_sorted_set(self) -> Option<(&'a mut SortedSet, &'a mut SlabAllocator)> {
        match self.object {
            Object::SortedSet(set) => Some((set, self.slabs)),
            _ => None,
        }
    }

    /// Returns the hash and its allocator. Panics if the object is of another type.
    #[inline]
    pub fn expect_hash(&mut self) -> (&mut HashObject, &mut SlabAllocator) {
        match &mut *self.object {
            Object::Hash(hash) => (hash, self.slabs),
            other => panic!("expected a hash, found {other:?}"),
        }
    }

    /// Returns the set and its allocator. Panics if the object is of another type.
    #[inline]
    pub fn expect_set(&mut self) -> (&mut SetObject, &mut SlabAllocator) {
        match &mut *self.object {
            Object::Set(set) => (set, self.slabs),
            other => panic!("expected a set, found {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_variant_does_not_enlarge_objects() {
        #[expect(dead_code, reason = "only the size is used")]
        enum BuiltIn {
            List(List),
            Stream(Box<Stream>),
            Hash(HashObject),
            Set(SetObject),
            SortedSet(SortedSet),
        }
        assert_eq!(size_of::<Object>(), size_of::<BuiltIn>());
    }
}
