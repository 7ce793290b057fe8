//! A hash table of cells that grows without ever moving more than one segment's cells.
//!
//! A small table is a single [`Segment`]. A full segment splits into a directory of 16 segments, indexed by
//! the next four bits from the top of the hash, and each of those can split in turn. Therefore no operation
//! costs more than an operation on a single segment, and there is no table-wide rehashing.
//!
//! Cells are ordered by hash prefix and then by tag, and a background scan keeps a position in that order.
//! Insertions, removals and splits never make a scan miss a cell. A split can move an already visited cell to
//! a later segment, where it is visited again. Segments are never merged, because that
//! could move cells behind the cursor. A directory is freed only when it is empty.

mod expiry;
mod hash_order;
mod node;
mod relocate;
mod scan;

use pycluster_memory::SlabAllocator;

use super::cell::{Cell, ORDER_BITS, sort_key_of, tag_of};
use super::segment::Segment;
use node::{CellFilter, FAN_OUT_BITS, LEVELS_MAX, Node, child_index};

/// Number of cells at which the next insertion splits a segment.
pub(crate) const SEGMENT_CELLS_MAX: usize = 512;

/// A hash table of cells, 16 bytes when empty. The caller owns the records that the cells point to, and
/// passes in the allocator. Dropping a table without calling [`Table::clear`] leaks its arrays.
pub struct Table(Node);

const _: () = assert!(size_of::<Table>() == 16);

impl Table {
    pub const EMPTY: Table = Table(Node::Segment(Segment::EMPTY));

    /// Returns the number of cells.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.count(CellFilter::All)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of cells with the volatile flag.
    #[inline]
    pub fn volatile_len(&self) -> usize {
        self.0.count(CellFilter::Volatile)
    }

    /// Returns the memory used by the table's arrays and directories, excluding the records.
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    /// Returns the cell that has the tag of `hash` and satisfies `matches`.
    #[inline]
    pub fn find(&self, hash: u64, matches: impl FnMut(Cell) -> bool) -> Option<Cell> {
        let segment = self.segment_of(hash);
        segment.position(hash, matches).map(|index| segment.cells()[index])
    }

    /// Returns the scan position of `hash`, whether or not it is in the table. A scan has passed the hash
    /// once the scan's cursor is greater than this position.
    pub(crate) fn scan_position(&self, hash: u64) -> u64 {
        let (mut node, mut level) = (&self.0, 0);
        while let Some(directory) = node.directory() {
            node = &directory.children[child_index(hash, level)];
            level += 1;
        }
        // Cells within a segment are ordered by tag only, so clear the bits between the segment's prefix and
        // the tag.
        let low_bits = ORDER_BITS - FAN_OUT_BITS * level;
        sort_key_of(hash) >> low_bits << low_bits | u64::from(tag_of(hash))
    }

    /// Returns the address at which a lookup of `hash` starts probing, for prefetching.
    #[inline]
    pub(crate) fn probe_address(&self, hash: u64) -> *const u8 {
        self.segment_of(hash).probe_address(hash)
    }

    /// Prefetches the cells that inserting `hash` will shift.
    #[inline]
    pub fn prefetch_insert(&self, hash: u64) {
        self.segment_of(hash).prefetch_insert(hash);
    }

    /// Inserts a cell whose record must not be in the table. `rehash` returns the hash of an existing record,
    /// for splits.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, hash: u64, cell: Cell, rehash: impl Fn(Cell) -> u64) {
        let mut node = &mut self.0;
        let mut level = 0;
        loop {
            if let Node::Segment(segment) = node {
                if segment.len() < SEGMENT_CELLS_MAX || level == LEVELS_MAX {
                    return segment.insert(slabs, cell);
                }
                node.split(slabs, level, &rehash);
            }
            if let Node::Directory(directory) = node {
                // SAFETY: a directory node holds the only pointer to its live `Directory`, and the node is
                // reached through `&mut self`, so the access is exclusive.
                let directory = unsafe { directory.as_mut() };
                directory.total += 1;
                directory.volatile += u32::from(cell.is_volatile());
                node = &mut directory.children[child_index(hash, level)];
                level += 1;
            }
        }
    }

    /// Removes and returns the cell that has the tag of `hash` and satisfies `matches`.
    pub fn remove(
        &mut self,
        slabs: &mut SlabAllocator,
        hash: u64,
        mut matches: impl FnMut(Cell) -> bool,
    ) -> Option<Cell> {
        self.0.remove(slabs, 0, hash, &mut matches)
    }

    /// Replaces the matching cell with the result of `modify`, which may alter the pointer and flags but not
    /// the tag. Returns the new cell.
    #[inline]
    pub fn update(
        &mut self,
        hash: u64,
        matches: impl FnMut(Cell) -> bool,
        modify: impl FnOnce(Cell) -> Cell,
    ) -> Option<Cell> {
        let segment = self.segment_of_mut(hash);
        let index = segment.position(hash, matches)?;
        let old = segment.cells()[index];
        let new = modify(old);
        if new != old {
            segment.replace(index, new);
            if new.is_volatile() != old.is_volatile() {
                self.adjust_volatile_count(hash, new.is_volatile());
            }
        }
        Some(new)
    }

    /// Removes and returns an arbitrary cell.
    pub fn pop(&mut self, slabs: &mut SlabAllocator) -> Option<Cell> {
        self.0.pop(slabs)
    }

    /// Calls `visit` on every cell so that it can free the record, and frees all arrays.
    pub fn clear(&mut self, slabs: &mut SlabAllocator, mut visit: impl FnMut(&mut SlabAllocator, Cell)) {
        self.0.clear(slabs, &mut visit);
    }

    /// Returns the cell at `rank` in table order, if `rank < len()`. A uniformly random rank gives a
    /// uniformly random cell.
    pub fn nth(&self, rank: usize) -> Option<Cell> {
        let mut found = None;
        self.0.walk(&mut { rank }, CellFilter::All, &mut 1, &mut |cell| found = Some(cell));
        found
    }

    /// Visits up to `remaining` cells in order, starting at `rank`, and subtracts the number visited from
    /// `remaining`.
    pub fn walk(&self, rank: usize, remaining: &mut usize, visit: &mut dyn FnMut(Cell)) {
        self.0.walk(&mut { rank }, CellFilter::All, remaining, visit);
    }

    /// Like `walk`, but only for volatile cells.
    pub(crate) fn walk_volatile(&self, rank: usize, remaining: &mut usize, visit: &mut dyn FnMut(Cell)) {
        self.0.walk(&mut { rank }, CellFilter::Volatile, remaining, visit);
    }

    /// Visits about `budget` cells in order, starting at position `from`, and subtracts the number visited
    /// from `budget`. Cells with the same tag are always visited together.
    ///
    /// Returns the position to resume from, or `None` at the end. If a cell stays in the table from a scan's
    /// first call (`from` is 0) to its last call, the cell is visited at least once, regardless of other
    /// insertions and removals.
    pub fn scan(&self, from: u64, budget: &mut usize, visit: &mut dyn FnMut(Cell)) -> Option<u64> {
        self.0.scan(0, 0, from, CellFilter::All, budget, visit)
    }

    /// Like `scan`, but only for volatile cells. Segments without volatile cells do not use up the budget.
    pub fn scan_volatile(&self, from: u64, budget: &mut usize, visit: &mut dyn FnMut(Cell)) -> Option<u64> {
        self.0.scan(0, 0, from, CellFilter::Volatile, budget, visit)
    }

    /// Records that the volatile record with this hash expires at `expiry_ms` (Unix time). Call this whenever
    /// an expiry is set, after the cell is inserted; otherwise [`due`](Self::due) will not find the record.
    #[inline]
    pub(crate) fn record_expiry(&mut self, hash: u64, expiry_ms: i64) {
        self.0.record_expiry(hash, expiry_ms);
    }

    /// Visits up to `budget` expired cells, using `expiry_ms` to read their expiry times. The caller must
    /// remove them. Returns a lower bound on the expiry times of the remaining cells.
    pub(crate) fn visit_expired(
        &mut self,
        now_ms: i64,
        mut budget: usize,
        expiry_ms: impl Fn(Cell) -> i64,
        mut visit: impl FnMut(Cell),
    ) -> i64 {
        self.0.visit_expired(now_ms, &mut budget, &expiry_ms, &mut visit)
    }

    /// Increments or decrements the volatile count of each directory on the path to the segment of `hash`.
    fn adjust_volatile_count(&mut self, hash: u64, increment: bool) {
        let mut node = &mut self.0;
        let mut level = 0;
        while let Some(directory) = node.directory_mut() {
            directory.volatile = if increment { directory.volatile + 1 } else { directory.volatile - 1 };
            node = &mut directory.children[child_index(hash, level)];
            level += 1;
        }
    }

    #[inline]
    fn segment_of_mut(&mut self, hash: u64) -> &mut Segment {
        let mut node = &mut self.0;
        let mut level = 0;
        loop {
            match node {
                Node::Segment(segment) => return segment,
                Node::Directory(directory) => {
                    // SAFETY: a directory node holds the only pointer to its live `Directory`, and the node
                    // is reached through `&mut self`, so the access is exclusive.
                    node = unsafe { &mut directory.as_mut().children[child_index(hash, level)] };
                    level += 1;
                }
            }
        }
    }

    #[inline]
    fn segment_of(&self, hash: u64) -> &Segment {
        let mut node = &self.0;
        let mut level = 0;
        loop {
            match node {
                Node::Segment(segment) => return segment,
                Node::Directory(directory) => {
                    // SAFETY: a directory node owns its live `Directory`, and the node is reached through
                    // `&self`, so the directory cannot be modified or freed during the borrow.
                    node = unsafe { &directory.as_ref().children[child_index(hash, level)] };
                    level += 1;
                }
            }
        }
    }
}
