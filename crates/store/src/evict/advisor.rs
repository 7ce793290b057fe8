//! Estimates the hit rate under other eviction policies and memory sizes, by replaying a sample of the keys
//! in shadow caches.

use super::policy::Policy;
use super::shadow::ShadowCache;
use crate::keyspace::{AccessEvent, AccessKind, KEYS_PER_SAMPLE};

/// Sampled requests per window. Two windows are kept, so the older half of the counts is dropped when a
/// window fills up.
const WINDOW_REQUESTS: u64 = 16_384;
/// Minimum number of sampled requests needed for an estimate.
const REQUESTS_MIN: u64 = 1_024;
const SMALLER_SIZE_FACTOR: f64 = 0.75;
const LARGER_SIZE_FACTOR: f64 = 1.25;

/// Settings and statistics of the real cache, which are the inputs of the shadow caches.
#[derive(Clone, Copy, Debug)]
pub struct CacheConditions {
    pub policy: Policy,
    pub samples: usize,
    pub log_factor: u32,
    pub decay_minutes: u32,
    pub now_ms: u64,
    /// Number of keys in the real keyspace.
    pub keys: u64,
    /// Keyspace hits and misses since startup.
    pub hits: u64,
    pub misses: u64,
}

/// Counts of requests for sampled keys during one measurement window.
#[derive(Clone, Debug, Default)]
struct Window {
    requests: u64,
    /// Hits of each shadow cache.
    shadow_hits: Vec<u64>,
    /// Total hits and misses of the real cache at the start of the window.
    start_counts: (u64, u64),
}

/// The estimated hit rate for one policy and cache size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    pub policy: Policy,
    /// Memory size relative to the real cache.
    pub size_factor: f64,
    /// Estimated hit rate in percent.
    pub hit_percent: f64,
}

/// The shadow caches and their hit counts.
#[derive(Debug, Default)]
pub struct Advisor {
    /// The first shadow is the baseline: it has the policy and size of the real cache.
    shadows: Vec<ShadowCache>,
    /// The real cache's policy when the shadows were created.
    policy: Policy,
    /// The previous window and the current one.
    windows: [Window; 2],
}

impl Advisor {
    /// Replays accesses to the real keyspace in every shadow cache.
    pub fn replay(&mut self, accesses: &[AccessEvent], conditions: &CacheConditions) {
        if self.policy != conditions.policy || self.shadows.is_empty() {
            self.reset(conditions);
        }
        for shadow in &mut self.shadows {
            let CacheConditions { samples, log_factor, decay_minutes, now_ms, .. } = *conditions;
            shadow.configure(samples, log_factor, decay_minutes, now_ms);
        }
        let keys = conditions.keys as f64 / KEYS_PER_SAMPLE as f64;
        let are_full = self.shadows.iter().all(ShadowCache::is_full);
        for access in accesses {
            if access.kind == AccessKind::Flushed {
                self.reset(conditions);
                continue;
            }
            let is_request = are_full && matches!(access.kind, AccessKind::Hit | AccessKind::Miss);
            let window = &mut self.windows[1];
            window.requests += u64::from(is_request);
            for (shadow, hits) in self.shadows.iter_mut().zip(&mut window.shadow_hits) {
                let found = shadow.replay(*access, keys);
                *hits += u64::from(is_request && found);
            }
        }
        if !are_full {
            self.windows[1].start_counts = (conditions.hits, conditions.misses);
        } else if self.windows[1].requests >= WINDOW_REQUESTS {
            self.windows.swap(0, 1);
            self.windows[1] = self.new_window(conditions);
        }
    }

    /// Whether the estimates apply to `policy`. After a policy change, they describe the old policy until
    /// keys are accessed again.
    pub fn applies_to(&self, policy: Policy) -> bool {
        self.policy == policy
    }

    /// Drops the shadow caches and their counts.
    pub fn stop(&mut self) {
        if !self.shadows.is_empty() {
            *self = Self::default();
        }
    }

    /// Returns the real cache's hit rate in percent over the measured windows, or `None` if there is too
    /// little data. `hits` and `misses` are as in [`CacheConditions`].
    pub fn hit_percent(&self, hits: u64, misses: u64) -> Option<f64> {
        let [before, now] = &self.windows;
        let start_counts = if before.requests > 0 { before.start_counts } else { now.start_counts };
        // CONFIG RESETSTAT may have reset the counters in the meantime.
        let (hits, misses) = (hits.saturating_sub(start_counts.0), misses.saturating_sub(start_counts.1));
        let has_enough_data = before.requests + now.requests >= REQUESTS_MIN && hits + misses > 0;
        has_enough_data.then(|| percent(hits, hits + misses))
    }

    /// Returns estimates for the other policies at the same size, and for the current policy with 25% less
    /// and 25% more memory. The result is empty while there is too little data.
    pub fn estimates(&self, hits: u64, misses: u64) -> Vec<Estimate> {
        let Some(current) = self.hit_percent(hits, misses) else { return Vec::new() };
        let [before, now] = &self.windows;
        let requests = before.requests + now.requests;
        let found = |index: usize| {
            let hits_in = |window: &Window| window.shadow_hits.get(index).copied().unwrap_or_default();
            hits_in(before) + hits_in(now)
        };
        // Correct for sampling bias: the sampled keys may be more or less popular than average, and a very
        // small cache has a lower hit rate than a large one. The bias affects all shadows, and the baseline
        // shadow measures it.
        let correction = current - percent(found(0), requests);
        let estimate = |(index, shadow): (usize, &ShadowCache)| Estimate {
            policy: shadow.policy,
            size_factor: shadow.size_factor,
            hit_percent: (percent(found(index), requests) + correction).clamp(0.0, 100.0),
        };
        self.shadows.iter().enumerate().skip(1).map(estimate).collect()
    }

    fn reset(&mut self, conditions: &CacheConditions) {
        let current = conditions.policy;
        let others = if current.is_volatile_only() {
            [Policy::VolatileLru, Policy::VolatileLfu, Policy::VolatileS3Fifo, Policy::VolatileWTinyLfu]
        } else {
            [Policy::AllKeysLru, Policy::AllKeysLfu, Policy::AllKeysS3Fifo, Policy::AllKeysWTinyLfu]
        };
        let others = others.into_iter().filter(|policy| *policy != current).map(|policy| (policy, 1.0));
        let sizes = [(current, SMALLER_SIZE_FACTOR), (current, LARGER_SIZE_FACTOR)];
        let shadow = |(index, (policy, size))| ShadowCache::new(policy, size, index as u64);
        self.shadows =
            [(current, 1.0)].into_iter().chain(others).chain(sizes).enumerate().map(shadow).collect();
        self.policy = current;
        self.windows = [Window::default(), self.new_window(conditions)];
    }

    fn new_window(&self, conditions: &CacheConditions) -> Window {
        let start_counts = (conditions.hits, conditions.misses);
        Window { shadow_hits: vec![0; self.shadows.len()], start_counts, ..Window::default() }
    }
}

fn percent(hits: u64, requests: u64) -> f64 {
    100.0 * hits as f64 / requests.max(1) as f64
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;
    use crate::evict::{Evictor, SampledEvictor};
    use crate::keyspace::{Keys, Keyspace, KeyspaceStats, NewExpiry, NewValue};

    const KEY_COUNT: u64 = 100_000;
    const REQUEST_COUNT: usize = 300_000;

    /// Draws a key rank from a Zipf distribution with exponent 1.
    fn zipf(rng: &mut Rng) -> u64 {
        ((KEY_COUNT as f64).powf(rng.next_f64()) - 1.0) as u64
    }

    /// Runs a cache-aside workload on a cache that holds `max_keys` keys. Returns the hit rate of the second
    /// half in percent, and the final stats.
    fn run_workload(
        policy: Policy,
        max_keys: u64,
        mut advisor: Option<&mut Advisor>,
    ) -> (f64, KeyspaceStats) {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let (mut evictor, mut rng) = (SampledEvictor::default(), Rng::from_seed(5));
        evictor.configure(policy, 5);
        keyspace.access_clock.configure(policy, 10, 1);
        keyspace.effects.access_log.set_enabled(advisor.is_some());
        let mut half = KeyspaceStats::default();
        for request in 0..REQUEST_COUNT {
            // 20,000 requests per second.
            let now_ms = request as u64 / 20;
            keyspace.access_clock.set_time(now_ms);
            let name = zipf(&mut rng).to_string();
            let mut keys = Keys::new(&mut keyspace, 0, 0, true);
            let key = keys.hash_key(name.as_bytes());
            if keys.read(&key).is_none() {
                keys.set(&key, NewValue::Int(1), NewExpiry::None);
            }
            while keyspace.total_len() > max_keys {
                evictor.evict_one(&mut keyspace, &mut rng).unwrap();
            }
            if let Some(advisor) = advisor.as_deref_mut().filter(|_| request % 1_000 == 0) {
                let KeyspaceStats { hits, misses, .. } = keyspace.stats;
                let keys = keyspace.total_len();
                let (samples, log_factor, decay_minutes) = (5, 10, 1);
                let conditions = CacheConditions {
                    policy,
                    samples,
                    log_factor,
                    decay_minutes,
                    now_ms,
                    keys,
                    hits,
                    misses,
                };
                advisor.replay(&keyspace.effects.access_log.take(usize::MAX), &conditions);
            }
            if request == REQUEST_COUNT / 2 {
                half = keyspace.stats;
            }
        }
        let KeyspaceStats { hits, misses, .. } = keyspace.stats;
        (percent(hits - half.hits, hits + misses - half.hits - half.misses), keyspace.stats)
    }

    #[test]
    fn hit_rate_estimate_corrects_for_sampling_bias() {
        // No sampled key is requested twice, while the real cache has a hit rate of 40%.
        let (mut advisor, mut rng) = (Advisor::default(), Rng::from_seed(1));
        let (mut hits, mut misses) = (0, 0);
        for _ in 0..3_000 {
            let hash = rng.next_u64();
            let accesses = [AccessKind::Miss, AccessKind::Created].map(|kind| AccessEvent {
                hash,
                kind,
                expires: false,
            });
            (hits, misses) = (hits + 40, misses + 60);
            let (policy, keys, now_ms) = (Policy::AllKeysS3Fifo, 10_000, 0);
            let (samples, log_factor, decay_minutes) = (5, 10, 1);
            let conditions =
                CacheConditions { policy, samples, log_factor, decay_minutes, now_ms, keys, hits, misses };
            advisor.replay(&accesses, &conditions);
        }
        let estimates = advisor.estimates(hits, misses);
        assert_eq!(estimates.iter().map(|estimate| estimate.hit_percent).collect::<Vec<_>>(), [40.0; 5]);
    }

    #[test]
    fn hit_rate_estimate_for_another_policy_matches_its_measured_rate() {
        let mut advisor = Advisor::default();
        let (_, stats) = run_workload(Policy::AllKeysLru, 10_000, Some(&mut advisor));
        let estimates = advisor.estimates(stats.hits, stats.misses);
        assert_eq!(estimates.len(), 5);
        assert!(advisor.applies_to(Policy::AllKeysLru) && !advisor.applies_to(Policy::AllKeysS3Fifo));
        let other = estimates.iter().find(|estimate| estimate.policy == Policy::AllKeysS3Fifo).unwrap();
        let (measured, _) = run_workload(other.policy, 10_000, None);
        // At this cache size, each shadow holds only about 80 keys.
        assert!((measured - other.hit_percent).abs() < 5.0, "estimated {other:?}, but measured {measured}");
    }
}
