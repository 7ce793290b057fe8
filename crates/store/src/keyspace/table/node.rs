//! The nodes of a table. Each is either a segment or a directory of 16 nodes.

use std::ptr::NonNull;

use pycluster_memory::SlabAllocator;

use crate::keyspace::cell::{Cell, ORDER_BITS};
use crate::keyspace::prefetch::prefetch;
use crate::keyspace::segment::Segment;

/// Hash bits consumed per directory level, and the resulting number of children.
pub(super) const FAN_OUT_BITS: u32 = 4;
pub(super) const FAN_OUT: usize = 1 << FAN_OUT_BITS;

/// Maximum directory depth. Segments at this depth do not split; 16^6 full segments would not fit in memory
/// anyway.
pub(super) const LEVELS_MAX: u32 = 6;

const TAG_BITS: u32 = 16;
const _: () = assert!(ORDER_BITS == LEVELS_MAX * FAN_OUT_BITS + TAG_BITS);

/// A subtree of a table.
pub(super) enum Node {
    Segment(Segment),
    Directory(NonNull<Directory>),
}

/// An inner node: 16 children and their total cell counts.
pub(super) struct Directory {
    pub(super) total: u32,
    pub(super) volatile: u32,
    /// For each child, a lower bound on the expiry times of its records.
    pub(super) earliest_ms: [i64; FAN_OUT],
    pub(super) children: [Node; FAN_OUT],
}

/// Selects which cells to count or visit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CellFilter {
    All,
    Volatile,
}

/// Returns the index of the child that `hash` belongs to in a directory at `level`.
#[inline]
pub(super) fn child_index(hash: u64, level: u32) -> usize {
    (hash >> (64 - FAN_OUT_BITS * (level + 1))) as usize % FAN_OUT
}

impl Node {
    /// Returns the directory, or `None` for a segment.
    #[inline]
    pub(super) fn directory(&self) -> Option<&Directory> {
        match self {
            Node::Segment(_) => None,
            // SAFETY: a directory node owns its live `Directory`, and the result borrows `self`, so the
            // directory cannot be modified or freed in the meantime.
            Node::Directory(directory) => Some(unsafe { directory.as_ref() }),
        }
    }

    /// Returns the directory for modification, or `None` for a segment.
    #[inline]
    pub(super) fn directory_mut(&mut self) -> Option<&mut Directory> {
        match self {
            Node::Segment(_) => None,
            // SAFETY: a directory node holds the only pointer to its live `Directory`, and the result borrows
            // `self` mutably.
            Node::Directory(directory) => Some(unsafe { directory.as_mut() }),
        }
    }

    #[inline]
    pub(super) fn count(&self, filter: CellFilter) -> usize {
        match (self, filter) {
            (Node::Segment(segment), CellFilter::All) => segment.len(),
            (Node::Segment(segment), CellFilter::Volatile) => segment.volatile_len(),
            (Node::Directory(_), _) => self.directory().map_or(0, |directory| directory.count(filter)),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Node::Segment(segment) => segment.memory_bytes(),
            Node::Directory(_) => {
                let children = self.directory().into_iter().flat_map(|directory| &directory.children);
                size_of::<Directory>() + children.map(Node::memory_bytes).sum::<usize>()
            }
        }
    }

    /// Splits a full segment into a directory. The cells are distributed in order, so each child is already
    /// sorted.
    #[cold]
    pub(super) fn split(&mut self, slabs: &mut SlabAllocator, level: u32, rehash: &impl Fn(Cell) -> u64) {
        let Node::Segment(segment) = self else { return };
        let mut parts: [Vec<Cell>; FAN_OUT] = Default::default();
        for &cell in segment.cells() {
            // Rehashing reads every record, so prefetch them all first to overlap the cache misses.
            prefetch(cell.pointer().as_ptr());
        }
        for &cell in segment.cells() {
            parts[child_index(rehash(cell), level)].push(cell);
        }
        let segments = parts.map(|part| Segment::from_sorted(slabs, &part));
        let directory = Directory {
            total: segment.len() as u32,
            volatile: segment.volatile_len() as u32,
            earliest_ms: segments.each_ref().map(Node::initial_bound_ms),
            children: segments.map(Node::Segment),
        };
        segment.clear(slabs);
        let block = slabs.allocate(size_of::<Directory>()).cast::<Directory>();
        // SAFETY: the block was just allocated with the size of a `Directory`, and slab blocks are 8-byte
        // aligned, as `Directory` requires.
        unsafe { block.write(directory) };
        *self = Node::Directory(block);
    }

    /// Replaces an empty directory with an empty segment.
    fn collapse_if_empty(&mut self, slabs: &mut SlabAllocator) {
        let Node::Directory(block) = *self else { return };
        if self.count(CellFilter::All) == 0 {
            // All children are empty segments, which own no memory, because a child collapses before its
            // parent does.
            *self = Node::Segment(Segment::EMPTY);
            // SAFETY: `split` allocated the block from `slabs` with this size, and the only pointer to it was
            // just overwritten.
            unsafe { slabs.free(block.cast(), size_of::<Directory>()) };
        }
    }

    pub(super) fn remove(
        &mut self,
        slabs: &mut SlabAllocator,
        level: u32,
        hash: u64,
        matches: &mut impl FnMut(Cell) -> bool,
    ) -> Option<Cell> {
        let directory = match self {
            Node::Segment(segment) => {
                let index = segment.position(hash, matches)?;
                return Some(segment.remove(slabs, index));
            }
            Node::Directory(_) => self.directory_mut()?,
        };
        let cell = directory.children[child_index(hash, level)].remove(slabs, level + 1, hash, matches)?;
        directory.record_removal(cell);
        self.collapse_if_empty(slabs);
        Some(cell)
    }

    pub(super) fn pop(&mut self, slabs: &mut SlabAllocator) -> Option<Cell> {
        let directory = match self {
            Node::Segment(segment) => return segment.pop(slabs),
            Node::Directory(_) => self.directory_mut()?,
        };
        let child = directory.children.iter_mut().rev().find(|child| child.count(CellFilter::All) > 0)?;
        let cell = child.pop(slabs)?;
        directory.record_removal(cell);
        self.collapse_if_empty(slabs);
        Some(cell)
    }

    pub(super) fn clear(
        &mut self,
        slabs: &mut SlabAllocator,
        visit: &mut impl FnMut(&mut SlabAllocator, Cell),
    ) {
        match self {
            Node::Segment(segment) => {
                for &cell in segment.cells() {
                    visit(slabs, cell);
                }
                segment.clear(slabs);
            }
            Node::Directory(_) => {
                if let Some(directory) = self.directory_mut() {
                    directory.children.iter_mut().for_each(|child| child.clear(slabs, visit));
                    directory.total = 0;
                    directory.volatile = 0;
                }
                self.collapse_if_empty(slabs);
            }
        }
    }
}

impl Directory {
    #[inline]
    fn count(&self, filter: CellFilter) -> usize {
        match filter {
            CellFilter::All => self.total as usize,
            CellFilter::Volatile => self.volatile as usize,
        }
    }

    /// Updates the counts for a cell that was removed from a child.
    fn record_removal(&mut self, cell: Cell) {
        self.total -= 1;
        self.volatile -= u32::from(cell.is_volatile());
    }
}
