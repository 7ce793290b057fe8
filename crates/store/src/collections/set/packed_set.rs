//! A small set, copied out of its keyspace entry for modification.
//!
//! The first byte selects the format: 0 for a packed sequence of members in insertion order, anything else
//! for an [`intset`].

use pycluster_memory::SlabAllocator;
use pycluster_resp::parse_i64;

use super::{Member, SetEncoding, SetLimits, SetObject, SetView, intset};
use crate::collections::{Object, packed};
use crate::keyspace::{KeyHasher, PackedCollection, ValueType};

/// The first byte of a packed set of arbitrary strings.
pub(crate) const STRINGS_TAG: u8 = 0;

/// A packed set in an owned buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedSet {
    bytes: Vec<u8>,
    /// Whether OBJECT ENCODING reports `hashtable`.
    hashtable: bool,
}

/// Returns the encoding that OBJECT ENCODING reports for a packed set.
pub(crate) fn packed_encoding(bytes: &[u8], hashtable: bool) -> SetEncoding {
    match (hashtable, bytes.first()) {
        (true, _) => SetEncoding::HashTable,
        (false, Some(&STRINGS_TAG)) => SetEncoding::ListPack,
        (false, _) => SetEncoding::IntSet,
    }
}

impl PackedCollection for PackedSet {
    const VALUE_TYPE: ValueType = ValueType::Set;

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
        self.bytes.len() == 1
    }

    fn to_object(&self, slabs: &mut SlabAllocator, hasher: &KeyHasher) -> Object {
        Object::Set(self.to_set_object(slabs, hasher))
    }
}

impl PackedSet {
    /// Creates an empty set.
    pub fn new(encoding: SetEncoding) -> Self {
        let bytes =
            if encoding == SetEncoding::IntSet { intset::EMPTY_INTSET.to_vec() } else { vec![STRINGS_TAG] };
        Self { bytes, hashtable: encoding == SetEncoding::HashTable }
    }

    /// Returns the encoding that OBJECT ENCODING reports.
    pub fn encoding(&self) -> SetEncoding {
        packed_encoding(&self.bytes, self.hashtable)
    }

    /// Sets the encoding that OBJECT ENCODING reports, converting an intset to strings if needed. Cannot
    /// convert strings to an intset.
    pub fn set_encoding(&mut self, encoding: SetEncoding) {
        if self.is_intset() && encoding != SetEncoding::IntSet {
            let mut bytes = vec![STRINGS_TAG];
            let mut digits = itoa::Buffer::new();
            self.view().members().for_each(|member| packed::push(&mut bytes, member.text(&mut digits)));
            self.bytes = bytes;
        }
        self.hashtable = encoding == SetEncoding::HashTable;
    }

    /// Returns a read-only view of the set.
    pub fn view(&self) -> SetView<'_> {
        SetView::from_packed(&self.bytes)
    }

    /// Copies the members into a [`SetObject`].
    pub(super) fn to_set_object(&self, slabs: &mut SlabAllocator, hasher: &KeyHasher) -> SetObject {
        let mut object = SetObject::new(hasher, self.encoding());
        let mut digits = itoa::Buffer::new();
        self.view().members().for_each(|member| object.insert(slabs, member.text(&mut digits)));
        object
    }

    fn is_intset(&self) -> bool {
        self.bytes[0] != STRINGS_TAG
    }

    /// Adds a member. Returns false if it was already present.
    pub fn add(&mut self, member: &[u8], limits: &SetLimits) -> bool {
        if self.is_intset() {
            let value = parse_i64(member);
            if value.is_some_and(|value| intset::contains(&self.bytes, value)) {
                return false;
            }
            let count = intset::len(&self.bytes);
            let encoding =
                SetEncoding::IntSet.after_adding(member, count, || max_digits(&self.bytes), limits);
            match value {
                Some(value) if encoding == SetEncoding::IntSet => {
                    return intset::insert(&mut self.bytes, value);
                }
                Some(value) => {
                    // Insert the integer in sorted order first, then convert to `hashtable`.
                    intset::insert(&mut self.bytes, value);
                    self.set_encoding(encoding);
                }
                None => {
                    self.set_encoding(encoding);
                    packed::push(&mut self.bytes, member);
                }
            }
            return true;
        }
        let Err(count) = packed::find(&self.bytes[1..], member, 1) else { return false };
        self.hashtable = self.encoding().after_adding(member, count, || 0, limits) == SetEncoding::HashTable;
        packed::push(&mut self.bytes, member);
        true
    }

    /// Removes a member. Returns false if it was not present.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        if self.is_intset() {
            return parse_i64(member).is_some_and(|value| intset::remove(&mut self.bytes, value));
        }
        let Ok(found) = packed::find(&self.bytes[1..], member, 1) else { return false };
        self.bytes.drain(1 + found.start..1 + found.end);
        true
    }

    /// Removes the members at `ranks`, which must be ascending, and passes each one to `visit`.
    pub fn remove_at_ranks(&mut self, ranks: &[usize], mut visit: impl FnMut(Member<'_>)) {
        let mut remaining = Self { bytes: vec![self.bytes[0]], hashtable: self.hashtable };
        let mut ranks = ranks.iter().copied().peekable();
        for (rank, member) in self.view().members().enumerate() {
            if ranks.next_if_eq(&rank).is_some() {
                visit(member);
                continue;
            }
            match member {
                Member::Text(text) => packed::push(&mut remaining.bytes, text),
                Member::Int(value) => {
                    let width = usize::from(self.bytes[0]);
                    remaining.bytes.extend_from_slice(&value.to_le_bytes()[..width]);
                }
            }
        }
        *self = remaining;
    }
}

/// Returns the decimal length of the longest integer in an intset.
fn max_digits(set: &[u8]) -> usize {
    let digits = |index| itoa::Buffer::new().format(intset::get(set, index)).len();
    match intset::len(set) {
        0 => 0,
        count => digits(0).max(digits(count - 1)),
    }
}
