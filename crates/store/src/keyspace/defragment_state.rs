//! The progress and counters of defragmentation.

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
    /// Large collections from the last segment whose blocks still have to be checked. `collection_cursor` is
    /// the cursor within the last of these collections.
    pub collections: Vec<Box<[u8]>>,
    pub(crate) collection_cursor: u128,
    /// Unused bytes that the previous round could not reclaim.
    pub(crate) unreclaimed_bytes: u64,
    /// Value of `stats.hits` when the current round started. `unused_before` is the unused bytes at that
    /// time.
    pub(crate) hits_before: u64,
    pub(crate) unused_before: u64,
    pub stats: DefragmentationStats,
}
