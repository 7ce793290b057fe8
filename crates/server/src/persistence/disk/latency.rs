//! Measures how long a thread's writes and fsyncs take (`disk_latency_ms`).

use std::sync::{Mutex, MutexGuard, PoisonError};

use pycluster_system::clock::monotonic_us;

/// How long a finished operation counts as recent.
const RECENT_US: u64 = 3_000_000;

/// The duration of the slowest recent or running disk operation of one thread. Any thread may read it.
#[derive(Debug, Default)]
pub(crate) struct LatencyGauge(Mutex<Measurements>);

#[derive(Debug, Default)]
struct Measurements {
    running_since_us: Option<u64>,
    peak_us: u64,
    peak_ended_us: u64,
}

impl LatencyGauge {
    /// Runs `operation` and records its duration.
    pub(crate) fn measure<T>(&self, operation: impl FnOnce() -> T) -> T {
        self.lock().running_since_us = Some(monotonic_us());
        let result = operation();
        self.lock().end(monotonic_us());
        result
    }

    /// Returns the latency at `now_us` on the monotonic clock, or 0 if there was no recent operation.
    pub(crate) fn latency_us(&self, now_us: u64) -> u64 {
        self.lock().latency_us(now_us)
    }

    fn lock(&self) -> MutexGuard<'_, Measurements> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Measurements {
    fn end(&mut self, now_us: u64) {
        let duration_us = self.running_us(now_us);
        self.running_since_us = None;
        if duration_us >= self.latency_us(now_us) {
            (self.peak_us, self.peak_ended_us) = (duration_us, now_us);
        }
    }

    fn running_us(&self, now_us: u64) -> u64 {
        self.running_since_us.map_or(0, |since_us| now_us.saturating_sub(since_us))
    }

    fn latency_us(&self, now_us: u64) -> u64 {
        let is_recent = now_us.saturating_sub(self.peak_ended_us) < RECENT_US;
        self.running_us(now_us).max(if is_recent { self.peak_us } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_includes_a_running_operation_and_returns_to_normal() {
        let mut measurements = Measurements { running_since_us: Some(1_000), ..Measurements::default() };
        assert_eq!(measurements.latency_us(9_000), 8_000);
        measurements.end(10_000);
        measurements.running_since_us = Some(11_000);
        measurements.end(11_005);
        assert_eq!(measurements.latency_us(10_000 + RECENT_US - 1), 9_000);
        assert_eq!(measurements.latency_us(10_000 + RECENT_US), 0);
    }
}
