//! Read access to the sorted set stored at a key, in either its packed or its object representation.

use pycluster_protocol::CommandError;
use pycluster_store::collections::sorted_set::{
    Boundary, Direction, IndexIter, ScoredMember, SortedSet, packed,
};
use pycluster_store::keyspace::{Collection, HashedKey, Keys, ValueType};

/// A read-only view of a sorted set.
#[derive(Clone, Copy)]
pub(crate) enum ZsetRef<'a> {
    Packed(&'a [u8]),
    Object(&'a SortedSet),
}

impl<'a> ZsetRef<'a> {
    /// Views `collection` as a sorted set.
    #[inline]
    pub(crate) fn from_collection(collection: Collection<'a>) -> Option<Self> {
        match collection {
            Collection::Packed { bytes, .. } => Some(Self::Packed(bytes)),
            Collection::Object(object) => object.as_sorted_set().map(Self::Object),
        }
    }

    /// Looks up the sorted set at `key` for a read command.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(crate) fn read(keys: &'a mut Keys<'_>, key: &HashedKey<'_>) -> Result<Option<Self>, CommandError> {
        Ok(keys.collection(key, ValueType::SortedSet)?.and_then(Self::from_collection))
    }

    pub(crate) fn len(self) -> usize {
        match self {
            Self::Packed(bytes) => packed::count(bytes),
            Self::Object(set) => set.len(),
        }
    }

    /// Returns whether the set reports the `skiplist` encoding.
    pub(crate) fn is_skiplist(self) -> bool {
        matches!(self, Self::Object(set) if set.skiplist)
    }

    /// Returns the score of `member`, or `None` if it is not in the set.
    #[inline]
    pub(crate) fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Packed(bytes) => packed::find(bytes, member).map(|found| found.scored.score),
            Self::Object(set) => set.score(member),
        }
    }

    /// Returns the number of members that sort before `position`.
    pub(crate) fn rank(self, position: &Boundary<'_>) -> usize {
        match self {
            Self::Packed(bytes) => packed::locate(bytes, position).0,
            Self::Object(set) => set.rank(position),
        }
    }

    /// Iterates from `rank` in the given direction.
    pub(crate) fn iter(self, rank: usize, direction: Direction) -> ZsetIter<'a> {
        match (self, direction) {
            (Self::Packed(bytes), Direction::Ascending) => {
                let mut members = packed::members(bytes);
                if rank > 0 {
                    members.nth(rank - 1);
                }
                ZsetIter::Packed(members)
            }
            (Self::Packed(bytes), Direction::Descending) => {
                let members: Vec<_> =
                    packed::members(bytes).take(rank + 1).map(|found| found.scored).collect();
                ZsetIter::Reversed(members.into_iter().rev())
            }
            (Self::Object(set), _) => ZsetIter::Object(set.iter(rank, direction)),
        }
    }
}

/// Iterator over the members of a sorted set.
pub(crate) enum ZsetIter<'a> {
    Packed(packed::PackedMembers<'a>),
    Reversed(std::iter::Rev<std::vec::IntoIter<ScoredMember<'a>>>),
    Object(IndexIter<'a>),
}

impl<'a> Iterator for ZsetIter<'a> {
    type Item = ScoredMember<'a>;

    #[inline]
    fn next(&mut self) -> Option<ScoredMember<'a>> {
        match self {
            Self::Packed(members) => members.next().map(|found| found.scored),
            Self::Reversed(members) => members.next(),
            Self::Object(members) => members.next(),
        }
    }
}
