//! The progress and counters of defragmentation.

use pycluster_memory::HeapUsage;

/// Resident memory that is free but cannot be released, because it shares slabs or pages with live blocks.
#[derive(Clone, Copy, Debug)]
pub struct Fragmentation {
    pub bytes: u64,
    /// The part of `bytes` that the last round of defragmentation could not reclaim.
    pub unreclaimed_bytes: u64,
}

impl Fragmentation {
    /// Whether a round could reclaim more than `bytes_min`. If the last round left some fragmentation, another
    /// round is worthwhile only after that has grown by an eighth.
    pub fn is_reclaimable(self, bytes_min: u64) -> bool {
        self.bytes - self.unreclaimed_bytes > bytes_min.max(self.unreclaimed_bytes / 8)
    }
}

/// Defragmentation counters since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DefragmentationStats {
    /// Number of blocks moved.
    pub hits: u64,
    /// Number of keys whose entry was moved. `key_misses` counts those that were left in place.
    pub key_hits: u64,
    pub key_misses: u64,
}

/// The phase of a defragmentation round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    SelectSlabs,
    Move,
    End,
}

/// State of the current round, and the result of the previous one.
#[derive(Default)]
pub(super) struct Defragmentation {
    pub stage: Option<Stage>,
    /// Where to resume: database, slot and position in the slot's table.
    pub position: (usize, usize, u64),
    /// The keys of the last segment's external values, whose blocks still have to be checked. `collection_cursor`
    /// is the cursor within the last of these values.
    pub collections: Vec<Box<[u8]>>,
    pub(crate) collection_cursor: u128,
    /// Unused bytes that the previous round could not reclaim.
    pub(crate) unreclaimed_bytes: u64,
    /// The unused bytes of the slabs, and the state of the heap, when the current round started.
    pub(crate) slab_unused_before: u64,
    pub(crate) heap_before: HeapUsage,
    pub stats: DefragmentationStats,
}
