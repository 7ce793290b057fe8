//! A small hash, copied out of its keyspace entry for modification. Names and values alternate, in insertion
//! order.

use pycluster_memory::SlabAllocator;

use super::{Field, HashLimits, HashObject, HashView};
use crate::collections::{Object, packed};
use crate::keyspace::{KeyHasher, PackedCollection, ValueType};

/// A packed hash in an owned buffer. Its fields cannot have an expiry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedHash {
    bytes: Vec<u8>,
    /// Whether OBJECT ENCODING reports `hashtable`.
    hashtable: bool,
}

impl PackedCollection for PackedHash {
    const VALUE_TYPE: ValueType = ValueType::Hash;

    fn unpack(bytes: &[u8], flag: bool) -> Self {
        Self { bytes: bytes.to_vec(), hashtable: flag }
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn type_specific_flag(&self) -> bool {
        self.hashtable
    }

    fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn to_object(&self, slabs: &mut SlabAllocator, hasher: &KeyHasher) -> Object {
        let mut object = HashObject::new(hasher, !self.hashtable);
        for Field { name, value, .. } in pairs(&self.bytes) {
            object.insert(slabs, name, value);
        }
        Object::Hash(object)
    }
}

impl PackedHash {
    /// Creates an empty hash.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes OBJECT ENCODING report `hashtable` from now on.
    pub fn set_hashtable_encoding(&mut self) {
        self.hashtable = true;
    }

    /// Returns a read-only view of the hash.
    #[inline]
    pub fn view(&self) -> HashView<'_> {
        HashView::from_packed(&self.bytes)
    }

    /// Sets a field. Returns true if the field is new.
    pub fn put(&mut self, name: &[u8], value: &[u8], limits: &HashLimits) -> bool {
        self.hashtable |= limits.is_too_long(name, value);
        let count = match packed::find(&self.bytes, name, 2) {
            Ok(found) => {
                let old = packed::element_at(&self.bytes, found.end).expect("a value follows every name");
                let range = old.start..old.end;
                replace_value(&mut self.bytes, range, value);
                return false;
            }
            Err(count) => count,
        };
        packed::push(&mut self.bytes, name);
        packed::push(&mut self.bytes, value);
        self.hashtable |= count >= limits.entries;
        true
    }

    /// Removes a field. Returns false if the field does not exist.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let Ok(found) = packed::find(&self.bytes, name, 2) else { return false };
        let old = packed::element_at(&self.bytes, found.end).expect("a value follows every name");
        let range = found.start..old.end;
        self.bytes.drain(range);
        true
    }
}

fn replace_value(bytes: &mut Vec<u8>, range: std::ops::Range<usize>, value: &[u8]) {
    let prefix = crate::collections::length::LengthPrefix::new(value.len());
    let prefix = prefix.as_bytes();
    if range.len() == prefix.len() + value.len() {
        bytes[range.start..range.start + prefix.len()].copy_from_slice(prefix);
        bytes[range.start + prefix.len()..range.end].copy_from_slice(value);
    } else {
        bytes.splice(range, prefix.iter().chain(value).copied());
    }
}

/// Returns the value of the field called `name` in a packed hash.
#[inline]
pub(super) fn get<'a>(bytes: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let found = packed::find(bytes, name, 2).ok()?;
    packed::element_at(bytes, found.end).map(|value| value.bytes)
}

/// Iterates over the fields of a packed hash.
#[inline]
pub(super) fn pairs(bytes: &[u8]) -> Pairs<'_> {
    Pairs(packed::elements(bytes))
}

/// Iterator over the fields of a packed hash.
#[derive(Clone, Debug)]
pub struct Pairs<'a>(packed::Elements<'a>);

impl<'a> Iterator for Pairs<'a> {
    type Item = Field<'a>;

    #[inline]
    fn next(&mut self) -> Option<Field<'a>> {
        let name = self.0.next()?.bytes;
        let value = self.0.next()?.bytes;
        Some(Field { name, value, expiry_ms: None })
    }
}
