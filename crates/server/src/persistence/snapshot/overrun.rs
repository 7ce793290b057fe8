//! Decides whether a large value that a write waits for may be serialized although its destination lags.
//!
//! The output then waits in memory instead of the write waiting for a disk or a replica. Each value is serialized
//! once, so a queue never exceeds the size of the data.

use pycluster_system::spare_memory::SpareMemory;

/// How long a measurement of the spare memory applies.
const MEASUREMENT_US: u64 = 5_000;

/// The limit for a queue that has exceeded its backpressure threshold.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OverrunLimit {
    limit_bytes: u64,
    /// When the limit is measured again, on the monotonic clock.
    valid_until_us: u64,
}

impl OverrunLimit {
    /// Returns whether a queue of `queued_bytes` may grow. It may take half of the memory that buffers can have,
    /// because a replica or a migration target is disconnected when that memory runs out.
    pub(crate) fn allows(&mut self, queued_bytes: u64, now_us: u64) -> bool {
        if now_us >= self.valid_until_us {
            self.limit_bytes = SpareMemory::read().buffer_limit_bytes(queued_bytes) / 2;
            self.valid_until_us = now_us + MEASUREMENT_US;
        }
        queued_bytes < self.limit_bytes
    }
}
