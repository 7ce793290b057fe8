//! The state of the search for keys that `eviction-protect` does not protect.

use crate::evict::ProtectedPatterns;

/// Maximum number of new candidates recorded. Beyond this, random sampling finds candidates just as well.
pub(super) const NEW_CANDIDATES_MAX: usize = 1_024;

/// The protected patterns, and the progress of the search for unprotected keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Protection {
    pub protected: ProtectedPatterns,
    /// The database and cursor at which the search resumes.
    pub position: (usize, u64),
}

/// Keys that were created or given a TTL since a search found no evictable key.
#[derive(Debug, Default)]
pub(super) struct NewCandidates {
    pub protected: ProtectedPatterns,
    pub volatile_only: bool,
    pub keys: Vec<(usize, Box<[u8]>)>,
}
