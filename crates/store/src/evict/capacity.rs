//! Estimates the total size of all evictable keys. The small queue and the window are sized as a share of
//! this total.
//!
//! `maxmemory` is only an upper bound: it also covers buffers, the replication backlog and unevictable keys.

use pycluster_hashing::Rng;

use super::sweep::EvictionScope;
use super::weight::weight;
use crate::keyspace::Keyspace;

/// Keys per database in one sample.
const SAMPLE_KEYS: usize = 32;
/// The estimate is a moving average over this many samples. Until that many samples exist, every eviction
/// takes a sample.
const MOVING_AVERAGE_SAMPLES: u32 = 64;
/// Evictions between later samples. Within these bounds, the average spans one turnover of the keys.
const EVICTIONS_PER_SAMPLE_MIN: u64 = 256;
const EVICTIONS_PER_SAMPLE_MAX: u64 = 2_048;

/// A moving average of the sampled total. Unlike the mean size of a key, this average stays valid when the
/// mix of sizes changes.
#[derive(Debug, Default)]
pub(super) struct CapacityEstimator {
    bytes: f64,
    samples: u32,
    /// Evictions until the next sample.
    evictions_left: u64,
    /// The `maxmemory` under which the samples were taken.
    limit_bytes: u64,
}

impl CapacityEstimator {
    /// Returns the estimate in bytes, or 0 if there is no memory limit. Call once per eviction.
    #[inline]
    pub(super) fn estimate(&mut self, keyspace: &Keyspace, scope: EvictionScope, rng: &mut Rng) -> u64 {
        let limit_bytes = keyspace.access_clock.queue_budget.limit_bytes();
        if limit_bytes != self.limit_bytes {
            *self = Self { limit_bytes, ..Self::default() };
        }
        self.evictions_left = self.evictions_left.saturating_sub(1);
        if self.samples < MOVING_AVERAGE_SAMPLES || self.evictions_left == 0 {
            self.samples = MOVING_AVERAGE_SAMPLES.min(self.samples + 1);
            self.evictions_left = (scope.len(keyspace) / u64::from(MOVING_AVERAGE_SAMPLES))
                .clamp(EVICTIONS_PER_SAMPLE_MIN, EVICTIONS_PER_SAMPLE_MAX);
            if limit_bytes > 0 {
                self.bytes +=
                    (sample_total_bytes(keyspace, scope, rng) - self.bytes) / f64::from(self.samples);
            }
        }
        limit_bytes.min(self.bytes as u64)
    }
}

#[cold]
fn sample_total_bytes(keyspace: &Keyspace, scope: EvictionScope, rng: &mut Rng) -> f64 {
    let mut total_bytes = 0.0;
    for database in keyspace.database_numbers().map(|number| keyspace.database(number)) {
        let keys = if scope.volatile_only { database.volatile_len() } else { database.len() };
        if keys == 0 {
            continue;
        }
        let (mut seen, mut bytes) = (0u32, 0);
        database.visit_from(rng.next_below(keys), SAMPLE_KEYS, scope.volatile_only, |entry| {
            seen += 1;
            bytes += if keyspace.is_protected(entry) { 0 } else { weight(entry) };
        });
        total_bytes += bytes as f64 * keys as f64 / f64::from(seen.max(1));
    }
    total_bytes
}
