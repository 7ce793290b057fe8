//! A table segment: a dense array of up to a few hundred cells, sorted by tag.
//!
//! Tags are uniformly distributed, so a tag's index is close to `tag * count / 65536`. A lookup starts there
//! and probes a few cells linearly, usually within one cache line. Open addressing would probe as far at a
//! load factor of 0.9, and would waste memory on empty slots. The cost of a sorted array is that an insertion
//! shifts half of the cells on average, a few hundred bytes.

use std::ptr::NonNull;

use pycluster_memory::SlabAllocator;

use super::cell::{Cell, tag_of};
use super::prefetch::{CACHE_LINE_BYTES, prefetch};

/// A single-valued byte that provides a niche: a table node with any other value there is a directory.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum SegmentNiche {
    Segment = 0,
}

/// A sorted array of cells in its own allocation. An empty segment allocates nothing.
///
/// The unused capacity is at most about 1/16, or a few cells.
pub(super) struct Segment {
    cells: *mut Cell,
    count: u16,
    capacity: u16,
    volatile: u16,
    #[expect(
        dead_code,
        reason = "provides the niche that lets the compiler distinguish segments from directories without \
             extra space"
    )]
    mark: SegmentNiche,
}

const CELL_BYTES: usize = size_of::<Cell>();
/// Maximum number of cache lines prefetched before an insertion. The hardware prefetcher detects longer
/// sequential reads by itself.
const INSERT_PREFETCH_LINES_MAX: usize = 8;

impl Segment {
    pub(super) const EMPTY: Segment = Segment {
        cells: std::ptr::null_mut(),
        count: 0,
        capacity: 0,
        volatile: 0,
        mark: SegmentNiche::Segment,
    };

    /// Creates a segment from cells that are sorted by tag.
    pub(crate) fn from_sorted(slabs: &mut SlabAllocator, cells: &[Cell]) -> Segment {
        let mut segment = Segment::EMPTY;
        if cells.is_empty() {
            return segment;
        }
        let (block, capacity) = allocate_cells(slabs, cells.len());
        // SAFETY: `block` was just allocated with capacity for at least `cells.len()` cells, so it is large
        // enough and cannot overlap `cells`.
        unsafe { std::ptr::copy_nonoverlapping(cells.as_ptr(), block, cells.len()) };
        segment.cells = block;
        segment.capacity = capacity;
        segment.count = to_u16(cells.len());
        segment.volatile = to_u16(cells.iter().filter(|cell| cell.is_volatile()).count());
        segment
    }

    /// Returns the cells in tag order.
    #[inline]
    pub(super) fn cells(&self) -> &[Cell] {
        if self.count == 0 {
            return &[];
        }
        // SAFETY: `count` is non-zero, so `self.cells` points to a live, aligned block whose first `count`
        // cells are initialised. The slice borrows `self`.
        unsafe { std::slice::from_raw_parts(self.cells, usize::from(self.count)) }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        usize::from(self.count)
    }

    /// Returns the number of cells with the volatile flag.
    #[inline]
    pub(super) fn volatile_len(&self) -> usize {
        usize::from(self.volatile)
    }

    /// Returns the allocated size of the array in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        usize::from(self.capacity) * CELL_BYTES
    }

    /// Returns the index of the first cell whose tag is at least `tag`.
    #[inline]
    pub(super) fn lower_bound(&self, tag: u16) -> usize {
        let cells = self.cells();
        let floor = Cell::min_with_tag(tag);
        let mut index = (usize::from(tag) * cells.len()) >> 16;
        while index > 0 && cells[index - 1].bits() >= floor {
            index -= 1;
        }
        while index < cells.len() && cells[index].bits() < floor {
            index += 1;
        }
        index
    }

    /// Returns the index of the cell that has the tag of `hash` and satisfies `matches`.
    #[inline]
    pub(super) fn position(&self, hash: u64, mut matches: impl FnMut(Cell) -> bool) -> Option<usize> {
        let tag = tag_of(hash);
        let start = self.lower_bound(tag);
        let same_tag = self.cells()[start..].iter().take_while(|cell| cell.tag() == tag);
        same_tag.enumerate().find(|&(_, &cell)| matches(cell)).map(|(offset, _)| start + offset)
    }

    /// Returns the address at which a lookup of `hash` starts probing.
    #[inline]
    pub(crate) fn probe_address(&self, hash: u64) -> *const u8 {
        let index = (usize::from(tag_of(hash)) * self.len()) >> 16;
        self.cells.wrapping_add(index).cast()
    }

    /// Prefetches the cells that inserting `hash` will shift.
    #[inline]
    pub(super) fn prefetch_insert(&self, hash: u64) {
        let (first, end) = (self.probe_address(hash), self.cells.wrapping_add(self.len()).cast::<u8>());
        let lines =
            (end.addr() / CACHE_LINE_BYTES - first.addr() / CACHE_LINE_BYTES).min(INSERT_PREFETCH_LINES_MAX);
        (1..=lines).for_each(|line| prefetch(first.wrapping_add(line * CACHE_LINE_BYTES)));
    }

    /// Replaces the cell at `index` with one that has the same tag, and returns the old cell.
    #[inline]
    pub(super) fn replace(&mut self, index: usize, cell: Cell) -> Cell {
        assert!(index < self.len());
        // SAFETY: the assertion shows that `index < count`, so the cell is in bounds and initialised.
        // `&mut self` makes the access exclusive.
        let target = unsafe { &mut *self.cells.add(index) };
        debug_assert_eq!(target.tag(), cell.tag());
        let old = std::mem::replace(target, cell);
        self.volatile = self.volatile + u16::from(cell.is_volatile()) - u16::from(old.is_volatile());
        old
    }

    /// Inserts a cell before any others with the same tag.
    pub(super) fn insert(&mut self, slabs: &mut SlabAllocator, cell: Cell) {
        let index = self.lower_bound(cell.tag());
        let count = self.len();
        let tail_len = count - index;
        if count < usize::from(self.capacity) {
            // SAFETY: `index <= count < capacity`, so the tail shifted by one cell and the new cell are both
            // inside the block. `ptr::copy` allows the overlap.
            unsafe {
                let target = self.cells.add(index);
                std::ptr::copy(target, target.add(1), tail_len);
                target.write(cell);
            }
        } else {
            let (block, capacity) = allocate_cells(slabs, count + 1);
            // SAFETY: `index + after == count`, so the reads cover exactly the initialised cells of the old
            // block, and the writes cover `count + 1` cells of the new, distinct block. If `self.cells` is
            // null, both copies have length 0.
            unsafe {
                std::ptr::copy_nonoverlapping(self.cells, block, index);
                block.add(index).write(cell);
                std::ptr::copy_nonoverlapping(self.cells.wrapping_add(index), block.add(index + 1), tail_len);
            }
            self.free_block(slabs);
            self.cells = block;
            self.capacity = capacity;
        }
        self.count = to_u16(count + 1);
        self.volatile += u16::from(cell.is_volatile());
    }

    /// Removes and returns the cell at `index`.
    pub(super) fn remove(&mut self, slabs: &mut SlabAllocator, index: usize) -> Cell {
        let count = self.len();
        let cell = self.cells()[index];
        let tail_len = count - index - 1;
        // SAFETY: the indexing above checked that `index < count`, so the `tail_len` cells that follow are
        // initialised and inside the block. `ptr::copy` allows the overlap.
        unsafe {
            let target = self.cells.add(index);
            std::ptr::copy(target.add(1), target, tail_len);
        }
        self.count -= 1;
        self.volatile -= u16::from(cell.is_volatile());
        self.shrink(slabs);
        cell
    }

    /// Removes and returns the last cell.
    pub(super) fn pop(&mut self, slabs: &mut SlabAllocator) -> Option<Cell> {
        let last = self.len().checked_sub(1)?;
        Some(self.remove(slabs, last))
    }

    /// Moves the array if its slab is draining, and replaces each cell with the result of `relocate`, which
    /// must preserve the tag and flags.
    pub(crate) fn relocate(
        &mut self,
        slabs: &mut SlabAllocator,
        relocate: &mut dyn FnMut(&mut SlabAllocator, Cell) -> Cell,
    ) {
        let Some(block) = NonNull::new(self.cells) else { return };
        // SAFETY: the array is a live block from `slabs`, and `self.cells`, which the callback updates, is
        // the only pointer to it. Its first `count` cells are initialised, and `relocate` moves only records,
        // never this array.
        unsafe {
            slabs.relocate(block.cast(), |block| self.cells = block.cast().as_ptr());
            for index in 0..self.len() {
                let target = self.cells.add(index);
                let (old, new) = (*target, relocate(slabs, *target));
                if new != old {
                    target.write(new);
                }
            }
        }
    }

    /// Frees the array and empties the segment. The records that the cells point to are not freed.
    pub(super) fn clear(&mut self, slabs: &mut SlabAllocator) {
        self.free_block(slabs);
        *self = Segment::EMPTY;
    }

    /// Reallocates to a smaller block once more than two growth steps are unused. This hysteresis keeps
    /// repeated insertion and removal of one key from reallocating every time.
    fn shrink(&mut self, slabs: &mut SlabAllocator) {
        let count = self.len();
        if count == 0 {
            return self.clear(slabs);
        }
        if count + 2 * growth_step(count) >= usize::from(self.capacity) {
            return;
        }
        let (block, capacity) = allocate_cells(slabs, count);
        // SAFETY: the old block has `count` initialised cells, and the newly allocated, distinct block has
        // capacity for at least `count`.
        unsafe { std::ptr::copy_nonoverlapping(self.cells, block, count) };
        self.free_block(slabs);
        self.cells = block;
        self.capacity = capacity;
    }

    fn free_block(&mut self, slabs: &mut SlabAllocator) {
        if let Some(block) = NonNull::new(self.cells) {
            // SAFETY: `allocate_cells` allocated the block from `slabs` with exactly `capacity * CELL_BYTES`
            // bytes. Every caller overwrites `self.cells` next, so it is not used or freed again.
            unsafe { slabs.free(block.cast(), usize::from(self.capacity) * CELL_BYTES) };
        }
    }
}

/// Returns the number of cells by which a segment with `count` cells grows.
fn growth_step(count: usize) -> usize {
    match count {
        0..=15 => 1,
        16..=63 => 4,
        64..=127 => 8,
        128..=255 => 16,
        _ => 32,
    }
}

/// Allocates a block for at least `count` cells and returns it with its capacity.
fn allocate_cells(slabs: &mut SlabAllocator, count: usize) -> (*mut Cell, u16) {
    let wanted = count.next_multiple_of(growth_step(count));
    let capacity = SlabAllocator::usable_bytes(wanted * CELL_BYTES) / CELL_BYTES;
    (slabs.allocate(capacity * CELL_BYTES).cast().as_ptr(), to_u16(capacity))
}

fn to_u16(count: usize) -> u16 {
    // Overflow would need 65,536 keys whose hashes share the top 24 bits, which takes about 2^40 keys in one
    // table.
    u16::try_from(count).expect("a segment holds fewer than 65 536 cells")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::table::SEGMENT_CELLS_MAX;

    fn cell(tag: u16, address: usize, volatile: bool) -> Cell {
        let pointer = NonNull::new(std::ptr::without_provenance_mut(address * 8)).unwrap();
        Cell::new(u64::from(tag) << 24, pointer, volatile)
    }

    #[test]
    fn cells_stay_sorted_and_counted_through_insertions_and_removals() {
        let mut slabs = SlabAllocator::new();
        let mut segment = Segment::EMPTY;
        for i in 1..=500usize {
            segment.insert(&mut slabs, cell((i * 40_503 % 65_536) as u16, i, i % 3 == 0));
            assert!(segment.cells().is_sorted_by_key(|cell| cell.tag()));
        }
        assert_eq!((segment.len(), segment.volatile_len()), (500, 166));
        while segment.len() > 0 {
            segment.remove(&mut slabs, segment.len() / 2);
            assert!(segment.cells().is_sorted_by_key(|cell| cell.tag()));
            let unused = segment.memory_bytes() / CELL_BYTES - segment.len();
            assert!(
                unused <= 3 * growth_step(segment.len()),
                "{unused} unused cells for {} used",
                segment.len()
            );
        }
        assert_eq!(segment.volatile_len(), 0);
        assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn spare_capacity_is_bounded_by_the_growth_step() {
        let mut slabs = SlabAllocator::new();
        for count in 1..=SlabAllocator::usable_bytes(1) * 100 {
            let (block, capacity) = allocate_cells(&mut slabs, count);
            // Only a segment that cannot be split exceeds the maximum, and its size classes are further
            // apart.
            let classes_step = 2 + count / if count <= SEGMENT_CELLS_MAX { 60 } else { 40 };
            assert!(
                usize::from(capacity) <= count + growth_step(count) + classes_step,
                "capacity {capacity} for {count} cells"
            );
            // SAFETY: `allocate_cells` just allocated this block from `slabs` with this size, and it is not
            // used again.
            unsafe { slabs.free(NonNull::new(block).unwrap().cast(), usize::from(capacity) * CELL_BYTES) };
        }
    }

    #[test]
    fn match_callback_distinguishes_cells_with_equal_tags() {
        let mut slabs = SlabAllocator::new();
        let mut segment = Segment::EMPTY;
        for address in 1..=20 {
            segment.insert(&mut slabs, cell(7, address, false));
        }
        let wanted = cell(7, 13, false);
        let index = segment.position(7 << 24, |cell| cell.pointer() == wanted.pointer()).unwrap();
        assert_eq!(segment.cells()[index], wanted);
        assert_eq!(segment.position(7 << 24, |_| false), None);
        segment.clear(&mut slabs);
    }
}
