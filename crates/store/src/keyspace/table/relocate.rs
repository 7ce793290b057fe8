//! Defragments a table one segment at a time, by moving its records, arrays and directories.

use pycluster_memory::SlabAllocator;

use super::Table;
use super::node::{FAN_OUT, FAN_OUT_BITS, Node};
use crate::keyspace::cell::{Cell, ORDER_BITS};

/// A callback that moves a cell's record if necessary and returns the updated cell.
pub(super) type Relocate<'a> = &'a mut dyn FnMut(&mut SlabAllocator, Cell) -> Cell;

impl Table {
    /// Calls `relocate` on each cell of the segment at position `from`, and moves the segment's array and its
    /// parent directories out of draining slabs. Returns the position of the next segment, or `None` after
    /// the last.
    ///
    /// The order and flags of the cells are preserved.
    pub(crate) fn relocate(
        &mut self,
        slabs: &mut SlabAllocator,
        from: u64,
        relocate: Relocate<'_>,
    ) -> Option<u64> {
        self.0.relocate(slabs, 0, 0, from, relocate)
    }
}

impl Node {
    /// `prefix` has the same meaning as in [`Node::scan`].
    fn relocate(
        &mut self,
        slabs: &mut SlabAllocator,
        level: u32,
        prefix: u64,
        from: u64,
        relocate: Relocate<'_>,
    ) -> Option<u64> {
        if let Node::Segment(segment) = self {
            segment.relocate(slabs, relocate);
            return None;
        }
        if let Node::Directory(directory) = self {
            // SAFETY: the directory is a live block from `slabs`. This node holds the only pointer to it, and
            // the callback updates that pointer.
            unsafe { slabs.relocate(directory.cast(), |block| *directory = block.cast()) };
        }
        let shift = ORDER_BITS - FAN_OUT_BITS * (level + 1);
        let index = (from >> shift) as usize % FAN_OUT;
        let child_prefix = prefix | (index as u64) << shift;
        let child = &mut self.directory_mut()?.children[index];
        let next = child.relocate(slabs, level + 1, child_prefix, from.max(child_prefix), relocate);
        next.or_else(|| (index + 1 < FAN_OUT).then(|| prefix | (index as u64 + 1) << shift))
    }
}
