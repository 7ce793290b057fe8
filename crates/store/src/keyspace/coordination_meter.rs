//! Measures the memory of the coordination keys with an incremental scan of the keyspace.
//!
//! Exact accounting would cost time on every write and deletion. Instead the timer advances the scan, and so
//! does each write to a coordination key, in proportion to its size. A pass therefore completes before these
//! keys can grow far beyond their limit.

use super::entry::EntryRef;
use super::protection_state::{CoordinationMeter, CoordinationUsage};
use super::space::Keyspace;
use crate::evict::is_coordination_key;

/// Maximum number of keys scanned for one write or one timer tick.
const STEP_KEYS_MAX: usize = 1_024;
/// A pass completes while writes use up this fraction of the memory that remains below the limit.
const PASSES_PER_HEADROOM: u64 = 4;
/// Close to the limit, a pass completes while writes add this fraction of the limit.
const PASSES_PER_LIMIT_MAX: u64 = 32;

impl Keyspace {
    /// Returns the coordination keys that the last complete pass found.
    #[inline]
    pub fn coordination_usage(&self) -> CoordinationUsage {
        self.protection.meter.measured
    }

    /// Discards the measurement.
    pub fn reset_coordination_usage(&mut self) {
        self.protection.meter = CoordinationMeter::default();
    }

    /// Advances the scan by one step at the Unix time `now_us`.
    pub fn measure_coordination_step(&mut self, now_us: i64) {
        self.protection.now_us = now_us;
        self.measure_keys(STEP_KEYS_MAX);
    }

    /// Advances the scan for a write of `bytes` to a coordination key.
    pub fn measure_coordination_write(&mut self, bytes: u64, limit_bytes: u64) {
        let pass_keys = (self.total_len() + 1) as f64;
        let meter = &mut self.protection.meter;
        let headroom_bytes = limit_bytes.saturating_sub(meter.measured.bytes);
        let pass_bytes = (headroom_bytes / PASSES_PER_HEADROOM).max(limit_bytes / PASSES_PER_LIMIT_MAX + 1);
        meter.due_keys = pass_keys.min(meter.due_keys + pass_keys * bytes as f64 / pass_bytes as f64);
        let keys = STEP_KEYS_MAX.min(meter.due_keys as usize);
        if keys > 0 {
            self.protection.meter.due_keys -= self.measure_keys(keys).max(keys) as f64;
        }
    }

    /// Scans about `keys` keys, or up to the end of the pass. Returns the number of keys scanned.
    fn measure_keys(&mut self, keys: usize) -> usize {
        let mut scanned = 0;
        while scanned < keys {
            let (first, cursor) = self.protection.meter.position;
            let Some(db) = self.database_numbers().find(|db| *db >= first) else {
                let meter = &mut self.protection.meter;
                (meter.measured, meter.position) = (std::mem::take(&mut meter.partial), (0, 0));
                break;
            };
            let mut batch: Vec<EntryRef<'_>> = Vec::with_capacity(keys - scanned);
            let next =
                self.databases[db].scan(if db == first { cursor } else { 0 }, keys - scanned, |entry| {
                    // Prefetch the whole batch, so that the cache misses overlap.
                    entry.prefetch();
                    batch.push(entry);
                });
            scanned += batch.len();
            for entry in batch {
                if is_coordination_key(entry, self.protection.now_us) {
                    self.protection.meter.partial.keys += 1;
                    self.protection.meter.partial.bytes += entry.memory_bytes() as u64;
                } else {
                    // A key can lose its protection through time or an in-place change, which nothing else
                    // records.
                    self.effects.track_unprotected(db, entry);
                }
            }
            self.protection.meter.position = if next == 0 { (db + 1, 0) } else { (db, next) };
        }
        scanned
    }
}
