//! Moving what keys take out of slabs that are nearly empty, a little at a time; see [`crate::memory`].
//!
//! Cells say where entries lie, so that those which stay cost nothing but a look at their cell.

use super::space::Keyspace;
use crate::memory::{Choice, shared_slabs};
use crate::slot::{SLOT_COUNT, SlotIndex};

/// Bytes that are moved between two questions whether time is up.
const BATCH_BYTES: usize = 64 << 10;
/// Slots without keys that are passed between two such questions.
const BATCH_SLOTS: usize = 256;
/// What a round has left, as it could not be moved, is no reason for another one until it has grown by one part in so many.
const GROWTH_PART: u64 = 8;

/// What defragmentation has done since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DefragmentationStats {
    /// Blocks that were moved.
    pub hits: u64,
    /// Keys of which something was moved, and others.
    pub key_hits: u64,
    pub key_misses: u64,
}

/// How far a round has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Choose,
    Move,
    End,
}

/// The present round, and what the last one has left.
#[derive(Default)]
pub(super) struct Defragmentation {
    stage: Option<Stage>,
    /// Database, slot, and place in its table, at which it goes on.
    position: (usize, usize, u64),
    /// Large collections of the last segment whose parts are still to be looked at, and the place in the last of them.
    collections: Vec<Box<[u8]>>,
    collection_place: u128,
    /// Unused bytes that the last round could not give back.
    left_bytes: u64,
    /// Blocks that had been moved when the present round began, and bytes that lay unused.
    hits_before: u64,
    unused_before: u64,
    pub stats: DefragmentationStats,
}

impl Keyspace {
    /// Bytes that keys take in slabs, streams included, and bytes of these slabs that lie unused.
    pub fn slab_use(&self) -> (u64, u64) {
        let (own, shared) = (&self.store.slabs, shared_slabs());
        (own.allocated_bytes() + shared.allocated_bytes(), own.unused_bytes() + shared.unused_bytes())
    }

    /// Whether a round of defragmentation would give something back: more lies unused than that, not counting what the last
    /// one has left because it could not be moved.
    #[inline]
    pub fn is_fragmented(&mut self, ignored_bytes: u64, percent_min: u64) -> bool {
        let (used, unused) = self.slab_use();
        let left = self.defragmentation.left_bytes.min(unused);
        self.defragmentation.left_bytes = left;
        let gain = unused - left;
        gain > ignored_bytes && gain * 100 > used * percent_min && gain > left / GROWTH_PART
    }

    /// Whether a round is under way.
    #[inline]
    pub fn is_defragmenting(&self) -> bool {
        self.defragmentation.stage.is_some()
    }

    /// What was moved so far.
    pub fn defragmentation_stats(&self) -> DefragmentationStats {
        self.defragmentation.stats
    }

    /// Begin a round, unless one is under way.
    pub fn begin_defragmentation(&mut self, choice: Choice) {
        if !self.is_defragmenting() {
            self.store.slabs.begin_drain(choice);
            shared_slabs().begin_drain(choice);
            self.defragmentation.stage = Some(Stage::Choose);
            self.defragmentation.hits_before = self.defragmentation.stats.hits;
            self.defragmentation.unused_before = self.slab_use().1;
            self.defragmentation.position = (0, 0, 0);
        }
    }

    /// Let the round end without moving any more.
    pub fn end_defragmentation(&mut self) {
        if self.is_defragmenting() {
            self.defragmentation.stage = Some(Stage::End);
            self.defragmentation.collections.clear();
            self.defragmentation.collection_place = 0;
        }
    }

    /// Go on with the round until `go_on` says no; true when there is more to do. While an image is written, nothing is
    /// moved: it knows where a value lies that is half out.
    pub fn defragment_step(&mut self, mut go_on: impl FnMut() -> bool) -> bool {
        while let Some(stage) = self.defragmentation.stage {
            if self.has_image() {
                return false;
            }
            let is_over = match stage {
                Stage::Choose => self.store.slabs.choose_step() && shared_slabs().choose_step(),
                Stage::Move => self.move_batch(),
                Stage::End => self.store.slabs.end_step() && shared_slabs().end_step(),
            };
            if is_over {
                self.defragmentation.stage = match stage {
                    Stage::Choose => Some(Stage::Move),
                    Stage::Move => Some(Stage::End),
                    Stage::End => None,
                };
            }
            if self.defragmentation.stage.is_none() {
                // Those that are kept for the next use were emptied for nothing otherwise.
                self.store.slabs.release_unused();
                self.defragmentation.left_bytes = self.left_by_round();
            } else if !go_on() {
                return true;
            }
        }
        false
    }

    /// Unused bytes that another round would not give back either: all of them, if this one could move nothing. It says
    /// nothing of what has become unused since it began.
    fn left_by_round(&self) -> u64 {
        let Defragmentation { stats, hits_before, unused_before, .. } = self.defragmentation;
        if stats.hits == hits_before {
            return self.slab_use().1.min(unused_before);
        }
        (self.store.slabs.left_bytes() + shared_slabs().left_bytes()).min(unused_before)
    }

    /// Move some of what lies in the chosen slabs; true when all was looked at.
    fn move_batch(&mut self) -> bool {
        self.store.slabs.allow_relocation(BATCH_BYTES);
        shared_slabs().allow_relocation(BATCH_BYTES);
        if let Some(key) = self.defragmentation.collections.pop() {
            self.move_parts(key);
            return false;
        }
        let (db, first, mut from) = self.defragmentation.position;
        for slot in first..(first + BATCH_SLOTS).min(SLOT_COUNT as usize) {
            let index = SlotIndex::new(slot as u16);
            let table = index.and_then(|index| self.databases[db].table_mut(index));
            if let Some(table) = table.filter(|table| table.len() > 0) {
                let Defragmentation { collections, stats, .. } = &mut self.defragmentation;
                let next = table.relocate(&mut self.store, from, stats, collections);
                self.defragmentation.position = next.map_or((db, slot + 1, 0), |place| (db, slot, place));
                return false;
            }
            from = 0;
        }
        let next = first + BATCH_SLOTS;
        self.defragmentation.position =
            if next < SLOT_COUNT as usize { (db, next, 0) } else { (self.databases.after(db), 0, 0) };
        self.defragmentation.position == (0, 0, 0)
    }

    /// Move parts of a large collection. What is left of it comes next.
    fn move_parts(&mut self, key: Box<[u8]>) {
        let place = std::mem::take(&mut self.defragmentation.collection_place);
        let hashed = self.hasher.hash_key(&key);
        let table = self.databases[self.defragmentation.position.0].table_mut(hashed.slot);
        let Some(object) = table.and_then(|table| table.object_to_move(&hashed)) else { return };
        let slabs = &mut self.store.slabs;
        let before = slabs.relocated() + shared_slabs().relocated();
        let next = object.relocate(slabs, place);
        let shared = shared_slabs();
        self.defragmentation.stats.hits += slabs.relocated() + shared.relocated() - before;
        let was_cut = slabs.relocation_was_cut() || shared.relocation_was_cut();
        let next = if was_cut { Some(place) } else { next };
        if let Some(next) = next {
            self.defragmentation.collection_place = next;
            self.defragmentation.collections.push(key);
        }
    }
}
