//! Schedules the eviction advisor, whose shadow caches estimate the hit rate of other policies and sizes.

use pycluster_store::evict::{CacheConditions, Policy};
use pycluster_system::clock::monotonic_us;

use super::Core;

/// The length of a time slice in microseconds.
const SLICE_US: u64 = 250;
/// Accesses replayed between clock checks.
const ACCESSES_PER_CLOCK_CHECK: usize = 16;
/// Below this `maxmemory`, the shadow caches would use too large a share of the memory.
const MAXMEMORY_MIN: u64 = 256 << 20;

impl Core {
    /// Replays recorded accesses in the shadow caches for one time slice. Returns true if more remain.
    pub(super) fn run_advisor_slice(&mut self) -> bool {
        let Self { keyspace, server, .. } = self;
        let config = &server.config;
        let wanted = config.eviction_advice
            && config.maxmemory >= MAXMEMORY_MIN
            && !matches!(config.maxmemory_policy, Policy::NoEviction | Policy::VolatileTtl)
            && !server.replication.is_replica()
            && (keyspace.stats.evicted > 0 || keyspace.effects.access_log.is_enabled());
        keyspace.effects.access_log.set_enabled(wanted);
        if !wanted {
            server.memory.advisor.stop();
            return false;
        }
        let setting = |value: i64| u32::try_from(value).unwrap_or(u32::MAX);
        let conditions = CacheConditions {
            policy: config.maxmemory_policy,
            samples: usize::try_from(config.maxmemory_samples).unwrap_or(1),
            log_factor: setting(config.lfu_log_factor),
            decay_minutes: setting(config.lfu_decay_time),
            now_ms: server.now.monotonic_us / 1_000,
            keys: keyspace.total_len(),
            hits: keyspace.stats.hits,
            misses: keyspace.stats.misses,
        };
        let start_us = monotonic_us();
        let mut elapsed_us = 0;
        while elapsed_us < SLICE_US {
            let accesses = keyspace.effects.access_log.take(ACCESSES_PER_CLOCK_CHECK);
            if accesses.is_empty() {
                break;
            }
            server.memory.advisor.replay(&accesses, &conditions);
            elapsed_us = monotonic_us() - start_us;
        }
        server.monitoring.stats.advisor_us += elapsed_us;
        elapsed_us >= SLICE_US
    }
}
