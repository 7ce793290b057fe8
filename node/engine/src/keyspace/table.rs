//! A hash table of cells that grows without ever moving more than one segment's cells.
//!
//! A small table is one [`Segment`]. A segment that is full becomes a directory of sixteen segments, chosen by the
//! next four bits of the hash from its top, and each of those may become a directory in turn. So no operation on a
//! table of any size costs more than a segment does, and there is no table-wide resizing to spread over requests.
//!
//! Cells have an order, by hash prefix and then by tag, that no insertion, removal or split changes: SCAN's cursor is
//! a place in it. (A split sends cells of a later prefix but a smaller tag to later segments, where a scan meets them
//! a second time, which SCAN allows. Segments are not merged, since that would do the opposite. A directory goes when
//! it is empty, when there is nothing left that a scan could miss.)

mod due;
mod node;
mod relocate;
mod scan;

use super::cell::{Cell, ORDER_BITS, order_of, tag_of};
use super::segment::Segment;
use crate::memory::SlabAllocator;
use node::{FAN_OUT_BITS, Kind, LEVELS_MAX, Node, child_index};

/// Cells of a segment that make the next insertion split it.
pub const SEGMENT_CELLS_MAX: usize = 512;

/// A hash table of cells, sixteen bytes while empty. What the cells point to belongs to the user of the table, who
/// also owns the allocator and passes it in; a table that is dropped without [`Table::clear`] leaks its arrays.
pub struct Table(Node);

const _: () = assert!(size_of::<Table>() == 16);

impl Table {
    pub const EMPTY: Table = Table(Node::Segment(Segment::EMPTY));

    /// Number of cells.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.count(Kind::All)
    }

    /// Whether there is no cell.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of cells with the volatile flag.
    #[inline]
    pub fn volatile_len(&self) -> usize {
        self.0.count(Kind::Volatile)
    }

    /// Bytes of the table's arrays and directories, without what its cells point to.
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    /// The cell of this hash that `matches`.
    #[inline]
    pub fn find(&self, hash: u64, matches: impl FnMut(Cell) -> bool) -> Option<Cell> {
        let segment = self.segment_of(hash);
        segment.position(hash, matches).map(|index| segment.cells()[index])
    }

    /// The place at which a scan meets a cell of this hash, or would: it has passed it when it goes on from a later one.
    pub fn place(&self, hash: u64) -> u64 {
        let (mut node, mut level) = (&self.0, 0);
        while let Some(directory) = node.directory() {
            node = &directory.children[child_index(hash, level)];
            level += 1;
        }
        // Cells of one segment stand by their tags, whatever the bits between its prefix and them.
        let below = ORDER_BITS - FAN_OUT_BITS * level;
        order_of(hash) >> below << below | u64::from(tag_of(hash))
    }

    /// Where in memory a look-up of `hash` starts to read, for prefetching.
    #[inline]
    pub fn probe_address(&self, hash: u64) -> *const u8 {
        self.segment_of(hash).probe_address(hash)
    }

    /// Start to load the cells that make way when one of `hash` is inserted.
    #[inline]
    pub fn prefetch_room(&self, hash: u64) {
        self.segment_of(hash).prefetch_room(hash);
    }

    /// Insert a cell, whose record must not be in the table. `rehash` gives the hash of a record in the table.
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
                // SAFETY: a node owns its directory, and the node is borrowed mutably.
                let directory = unsafe { directory.as_mut() };
                directory.total += 1;
                directory.volatile += u32::from(cell.is_volatile());
                node = &mut directory.children[child_index(hash, level)];
                level += 1;
            }
        }
    }

    /// Take the cell of this hash that `matches` out.
    pub fn remove(
        &mut self,
        slabs: &mut SlabAllocator,
        hash: u64,
        mut matches: impl FnMut(Cell) -> bool,
    ) -> Option<Cell> {
        self.0.remove(slabs, 0, hash, &mut matches)
    }

    /// Replace the cell of this hash that `matches` by what `change` makes of it: another pointer or flag.
    /// Returns the new cell.
    #[inline]
    pub fn update(
        &mut self,
        hash: u64,
        matches: impl FnMut(Cell) -> bool,
        change: impl FnOnce(Cell) -> Cell,
    ) -> Option<Cell> {
        let segment = self.segment_of_mut(hash);
        let index = segment.position(hash, matches)?;
        let old = segment.cells()[index];
        let new = change(old);
        if new != old {
            segment.replace(index, new);
            if new.is_volatile() != old.is_volatile() {
                self.adjust_volatile(hash, new.is_volatile());
            }
        }
        Some(new)
    }

    /// Take some cell out.
    pub fn pop(&mut self, slabs: &mut SlabAllocator) -> Option<Cell> {
        self.0.pop(slabs)
    }

    /// Free all arrays, after showing every cell to `visit`, which disposes of the record.
    pub fn clear(&mut self, slabs: &mut SlabAllocator, mut visit: impl FnMut(&mut SlabAllocator, Cell)) {
        self.0.clear(slabs, &mut visit);
    }

    /// The cell at `rank` in the table's order, `rank < len()`; each is as likely as the next if `rank` is random.
    pub fn nth(&self, rank: usize) -> Option<Cell> {
        let mut found = None;
        self.0.walk(&mut { rank }, Kind::All, &mut 1, &mut |cell| found = Some(cell));
        found
    }

    /// Visit up to `left` cells in order, the first one at `rank`; `left` is lowered by their number.
    pub fn walk(&self, rank: usize, left: &mut usize, visit: &mut dyn FnMut(Cell)) {
        self.0.walk(&mut { rank }, Kind::All, left, visit);
    }

    /// As `walk`, among the volatile cells.
    pub fn walk_volatile(&self, rank: usize, left: &mut usize, visit: &mut dyn FnMut(Cell)) {
        self.0.walk(&mut { rank }, Kind::Volatile, left, visit);
    }

    /// Visit cells in order from place `from` on until `budget` were visited and no other has the last one's tag.
    /// `budget` is lowered by the number of cells visited.
    ///
    /// Returns the place to go on from, or `None` when the end was reached. A cell that is in the table from a scan's
    /// first call (`from` 0) to its last is visited at least once, whatever else is inserted and removed meanwhile.
    pub fn scan(&self, from: u64, budget: &mut usize, visit: &mut dyn FnMut(Cell)) -> Option<u64> {
        self.0.scan(0, 0, from, Kind::All, budget, visit)
    }

    /// As `scan`, visiting volatile cells only; segments without any cost nothing of the budget.
    pub fn scan_volatile(&self, from: u64, budget: &mut usize, visit: &mut dyn FnMut(Cell)) -> Option<u64> {
        self.0.scan(0, 0, from, Kind::Volatile, budget, visit)
    }

    /// Note that the record of a volatile cell of this hash expires at a Unix time in milliseconds: to be called for every
    /// deadline that is set, once the cell is in the table, or [`due`](Self::due) does not find it.
    #[inline]
    pub fn note_expiry(&mut self, hash: u64, expiry_ms: i64) {
        self.0.note_expiry(hash, expiry_ms);
    }

    /// Visit up to `budget` volatile cells whose time, as `expiry_ms` reads it, is over, and return a time before which
    /// none of the others expires. The caller removes what was visited.
    pub fn due(
        &mut self,
        now_ms: i64,
        mut budget: usize,
        expiry_ms: impl Fn(Cell) -> i64,
        mut visit: impl FnMut(Cell),
    ) -> i64 {
        self.0.due(now_ms, &mut budget, &expiry_ms, &mut visit)
    }

    /// Count one volatile cell more, or one less, in the directories above the segment of `hash`.
    fn adjust_volatile(&mut self, hash: u64, more: bool) {
        let mut node = &mut self.0;
        let mut level = 0;
        while let Some(directory) = node.directory_mut() {
            directory.volatile = if more { directory.volatile + 1 } else { directory.volatile - 1 };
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
                    // SAFETY: a node owns its directory, and the node is borrowed mutably.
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
                    // SAFETY: a node owns its directory, and the node is borrowed.
                    node = unsafe { &directory.as_ref().children[child_index(hash, level)] };
                    level += 1;
                }
            }
        }
    }
}
