//! A read-only view of a hash in either representation.

use super::packed_hash::{Pairs, get, pairs};
use super::{Field, HashObject};
use crate::collections::{Object, Records, packed};
use crate::keyspace::Collection;

/// A read-only view of a stored hash at a fixed time. Expired fields are hidden unless a method states
/// otherwise.
#[derive(Clone, Copy, Debug)]
pub struct HashView<'a> {
    repr: Repr<'a>,
    now_ms: i64,
}

#[derive(Clone, Copy, Debug)]
enum Repr<'a> {
    Packed(&'a [u8]),
    Object(&'a HashObject),
}

impl<'a> HashView<'a> {
    /// Creates a view of a hash. Panics if the collection is of another type.
    #[inline]
    pub fn new(collection: Collection<'a>, now_ms: i64) -> Self {
        let repr = match collection {
            Collection::Packed { bytes, .. } => Repr::Packed(bytes),
            Collection::Object(Object::Hash(hash)) => Repr::Object(hash),
            Collection::Object(_) => panic!("HashView requires a hash"),
        };
        Self { repr, now_ms }
    }

    /// Creates a view of a packed hash.
    pub(super) fn from_packed(bytes: &'a [u8]) -> Self {
        Self { repr: Repr::Packed(bytes), now_ms: 0 }
    }

    /// Returns true if the fields are in a hash table, which supports fast access by rank.
    pub fn is_large(&self) -> bool {
        matches!(self.repr, Repr::Object(_))
    }

    /// Returns the number of fields, including expired ones that have not been removed yet.
    pub fn len(&self) -> usize {
        match self.repr {
            Repr::Packed(bytes) => packed::count(bytes) / 2,
            Repr::Object(hash) => hash.len(),
        }
    }

    /// Returns true if the hash has no fields, not even expired ones.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the field called `name`. For a packed hash, the `name` of the result is empty.
    #[inline]
    pub fn field(&self, name: &[u8]) -> Option<Field<'a>> {
        match self.repr {
            Repr::Packed(bytes) => get(bytes, name).map(|value| Field { name: &[], value, expiry_ms: None }),
            Repr::Object(hash) => hash.field(name, self.now_ms),
        }
    }

    /// Returns the value of the field called `name`.
    #[inline]
    pub fn value(&self, name: &[u8]) -> Option<&'a [u8]> {
        self.field(name).map(|field| field.value)
    }

    /// Returns true if `len` may include expired fields.
    #[inline]
    pub fn may_have_expired_fields(&self) -> bool {
        match self.repr {
            Repr::Packed(_) => false,
            Repr::Object(hash) => hash.may_have_expired_fields(self.now_ms),
        }
    }

    /// Iterates over all fields. A packed hash yields them in insertion order.
    #[inline]
    pub fn fields(&self) -> Fields<'a> {
        match self.repr {
            Repr::Packed(bytes) => Fields::Packed(pairs(bytes)),
            Repr::Object(hash) => Fields::Object {
                records: hash.records(),
                now_ms: self.now_ms,
                all: !self.may_have_expired_fields(),
            },
        }
    }

    /// Returns the field at `rank` in an unspecified order, or `None` if it has expired. Requires
    /// `rank < len()`.
    pub fn nth(&self, rank: usize) -> Option<Field<'a>> {
        match self.repr {
            Repr::Packed(bytes) => pairs(bytes).nth(rank),
            Repr::Object(hash) => hash.nth(rank).filter(|field| !field.is_expired(self.now_ms)),
        }
    }

    /// Runs one HSCAN step: visits about `count` fields starting at `cursor`, or all fields if the hash is
    /// small. Returns the next cursor, or 0 when the scan is complete.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(Field<'a>)) -> u64 {
        match self.repr {
            Repr::Object(hash) if !hash.has_listpack_encoding() => hash.scan(cursor, count, |field| {
                if !field.is_expired(self.now_ms) {
                    visit(field);
                }
            }),
            _ => {
                self.fields().for_each(visit);
                0
            }
        }
    }
}

/// Iterator over the fields of a hash.
pub enum Fields<'a> {
    Packed(Pairs<'a>),
    /// `all` is true if no field has expired, so the expiry check can be skipped.
    Object {
        records: Records<'a, super::FieldRecord>,
        now_ms: i64,
        all: bool,
    },
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    #[inline]
    fn next(&mut self) -> Option<Field<'a>> {
        match self {
            Self::Packed(pairs) => pairs.next(),
            Self::Object { records, now_ms, all } => records.find(|field| *all || !field.is_expired(*now_ms)),
        }
    }
}
