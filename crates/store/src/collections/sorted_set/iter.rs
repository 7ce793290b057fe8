//! Iteration over a sorted set in rank order.

use super::index::Index;
use super::leaf::Entry;
use super::record::ScoredMember;
use crate::keyspace::prefetch;

/// Number of records to prefetch ahead, because each one may be a cache miss.
const PREFETCH_DISTANCE: usize = 8;

/// The direction of iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Towards higher scores.
    Ascending,
    /// Towards lower scores.
    Descending,
}

/// Iterator over the members of an index, starting at a given rank.
pub struct IndexIter<'a> {
    index: &'a Index,
    /// The unvisited entries of the current leaf.
    rest: &'a [Entry],
    direction: Direction,
    /// The rank at which to continue in the next leaf, or `None` at the end.
    next_rank: Option<usize>,
}

impl<'a> IndexIter<'a> {
    /// Creates an iterator that starts with the member at `rank`.
    pub fn new(index: &'a Index, rank: usize, direction: Direction) -> Self {
        Self { index, rest: &[], direction, next_rank: Some(rank) }
    }

    fn advance_leaf(&mut self) -> Option<()> {
        let rank = self.next_rank.take()?;
        let (entries, index) = self.index.leaf_at(rank)?;
        match self.direction {
            Direction::Ascending => {
                self.rest = &entries[index..];
                self.next_rank = Some(rank + self.rest.len());
                self.rest.iter().take(PREFETCH_DISTANCE).for_each(|entry| prefetch(entry.record().as_ptr()));
            }
            Direction::Descending => {
                self.rest = &entries[..=index];
                self.next_rank = (rank + 1).checked_sub(self.rest.len() + 1);
                self.rest
                    .iter()
                    .rev()
                    .take(PREFETCH_DISTANCE)
                    .for_each(|entry| prefetch(entry.record().as_ptr()));
            }
        }
        Some(())
    }
}

impl<'a> Iterator for IndexIter<'a> {
    type Item = ScoredMember<'a>;

    #[inline]
    fn next(&mut self) -> Option<ScoredMember<'a>> {
        if self.rest.is_empty() {
            self.advance_leaf()?;
        }
        let (entry, rest, ahead) = match self.direction {
            Direction::Ascending => {
                let (entry, rest) = self.rest.split_first()?;
                (entry, rest, rest.get(PREFETCH_DISTANCE - 1))
            }
            Direction::Descending => {
                let (entry, rest) = self.rest.split_last()?;
                (entry, rest, rest.len().checked_sub(PREFETCH_DISTANCE).map(|index| &rest[index]))
            }
        };
        self.rest = rest;
        if let Some(ahead) = ahead {
            prefetch(ahead.record().as_ptr());
        }
        // SAFETY: indexed records are live, and the iterator borrows the index for `'a`, so they are not
        // modified.
        Some(unsafe { entry.read() })
    }
}
