//! Skips most attempts to compress values of a size at which values have not been shrinking.

use pycluster_compression::VALUE_BYTES_MAX;

/// Consecutive failures after which a size class is only probed.
const FAILURES_MAX: u16 = 64;
/// A probe tries one value in this many.
const PROBE_INTERVAL: u16 = 128;

/// For each power of two, the values since one last shrank. The count cycles once probing has started.
#[derive(Default)]
pub(super) struct Backoff([u16; VALUE_BYTES_MAX.ilog2() as usize + 1]);

impl Backoff {
    /// Counts a value of `length` bytes, and returns whether to try compressing it.
    #[inline]
    pub(super) fn should_try(&mut self, length: usize) -> bool {
        let count = &mut self.0[length.ilog2() as usize];
        *count = if *count < FAILURES_MAX + PROBE_INTERVAL - 1 { *count + 1 } else { FAILURES_MAX };
        *count <= FAILURES_MAX
    }

    /// Records that a value of `length` bytes has shrunk.
    pub(super) fn record_success(&mut self, length: usize) {
        self.0[length.ilog2() as usize] = 0;
    }
}
