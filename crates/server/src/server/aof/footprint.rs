//! Measures the AOF's costs, and rewrites it before its volume is full or its load needs too much time or memory.

use pycluster_protocol::Flags;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::ticks_to_ns;
use pycluster_system::spare_memory::SpareMemory;

use crate::limits::memory::{charged_bytes, counted_bytes};
use crate::persistence::aof::Sizes;
use crate::server::Server;

/// Other processes use the volume too, so the free space is also measured at this interval.
const MEASUREMENT_INTERVAL_US: u64 = 1_000_000;

impl Server {
    /// Returns the sizes of the AOF, or `None` unless it is enabled and has its base.
    pub fn aof_sizes(&self, keyspace: &Keyspace) -> Option<Sizes> {
        let aof = &self.persistence.aof;
        let stats = aof.is_loadable().then(|| aof.stats())?;
        Some(aof.rewrites.footprint.sizes(
            stats.base_bytes,
            stats.current_bytes,
            charged_bytes(keyspace, self),
        ))
    }

    /// Updates the replay time, and requests the free space if that is due.
    pub fn sample_aof_footprint(&mut self, keyspace: &Keyspace) {
        if !self.persistence.aof.is_enabled() {
            return;
        }
        let (memory_bytes, data_bytes) = (charged_bytes(keyspace, self), counted_bytes(keyspace, self));
        let aof = &mut self.persistence.aof;
        // A script or a transaction is logged as its write commands, which have their own statistics.
        let commands = self.commands.registry.all().zip(&self.monitoring.stats.commands);
        let writes = commands.filter(|(spec, _)| spec.flags.contains(Flags::WRITE));
        let ticks = writes.map(|(_, stats)| stats.ticks).sum();
        let (total_bytes, has_write_error) = (aof.stats().current_bytes, aof.failure().is_some());
        let (footprint, now_us) = (&mut aof.rewrites.footprint, self.now.monotonic_us);
        footprint.sample(memory_bytes, ticks_to_ns(ticks) / 1_000, self.stream.log.end());
        footprint.record_data_size(data_bytes);
        if now_us >= footprint.measured_at_us + MEASUREMENT_INTERVAL_US
            && footprint.needs_measurement(total_bytes, has_write_error)
        {
            footprint.measured_at_us = now_us;
            aof.measure_space();
        }
    }

    /// Records a step of the replay, whose time and memory the next start would need again.
    pub fn record_replay_step(&mut self, keyspace: &Keyspace, elapsed_us: u64) {
        let data_bytes = counted_bytes(keyspace, self);
        let footprint = &mut self.persistence.aof.rewrites.footprint;
        footprint.replay_us += elapsed_us;
        footprint.record_data_size(data_bytes);
    }

    /// Returns whether a rewrite should reduce the time or the memory of the next load.
    pub(super) fn needs_rewrite_for_load(&mut self, keyspace: &Keyspace) -> bool {
        let (rewrites, now_us) = (&mut self.persistence.aof.rewrites, self.now.monotonic_us);
        if now_us < rewrites.footprint.next_check_us || !rewrites.cooldown_elapsed(self.now) {
            return false;
        }
        rewrites.footprint.next_check_us = now_us + MEASUREMENT_INTERVAL_US;
        let footprint = &self.persistence.aof.rewrites.footprint;
        let fits = |sizes: Sizes| footprint.free_bytes.is_none_or(|bytes| bytes > sizes.snapshot_bytes);
        self.aof_sizes(keyspace).is_some_and(fits)
            && footprint.is_load_costly(counted_bytes(keyspace, self), || SpareMemory::read().spare_bytes())
    }

    /// Schedules a rewrite if space is short or a write has failed, unless automatic rewrites are disabled.
    pub(super) fn schedule_rewrite_for_space(&mut self, keyspace: &Keyspace) {
        let Some(sizes) = self.aof_sizes(keyspace) else { return };
        let has_write_error = self.persistence.aof.failure().is_some();
        let rewrites = &mut self.persistence.aof.rewrites;
        if self.config.aof.rewrite_percentage > 0 && !rewrites.scheduled && !rewrites.is_running() {
            let is_backoff_over = rewrites.backoff_elapsed(self.now);
            rewrites.scheduled = rewrites.footprint.attempts_rewrite(sizes, has_write_error, is_backoff_over);
        }
    }
}
