//! Incremental defragmentation: moves keys and values out of nearly empty slabs. See [`pycluster_memory`].
//!
//! A cell contains its entry's address, so entries that are not moved are never read.

use pycluster_memory::{DrainSelection, shared_slabs};
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

use super::defragment_state::{Defragmentation, DefragmentationStats, Stage};
use super::space::Keyspace;

/// Bytes moved between two checks of the time budget.
const BATCH_BYTES: usize = 64 << 10;
/// Empty slots skipped between two checks of the time budget.
const BATCH_SLOTS: usize = 256;
/// If a round could not reclaim some fragmentation, another round starts only after that fragmentation has
/// grown by `1 / RETRY_GROWTH_DIVISOR`.
const RETRY_GROWTH_DIVISOR: u64 = 8;

impl Keyspace {
    /// Returns the allocated and the unused bytes of all slabs in use, including those that hold streams.
    pub fn slab_usage(&self) -> (u64, u64) {
        let (own, shared) = (&self.store.slabs, shared_slabs());
        (own.allocated_bytes() + shared.allocated_bytes(), own.unused_bytes() + shared.unused_bytes())
    }

    /// Whether a defragmentation round is worthwhile: the unused bytes must exceed both `ignored_bytes` and
    /// `percent_min` percent of the allocated bytes. Bytes that the previous round could not reclaim are not
    /// counted.
    #[inline]
    pub fn is_fragmented(&mut self, ignored_bytes: u64, percent_min: u64) -> bool {
        let (used, unused) = self.slab_usage();
        let unreclaimed = self.defragmentation.unreclaimed_bytes.min(unused);
        self.defragmentation.unreclaimed_bytes = unreclaimed;
        let reclaimable = unused - unreclaimed;
        reclaimable > ignored_bytes
            && reclaimable * 100 > used * percent_min
            && reclaimable > unreclaimed / RETRY_GROWTH_DIVISOR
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
            self.defragmentation.hits_before = self.defragmentation.stats.hits;
            self.defragmentation.unused_before = self.slab_usage().1;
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
    ///
    /// Nothing is moved during a snapshot, because the snapshot may hold a pointer to a partially written
    /// value.
    pub fn defragment_step(&mut self, mut should_continue: impl FnMut() -> bool) -> bool {
        while let Some(stage) = self.defragmentation.stage {
            if self.has_snapshot() {
                return false;
            }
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

    /// Returns the unused bytes that another round could not reclaim either: all unused bytes if this round
    /// moved nothing. Bytes that became unused after the round started are excluded.
    fn unreclaimed_after_round(&self) -> u64 {
        let Defragmentation { stats, hits_before, unused_before, .. } = self.defragmentation;
        if stats.hits == hits_before {
            return self.slab_usage().1.min(unused_before);
        }
        (self.store.slabs.unreclaimed_bytes() + shared_slabs().unreclaimed_bytes()).min(unused_before)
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

    /// Moves one batch of a large collection's blocks, and requeues the collection if it is unfinished.
    fn move_collection_batch(&mut self, key: Box<[u8]>) {
        let cursor = std::mem::take(&mut self.defragmentation.collection_cursor);
        let hashed = self.hasher.hash_key(&key);
        let table = self.databases[self.defragmentation.position.0].table_mut(hashed.slot);
        let Some(object) = table.and_then(|table| table.object_for_relocation(&hashed)) else { return };
        let slabs = &mut self.store.slabs;
        let before = slabs.relocated_count() + shared_slabs().relocated_count();
        let next = object.relocate(slabs, cursor);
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
