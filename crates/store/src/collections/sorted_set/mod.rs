//! The sorted set data type. A hash table finds records by member, and a B+tree over the same records finds
//! them by rank or score.
//!
//! A sorted set of up to [`PACKED_BYTES_MAX`](super::PACKED_BYTES_MAX) bytes is stored inline in its keyspace
//! entry instead; see [`packed`].

mod boundary;
mod index;
mod inner;
mod iter;
mod leaf;
pub mod packed;
mod record;
mod relocate;

pub use boundary::Boundary;
pub use iter::{Direction, IndexIter};
pub use record::ScoredMember;
pub(crate) use record::ScoredRecord;

use pycluster_memory::SlabAllocator;

use super::{Record, RecordTable};
use crate::keyspace::KeyHasher;
use index::Index;

/// A sorted set that is stored outside its keyspace entry. Dropping it leaks the records; free them with
/// [`SortedSet::free_step`].
pub struct SortedSet {
    table: RecordTable<ScoredRecord>,
    index: Index,
    /// Whether OBJECT ENCODING reports `skiplist` instead of `listpack`.
    pub skiplist: bool,
}

impl SortedSet {
    /// Creates an empty sorted set.
    pub fn new(hasher: &KeyHasher, skiplist: bool) -> Self {
        Self { table: RecordTable::new(hasher), index: Index::EMPTY, skiplist }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let own_bytes = size_of::<Self>() - size_of_val(&self.table);
        own_bytes + self.index.memory_bytes() + self.table.memory_bytes()
    }

    /// Returns the score of `member`.
    #[inline]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.table.find(member).map(|record| record.score)
    }

    /// Calls `decide` with the member's current score, if any, and stores the score that `decide` returns. If
    /// `decide` returns `None`, nothing changes.
    #[inline]
    pub fn update(
        &mut self,
        slabs: &mut SlabAllocator,
        member: &[u8],
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) {
        let Some(cell) = self.table.find_cell(member) else {
            if let Some(score) = decide(None) {
                self.insert(slabs, ScoredMember { score, member });
            }
            return;
        };
        // SAFETY: `cell` was just found in the table, so it points to a live record. Only the score is copied
        // out.
        let old = unsafe { ScoredRecord::read(cell) }.score;
        if let Some(score) = decide(Some(old))
            && (score != old || score.is_sign_negative() != old.is_sign_negative())
        {
            // SAFETY: every record in the table is also in the index, and `&mut self` rules out other
            // references to it.
            unsafe { self.index.set_score(slabs, cell.pointer(), score) };
        }
    }

    /// Inserts a member, which must not be present yet.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, new: ScoredMember<'_>) {
        let cell = self.table.insert(slabs, new);
        // SAFETY: the record was just allocated, so it is live and not indexed yet. The record is only
        // modified through the index, and the index never reads a freed record.
        unsafe { self.index.insert(slabs, cell.pointer()) };
    }

    /// Removes a member and returns its score.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, member: &[u8]) -> Option<f64> {
        let record = self.table.find(member)?;
        let (score, rank) = (record.score, self.index.rank(&Boundary::At(record)));
        self.index.remove(slabs, rank);
        self.table.remove(slabs, member);
        Some(score)
    }

    /// Removes the members with ranks `rank..rank + count` in the order given by `direction`, passing each
    /// one to `visit` first.
    pub fn remove_range(
        &mut self,
        slabs: &mut SlabAllocator,
        rank: usize,
        count: usize,
        direction: Direction,
        mut visit: impl FnMut(ScoredMember<'_>),
    ) {
        let mut member = Vec::new();
        for step in 0..count {
            let next = if direction == Direction::Ascending { rank } else { rank + count - 1 - step };
            let Some(record) = self.index.nth(next) else { return };
            visit(record);
            // Copy the member, because `table.remove` frees the record that holds the member.
            member.clear();
            member.extend_from_slice(record.member);
            self.index.remove(slabs, next);
            self.table.remove(slabs, &member);
        }
    }

    /// Returns the number of members before `boundary`.
    pub fn rank(&self, boundary: &Boundary<'_>) -> usize {
        self.index.rank(boundary)
    }

    /// Iterates over the members, starting at `rank`.
    pub fn iter(&self, rank: usize, direction: Direction) -> IndexIter<'_> {
        IndexIter::new(&self.index, rank, direction)
    }

    /// Returns the member at `rank`.
    pub fn nth(&self, rank: usize) -> Option<ScoredMember<'_>> {
        self.index.nth(rank)
    }

    /// Runs one ZSCAN step. See [`RecordTable::scan`].
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, visit: impl FnMut(ScoredMember<'a>)) -> u64 {
        self.table.scan(cursor, count, visit)
    }

    /// Visits the next batch of members. See `RecordTable::scan_batch`.
    pub fn scan_batch<'a>(&'a self, cursor: u64, visit: impl FnMut(ScoredMember<'a>)) -> u64 {
        self.table.scan_batch(cursor, visit)
    }

    /// Iterates over all members in an unspecified order.
    pub fn members(&self) -> impl Iterator<Item = ScoredMember<'_>> {
        self.table.iter()
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator) -> Self {
        let mut copy = Self::new(self.table.hasher(), self.skiplist);
        self.iter(0, Direction::Ascending).for_each(|member| copy.insert(slabs, member));
        copy
    }

    /// Frees up to `budget` members. Returns true when all members are freed. After the first call, the set
    /// must not be used for anything else.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        // Freeing index nodes does not read the records, so the records can be freed first.
        self.table.free_step(slabs, budget) & self.index.free_step(slabs, budget)
    }
}

impl std::fmt::Debug for SortedSet {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SortedSet {{ {} members }}", self.len())
    }
}
