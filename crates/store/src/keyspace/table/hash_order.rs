//! Iterates over cells in the order of their hashes.
//!
//! Table order depends on how often segments have split, so it differs between equal tables. Hash order depends
//! only on the hasher, so a client's scan can continue in a table that was copied, restored or reloaded.

use super::Table;
use super::node::{FAN_OUT_BITS, child_index};
use crate::keyspace::cell::Cell;

/// A position is the upper 16 bits of a hash.
const POSITION_SHIFT: u32 = u64::BITS - u16::BITS;
const BELOW_POSITION_MASK: u64 = (1 << POSITION_SHIFT) - 1;

impl Table {
    /// Visits about `budget` cells, starting at position `from`, and subtracts their number from `budget`, which
    /// must be positive. Cells with the same position are visited together. `rehash` returns a record's hash.
    ///
    /// Returns the position to resume from, which is never 0, or `None` at the end.
    pub fn scan_by_hash(
        &self,
        from: u16,
        budget: &mut usize,
        rehash: &dyn Fn(Cell) -> u64,
        visit: &mut dyn FnMut(Cell),
    ) -> Option<u16> {
        let mut hash = u64::from(from) << POSITION_SHIFT;
        loop {
            let (cells, range_mask) = self.segment_range(hash);
            let is_indivisible = range_mask <= BELOW_POSITION_MASK;
            if hash & range_mask == 0 && (cells.len() <= *budget || is_indivisible) {
                cells.iter().for_each(|cell| visit(*cell));
                *budget = budget.saturating_sub(cells.len());
            } else if let Some(next) = scan_part_of_segment(cells, position_of(hash), budget, rehash, visit) {
                return Some(next);
            }
            hash = (hash | range_mask).checked_add(1)?;
            if *budget == 0 && hash & BELOW_POSITION_MASK == 0 {
                return Some(position_of(hash));
            }
        }
    }

    /// Returns the cells of the segment for `hash`, and a mask of the bits in which their hashes can differ.
    fn segment_range(&self, hash: u64) -> (&[Cell], u64) {
        let (mut node, mut level) = (&self.0, 0);
        while let Some(directory) = node.directory() {
            node = &directory.children[child_index(hash, level)];
            level += 1;
        }
        (self.segment_of(hash).cells(), u64::MAX >> (FAN_OUT_BITS * level))
    }
}

/// Visits the `budget` cells with the lowest positions from `from` on. Returns the next position if any remain.
fn scan_part_of_segment(
    cells: &[Cell],
    from: u16,
    budget: &mut usize,
    rehash: &dyn Fn(Cell) -> u64,
    visit: &mut dyn FnMut(Cell),
) -> Option<u16> {
    let positions = cells.iter().map(|cell| (position_of(rehash(*cell)), *cell));
    let mut remaining: Vec<(u16, Cell)> = positions.filter(|(position, _)| *position >= from).collect();
    let last = if remaining.len() > *budget {
        remaining.select_nth_unstable_by_key(budget.saturating_sub(1), |(position, _)| *position).1.0
    } else {
        u16::MAX
    };
    let mut next = None;
    for (position, cell) in remaining {
        if position <= last {
            visit(cell);
            *budget = budget.saturating_sub(1);
        } else {
            next = Some(last + 1);
        }
    }
    next
}

fn position_of(hash: u64) -> u16 {
    (hash >> POSITION_SHIFT) as u16
}
