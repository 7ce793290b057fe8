//! The state of eviction protection: the search for unprotected keys, and the memory of coordination keys.

use pycluster_resp::slot::SlotIndex;

use crate::evict::ProtectedPatterns;

/// Maximum number of new candidates recorded. Beyond this, random sampling finds candidates just as well.
pub(super) const NEW_CANDIDATES_MAX: usize = 1_024;

/// The protected patterns, and the progress of the search for unprotected keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Protection {
    pub protected: ProtectedPatterns,
    /// The database and cursor at which the search resumes.
    pub position: (usize, u64),
    /// The Unix time of the last timer tick, in microseconds. An outdated time only protects keys for longer.
    pub now_us: i64,
    pub(crate) meter: CoordinationMeter,
    /// The slots that are being migrated key by key, in ascending order.
    pub open_slots: Vec<SlotIndex>,
}

/// The number and the memory of the coordination keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct CoordinationUsage {
    pub keys: u64,
    pub bytes: u64,
}

/// The progress of the scan that measures the coordination keys.
#[derive(Clone, Debug, Default)]
pub(super) struct CoordinationMeter {
    /// The result of the last complete pass.
    pub(crate) measured: CoordinationUsage,
    /// The result of the current pass so far.
    pub partial: CoordinationUsage,
    /// The database and cursor at which the scan resumes.
    pub position: (usize, u64),
    /// The number of keys that must be scanned to keep pace with the writes.
    pub(crate) due_keys: f64,
}

/// Keys that were created or given a TTL since a search found no evictable key.
#[derive(Debug, Default)]
pub(super) struct NewCandidates {
    pub protected: ProtectedPatterns,
    pub volatile_only: bool,
    pub keys: Vec<(usize, Box<[u8]>)>,
}
