//! Incremental defragmentation: moves keys and values out of nearly empty slabs, and into the gaps of the
//! heap. See [`pycluster_memory`].
//!
//! A cell contains its entry's address, so entries that are not moved are never read.

use pycluster_memory::{DrainSelection, heap_usage, shared_slabs};
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

use super::defragment_state::{Defragmentation, DefragmentationStats, Fragmentation, Stage};
use super::space::Keyspace;

/// Bytes moved between two checks of the time budget.
const BATCH_BYTES: usize = 64 << 10;
/// Empty slots skipped between two checks of the time budget.
const BATCH_SLOTS: usize = 256;

impl Keyspace {
    /// Returns the allocated and the unused bytes of all slabs in use, including those that hold streams.
    pub fn slab_usage(&self) -> (u64, u64) {
        let (own, shared) = (&self.store.slabs, shared_slabs());
        (own.allocated_bytes() + shared.allocated_bytes(), own.unused_bytes() + shared.unused_bytes())
    }

    /// Measures the fragmentation of the slabs and the heap.
    pub fn fragmentation(&mut self) -> Fragmentation {
        let bytes = self.slab_usage().1 + heap_usage().fragmented_bytes;
        let unreclaimed_bytes = &mut self.defragmentation.unreclaimed_bytes;
        *unreclaimed_bytes = bytes.min(*unreclaimed_bytes);
        Fragmentation { bytes, unreclaimed_bytes: *unreclaimed_bytes }
    }

    /// Whether a defragmentation round is in progress.
    #[inline]
    pub fn is_defragmenting(&self) -> bool {
        self.defragmentation.stage.is_some()
    }

    pub fn defragmentation_stats(&self) -> DefragmentationStats {
        self.defragmentation.stats
    }

    /// Starts a round unless one is already in progress.
    pub fn begin_defragmentation(&mut self, selection: DrainSelection) {
        if !self.is_defragmenting() {
            self.store.slabs.begin_drain(selection);
            shared_slabs().begin_drain(selection);
            self.defragmentation.stage = Some(Stage::SelectSlabs);
            self.defragmentation.slab_unused_before = self.slab_usage().1;
            self.defragmentation.heap_before = heap_usage();
            self.defragmentation.position = (0, 0, 0);
        }
    }

    /// Ends the current round early, without moving any more blocks.
    pub fn end_defragmentation(&mut self) {
        if self.is_defragmenting() {
            self.defragmentation.stage = Some(Stage::End);
            self.defragmentation.collections.clear();
            self.defragmentation.collection_cursor = 0;
        }
    }

    /// Continues the round until `should_continue` returns false. Returns true if work remains.
    pub fn defragment_step(&mut self, mut should_continue: impl FnMut() -> bool) -> bool {
        while let Some(stage) = self.defragmentation.stage {
            let is_done = match stage {
                Stage::SelectSlabs => {
                    self.store.slabs.drain_selection_step() && shared_slabs().drain_selection_step()
                }
                Stage::Move => self.move_batch(),
                Stage::End => self.store.slabs.end_drain_step() && shared_slabs().end_drain_step(),
            };
            if is_done {
                self.defragmentation.stage = match stage {
                    Stage::SelectSlabs => Some(Stage::Move),
                    Stage::Move => Some(Stage::End),
                    Stage::End => None,
                };
            }
            if self.defragmentation.stage.is_none() {
                // Release the cached empty slabs too, or draining them would have saved no memory.
                self.store.slabs.release_unused();
                self.defragmentation.unreclaimed_bytes = self.unreclaimed_after_round();
            } else if !should_continue() {
                return true;
            }
        }
        false
    }

    /// Returns the unused bytes that another round could not reclaim either. Bytes that became unused after the
    /// round started are excluded. Moving a heap block is assumed to reclaim its size.
    fn unreclaimed_after_round(&self) -> u64 {
        let Defragmentation { slab_unused_before, heap_before, .. } = self.defragmentation;
        let slab_bytes = self.store.slabs.reclaimed_bytes() + shared_slabs().reclaimed_bytes();
        let heap_bytes = heap_usage().moved_bytes - heap_before.moved_bytes;
        slab_unused_before.saturating_sub(slab_bytes)
            + heap_before.fragmented_bytes.saturating_sub(heap_bytes)
    }

    /// Moves one batch of blocks out of the draining slabs. Returns true once the whole keyspace has been
    /// scanned.
    fn move_batch(&mut self) -> bool {
        self.store.slabs.set_relocation_budget(BATCH_BYTES);
        shared_slabs().set_relocation_budget(BATCH_BYTES);
        if let Some(key) = self.defragmentation.collections.pop() {
            self.move_collection_batch(key);
            return false;
        }
        let (db, first, mut from) = self.defragmentation.position;
        for slot in first..(first + BATCH_SLOTS).min(SLOT_COUNT as usize) {
            let index = SlotIndex::new(slot as u16);
            let table = index.and_then(|index| self.databases[db].table_mut(index));
            if let Some(table) = table.filter(|table| table.len() > 0) {
                let Defragmentation { collections, stats, .. } = &mut self.defragmentation;
                let next = table.relocate(&mut self.store, from, stats, collections);
                self.defragmentation.position = next.map_or((db, slot + 1, 0), |cursor| (db, slot, cursor));
                return false;
            }
            from = 0;
        }
        let next = first + BATCH_SLOTS;
        self.defragmentation.position = if next < SLOT_COUNT as usize {
            (db, next, 0)
        } else {
            (self.databases.next_allocated_number(db), 0, 0)
        };
        self.defragmentation.position == (0, 0, 0)
    }

    /// Moves one batch of an external value's blocks, and requeues the value if it is unfinished.
    fn move_collection_batch(&mut self, key: Box<[u8]>) {
        let cursor = std::mem::take(&mut self.defragmentation.collection_cursor);
        let hashed = self.hasher.hash_key(&key);
        let table = self.databases[self.defragmentation.position.0].table_mut(hashed.slot);
        let Some(table) = table else { return };
        let before = self.store.slabs.relocated_count() + shared_slabs().relocated_count();
        let next = table.relocate_value(&mut self.store, &hashed, cursor);
        let slabs = &self.store.slabs;
        let shared = shared_slabs();
        self.defragmentation.stats.hits += slabs.relocated_count() + shared.relocated_count() - before;
        let budget_exhausted = slabs.relocation_budget_exhausted() || shared.relocation_budget_exhausted();
        let next = if budget_exhausted { Some(cursor) } else { next };
        if let Some(next) = next {
            self.defragmentation.collection_cursor = next;
            self.defragmentation.collections.push(key);
        }
    }
}
