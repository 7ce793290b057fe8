//! Estimates the memory that the rest of a backfill needs.

/// Without a saved size, there is no estimate until this share of the keys has been scanned.
const SAMPLE_SHARE_MIN: f64 = 1.0 / 32.0;
/// The margin for errors, as a share of the complete index. It is held until the backfill ends.
const MARGIN_SHARE: f64 = 1.0 / 16.0;

#[derive(Default)]
pub(super) struct SizeEstimate {
    /// The memory of the index when its snapshot was taken.
    pub saved_bytes: Option<u64>,
    pub scanned_keys: u64,
    /// The memory that the scanned keys have added to the index.
    pub scanned_bytes: u64,
}

impl SizeEstimate {
    /// Returns the bytes to reserve for an index that has `current_bytes`, in a database of `key_count` keys.
    pub(super) fn remaining_bytes(&self, current_bytes: usize, key_count: u64) -> u64 {
        let (current, share) = (current_bytes as f64, (self.scanned_keys as f64 / key_count as f64).min(1.0));
        let remaining = match self.saved_bytes.map(|bytes| bytes as f64) {
            // The second term is larger if documents were added after the snapshot.
            Some(saved) => (saved - current).max(saved * (1.0 - share)),
            None if share >= SAMPLE_SHARE_MIN => self.scanned_bytes as f64 * (1.0 - share) / share,
            None => 0.0,
        };
        (remaining + (current + remaining) * MARGIN_SHARE) as u64
    }
}
