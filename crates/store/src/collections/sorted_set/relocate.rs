//! Defragmentation of a large sorted set: moves its records, then its index nodes, out of slabs that are
//! being drained.

use pycluster_memory::SlabAllocator;

use super::boundary::Boundary;
use super::inner::NodePointer;
use super::record::read_at;
use super::{Index, SortedSet};

/// Cursor flag for the second phase. When it is set, the other bits are the rank at which to resume in the
/// index.
const INDEX_PHASE_FLAG: u64 = 1 << 63;
/// Number of leaves that one step examines.
const LEAVES_PER_STEP: usize = 16;

impl SortedSet {
    /// See [`Object::relocate`](crate::collections::Object::relocate).
    pub(crate) fn relocate(&mut self, slabs: &mut SlabAllocator, cursor: u64) -> Option<u64> {
        if cursor & INDEX_PHASE_FLAG != 0 {
            let mut rank = (cursor & !INDEX_PHASE_FLAG) as usize;
            for _ in 0..LEAVES_PER_STEP {
                rank = self.index.relocate(slabs, rank)?;
            }
            return Some(INDEX_PHASE_FLAG | rank as u64);
        }
        let index = &mut self.index;
        let next = self.table.relocate(slabs, cursor, |record| {
            // SAFETY: `record` is a live copy of an indexed record, so it is equal to the record at `rank`.
            // The original stays live until this callback returns, so the search may still read it.
            unsafe {
                let rank = index.rank(&Boundary::At(read_at(record)));
                index.set_record(rank, record);
            }
        });
        Some(next.unwrap_or(INDEX_PHASE_FLAG))
    }
}

impl Index {
    /// Points the index at the new address of the record at `rank`.
    ///
    /// # Safety
    /// `record` must be a live copy of that record.
    unsafe fn set_record(&mut self, mut rank: usize, record: std::ptr::NonNull<u8>) {
        let Some(mut node) = self.root.filter(|_| rank < self.len()) else { return };
        // SAFETY: the descent passes `height` live inner nodes and ends at a live leaf. `&mut self` gives
        // exclusive access to all of them.
        unsafe {
            for _ in 0..self.height {
                let inner = node.inner_mut();
                let (index, before) = inner.find_rank(rank);
                let mut child = inner.child(index);
                if rank == before {
                    child.first = record;
                    inner.set(index, child);
                }
                rank -= before;
                node = child.node;
            }
            node.leaf_mut().set_record(rank, record);
        }
    }

    /// Relocates the leaf that holds the record at `rank`, and its ancestors. Returns the rank of the first
    /// record in the next leaf, or `None` after the last leaf.
    fn relocate(&mut self, slabs: &mut SlabAllocator, rank: usize) -> Option<usize> {
        let mut node = self.root.filter(|_| rank < self.len())?.relocate(slabs);
        self.root = Some(node);
        let mut local_rank = rank;
        // SAFETY: the descent passes `height` live inner nodes and ends at a live leaf, and `&mut self` gives
        // exclusive access. Each node is only accessed at its new address.
        unsafe {
            for _ in 0..self.height {
                let inner = node.inner_mut();
                let (index, before) = inner.find_rank(local_rank);
                let mut child = inner.child(index);
                child.node = child.node.relocate(slabs);
                inner.set(index, child);
                local_rank -= before;
                node = child.node;
            }
            Some(rank - local_rank + node.leaf().len()).filter(|next| *next < self.len())
        }
    }
}

impl NodePointer {
    /// Moves the node if its slab is being drained, and returns its current address. The old pointer must
    /// not be used again.
    fn relocate(self, slabs: &mut SlabAllocator) -> Self {
        let mut node = self;
        // SAFETY: the node is a live block of `slabs`. The only pointer to it is in its parent or in
        // `Index::root`, and the caller replaces that pointer with the result.
        unsafe { slabs.relocate(self.0, |block| node = Self(block)) };
        node
    }
}
