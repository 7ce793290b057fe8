//! Samples the names of evicted keys.

use super::key_log::{KeyEvent, KeyLog};
use super::sampler::Sampler;

const LOGGED_EVICTIONS_MAX: usize = 4_096;

/// The most recent sampled evictions of a keyspace.
#[derive(Debug)]
pub struct EvictionSamples {
    sampler: Sampler,
    /// The time of the last tick. The eviction advisor's keyspaces never tick, so they log nothing.
    now_us: Option<u64>,
    pub log: KeyLog,
}

impl Default for EvictionSamples {
    fn default() -> Self {
        Self { sampler: Sampler::default(), now_us: None, log: KeyLog::new(LOGGED_EVICTIONS_MAX) }
    }
}

impl EvictionSamples {
    /// Sets the monotonic time and adapts the sampling interval. Call this several times per second.
    pub fn tick(&mut self, now_us: u64) {
        self.now_us = Some(now_us);
        self.sampler.update_rate(now_us);
    }

    /// Counts an eviction, and logs it if it is sampled.
    #[inline]
    pub(crate) fn record(&mut self, db: usize, name: &[u8]) {
        if let Some(time_us) = self.now_us
            && self.sampler.is_due(1)
            && let Some((_, weight)) = self.sampler.next(1)
        {
            self.log.push(KeyEvent { db, name, weight, time_us, is_hit: false });
        }
    }
}
