//! The representation of a large set.

use pycluster_hashing::Rng;
use pycluster_memory::SlabAllocator;

use super::{MemberRecord, SetEncoding, SetLimits};
use crate::collections::{RecordTable, Records};
use crate::keyspace::KeyHasher;

/// A set whose members are slab-allocated records in a hash table. Integers are stored as strings.
pub struct SetObject {
    members: RecordTable<MemberRecord>,
    encoding: SetEncoding,
}

impl SetObject {
    /// Creates an empty set.
    pub fn new(hasher: &KeyHasher, encoding: SetEncoding) -> Self {
        Self { members: RecordTable::new(hasher), encoding }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the encoding that OBJECT ENCODING reports.
    pub fn encoding(&self) -> SetEncoding {
        self.encoding
    }

    /// Sets the encoding that OBJECT ENCODING reports.
    pub fn set_encoding(&mut self, encoding: SetEncoding) {
        self.encoding = encoding;
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() - size_of_val(&self.members) + self.members.memory_bytes()
    }

    /// See [`Object::relocate`](crate::collections::Object::relocate).
    pub(crate) fn relocate(&mut self, slabs: &mut SlabAllocator, cursor: u64) -> Option<u64> {
        self.members.relocate(slabs, cursor, |_| ())
    }

    /// Returns true if the set contains `member`.
    #[inline]
    pub fn contains(&self, member: &[u8]) -> bool {
        self.members.contains(member)
    }

    /// Iterates over all members.
    #[inline]
    pub fn records(&self) -> Records<'_, MemberRecord> {
        self.members.iter()
    }

    /// Returns the member at `rank` in table order.
    pub fn nth(&self, rank: usize) -> Option<&[u8]> {
        self.members.nth(rank)
    }

    /// Returns a uniformly random member, or `None` if the set is empty.
    pub fn random(&self, rng: &mut Rng) -> Option<&[u8]> {
        self.members.random(rng)
    }

    /// Runs one scan step. See [`RecordTable::scan`].
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, visit: impl FnMut(&'a [u8])) -> u64 {
        self.members.scan(cursor, count, visit)
    }

    /// Visits the next batch of members. See `RecordTable::scan_batch`.
    pub fn scan_batch<'a>(&'a self, cursor: u64, visit: impl FnMut(&'a [u8])) -> u64 {
        self.members.scan_batch(cursor, visit)
    }

    /// Inserts a member without updating the encoding. The member must not be present yet.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, member: &[u8]) {
        self.members.insert(slabs, member);
    }

    /// Adds a member. Returns false if it was already present.
    #[inline]
    pub fn add(&mut self, slabs: &mut SlabAllocator, member: &[u8], limits: &SetLimits) -> bool {
        let new = self.members.insert_if_missing(slabs, member);
        if new && self.encoding != SetEncoding::HashTable {
            let old_len = self.len() - 1;
            let max_digits =
                || self.members.iter().filter(|other| *other != member).map(<[u8]>::len).max().unwrap_or(0);
            self.encoding = self.encoding.after_adding(member, old_len, max_digits, limits);
        }
        new
    }

    /// Removes a member. Returns false if it was not present.
    #[inline]
    pub fn remove(&mut self, slabs: &mut SlabAllocator, member: &[u8]) -> bool {
        self.members.remove(slabs, member)
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator) -> Self {
        Self { members: self.members.duplicate(slabs), encoding: self.encoding }
    }

    /// Frees up to `budget` members. Returns true when all members are freed.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        self.members.free_step(slabs, budget)
    }
}

impl std::fmt::Debug for SetObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SetObject({} members, {})", self.len(), self.encoding.name())
    }
}
