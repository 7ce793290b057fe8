//! A read-only view of a set in either representation.

use pycluster_resp::parse_i64;

use super::packed_set::STRINGS_TAG;
use super::{MemberRecord, SetEncoding, SetObject, intset, packed_encoding};
use crate::collections::{Object, Records, packed};
use crate::keyspace::Collection;

/// A set member in its stored form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Member<'a> {
    Text(&'a [u8]),
    Int(i64),
}

impl<'a> Member<'a> {
    /// Returns the member as a byte string. An integer is formatted into `digits`.
    #[inline]
    pub fn text<'b>(self, digits: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match self {
            Self::Text(text) => text,
            Self::Int(value) => digits.format(value).as_bytes(),
        }
    }

    /// Returns the member as an integer, if it is a canonical integer.
    pub fn as_integer(self) -> Option<i64> {
        match self {
            Self::Text(text) => parse_i64(text),
            Self::Int(value) => Some(value),
        }
    }
}

/// A read-only view of a stored set.
#[derive(Clone, Copy, Debug)]
pub enum SetView<'a> {
    /// An intset.
    Ints(&'a [u8]),
    /// A packed sequence.
    Members(&'a [u8]),
    Object(&'a SetObject),
}

impl<'a> SetView<'a> {
    /// Creates a view of a set. Panics if the collection is of another type.
    #[inline]
    pub fn new(collection: Collection<'a>) -> Self {
        match collection {
            Collection::Packed { bytes, .. } => Self::from_packed(bytes),
            Collection::Object(Object::Set(set)) => Self::Object(set),
            Collection::Object(_) => panic!("SetView requires a set"),
        }
    }

    #[inline]
    pub(super) fn from_packed(bytes: &'a [u8]) -> Self {
        if bytes[0] == STRINGS_TAG { Self::Members(&bytes[1..]) } else { Self::Ints(bytes) }
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Ints(set) => intset::len(set),
            Self::Members(bytes) => packed::count(bytes),
            Self::Object(set) => set.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true if the set contains `member`.
    #[inline]
    pub fn contains(&self, member: &[u8]) -> bool {
        match self {
            Self::Ints(set) => parse_i64(member).is_some_and(|value| intset::contains(set, value)),
            Self::Members(bytes) => packed::find(bytes, member, 1).is_ok(),
            Self::Object(set) => set.contains(member),
        }
    }

    /// Like `contains`, for a member taken from another set. Avoids formatting when both sets are intsets.
    #[inline]
    pub fn contains_member(&self, member: Member<'_>) -> bool {
        match (self, member) {
            (Self::Ints(set), Member::Int(value)) => intset::contains(set, value),
            _ => self.contains(member.text(&mut itoa::Buffer::new())),
        }
    }

    /// Iterates over all members. An intset yields them in ascending order. Any other packed set yields them
    /// in insertion order.
    #[inline]
    pub fn members(&self) -> Members<'a> {
        match *self {
            Self::Ints(set) => Members::Ints { set, index: 0 },
            Self::Members(bytes) => Members::Packed(packed::elements(bytes)),
            Self::Object(set) => Members::Object(set.records()),
        }
    }

    /// Returns the member at `rank` in an unspecified order. Requires `rank < len()`.
    pub fn nth(&self, rank: usize) -> Option<Member<'a>> {
        match *self {
            Self::Ints(set) => (rank < intset::len(set)).then(|| Member::Int(intset::get(set, rank))),
            Self::Members(bytes) => packed::nth(bytes, rank).map(|element| Member::Text(element.bytes)),
            Self::Object(set) => set.nth(rank).map(Member::Text),
        }
    }

    /// Runs one SSCAN step: visits about `count` members starting at `cursor`, or all members if the set is
    /// small. Returns the next cursor, or 0 when the scan is complete.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(Member<'a>)) -> u64 {
        match self {
            Self::Object(set) if set.encoding() == SetEncoding::HashTable => {
                set.scan(cursor, count, |member| visit(Member::Text(member)))
            }
            _ => {
                self.members().for_each(visit);
                0
            }
        }
    }
}

/// Returns the encoding that OBJECT ENCODING reports for a stored set. Panics if the collection is of another
/// type.
pub fn encoding_of(collection: Collection<'_>) -> SetEncoding {
    match collection {
        Collection::Packed { bytes, flag } => packed_encoding(bytes, flag),
        Collection::Object(Object::Set(set)) => set.encoding(),
        Collection::Object(_) => panic!("encoding_of requires a set"),
    }
}

/// Iterator over the members of a set.
pub enum Members<'a> {
    Ints { set: &'a [u8], index: usize },
    Packed(packed::Elements<'a>),
    Object(Records<'a, MemberRecord>),
}

impl<'a> Iterator for Members<'a> {
    type Item = Member<'a>;

    #[inline]
    fn next(&mut self) -> Option<Member<'a>> {
        match self {
            Self::Ints { set, index } => {
                let value = (*index < intset::len(set)).then(|| Member::Int(intset::get(set, *index)));
                *index += 1;
                value
            }
            Self::Packed(elements) => elements.next().map(|element| Member::Text(element.bytes)),
            Self::Object(records) => records.next().map(Member::Text),
        }
    }
}
