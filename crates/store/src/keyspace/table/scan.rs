//! Iterates over cells in table order, starting at a rank or at a cursor position.

use super::node::{CellFilter, FAN_OUT, FAN_OUT_BITS, Node};
use crate::keyspace::cell::{Cell, ORDER_BITS};
use crate::keyspace::segment::Segment;

impl Node {
    /// Skips `rank` cells and visits up to `remaining`. Both are decremented by the number of cells skipped
    /// and visited.
    pub(super) fn walk(
        &self,
        rank: &mut usize,
        filter: CellFilter,
        remaining: &mut usize,
        visit: &mut dyn FnMut(Cell),
    ) {
        let count = self.count(filter);
        if *rank >= count || *remaining == 0 {
            *rank -= count.min(*rank);
            return;
        }
        match self {
            Node::Segment(segment) => {
                let cells =
                    segment.cells().iter().filter(|cell| filter == CellFilter::All || cell.is_volatile());
                for cell in cells.skip(*rank).take(*remaining) {
                    *remaining -= 1;
                    visit(*cell);
                }
                *rank = 0;
            }
            Node::Directory(_) => {
                for child in self.directory().into_iter().flat_map(|directory| &directory.children) {
                    child.walk(rank, filter, remaining, visit);
                }
            }
        }
    }

    /// Scans this subtree. `prefix` is the position at which the node starts: the hash bits consumed so far,
    /// with the lower bits zero.
    pub(super) fn scan(
        &self,
        level: u32,
        prefix: u64,
        from: u64,
        filter: CellFilter,
        budget: &mut usize,
        visit: &mut dyn FnMut(Cell),
    ) -> Option<u64> {
        if self.count(filter) == 0 {
            return None;
        }
        let children = match self {
            Node::Segment(segment) => return scan_segment(segment, prefix, from, filter, budget, visit),
            Node::Directory(_) => &self.directory()?.children,
        };
        let shift = ORDER_BITS - FAN_OUT_BITS * (level + 1);
        // `from` is within this node's range, so its bits at this level select the first child to scan.
        let first = (from >> shift) as usize % FAN_OUT;
        for (index, child) in children.iter().enumerate().skip(first) {
            let child_prefix = prefix | (index as u64) << shift;
            if *budget == 0 && child.count(filter) > 0 {
                return Some(child_prefix.max(from));
            }
            if let Some(next) =
                child.scan(level + 1, child_prefix, from.max(child_prefix), filter, budget, visit)
            {
                return Some(next);
            }
        }
        None
    }
}

fn scan_segment(
    segment: &Segment,
    prefix: u64,
    from: u64,
    filter: CellFilter,
    budget: &mut usize,
    visit: &mut dyn FnMut(Cell),
) -> Option<u64> {
    // Use only the tag. The higher bits may hold the prefix of child segments that never existed or no longer
    // exist.
    let first = segment.lower_bound(from as u16);
    let mut last_tag = None;
    for &cell in &segment.cells()[first..] {
        // Cells with equal tags have no defined order, so they must be visited in the same call.
        if *budget == 0 && last_tag != Some(cell.tag()) {
            return Some(prefix | u64::from(cell.tag()));
        }
        if filter == CellFilter::All || cell.is_volatile() {
            visit(cell);
            *budget = budget.saturating_sub(1);
            last_tag = Some(cell.tag());
        }
    }
    None
}
