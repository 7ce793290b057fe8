//! Transparent compression of string values with a dictionary that is trained on the keyspace.
//!
//! A write compresses its value with the current dictionary. In the background, a training builds a
//! candidate from a sample of all keys. If the candidate is adopted, a pass re-encodes every value, and
//! the old dictionary is dropped once no entry refers to it. The size of the data therefore depends on the
//! data and not on its history, so another process needs about the same memory for the same keys.

#[cfg(test)]
mod tests;

use pycluster_compression::Dictionary;
use pycluster_system::clock::monotonic_us;

use super::codec::CompressionTotals;
use super::compression_state::{Candidate, CompressionEstimate, Maintenance, Pass, Training};
use super::space::Keyspace;

/// No training begins while entries refer to this many previous dictionaries.
const STALE_DICTIONARIES_MAX: usize = 3;
/// An estimate is reported for this long.
const ESTIMATE_LIFETIME_US: u64 = 5_000_000;
/// Data that arrives in bulk pays one microsecond of background work per this many bytes, so that it cannot outrun
/// a training or a pass.
const BULK_BYTES_PER_US: u64 = 64;
const BULK_WORK_US_MAX: u64 = 1_000;

/// Returns the time of background work that belongs to `bytes` of a load, a restore or an import.
pub fn bulk_compression_us(bytes: usize) -> u64 {
    (bytes as u64 / BULK_BYTES_PER_US).min(BULK_WORK_US_MAX)
}

/// The state of compression, for INFO and for the memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompressionStatus {
    pub totals: CompressionTotals,
    /// The dictionaries that exist now, and the number that have been adopted.
    pub dictionaries: usize,
    pub rotations: u64,
    /// The memory of the dictionaries, buffers and samples.
    pub working_bytes: u64,
    /// Whether the pending work is expected to free memory.
    pub is_catching_up: bool,
}

impl Keyspace {
    /// Switches compression on or off. Existing values follow in [`compression_step`](Self::compression_step).
    pub fn set_compression(&mut self, is_enabled: bool) {
        if is_enabled != self.store.codec.is_enabled() {
            self.restart_compression(is_enabled);
            if is_enabled {
                self.catch_up();
            }
        }
    }

    /// Whether compression is on, or still has values to decompress or an estimate to make.
    #[inline]
    pub fn is_compression_active(&self) -> bool {
        self.store.codec.is_in_use() || self.compression.is_estimate_requested
    }

    pub fn compression_status(&self) -> CompressionStatus {
        let (codec, state) = (&self.store.codec, &self.compression);
        let training_bytes = state.training.as_ref().map_or(0, |training| training.memory_bytes());
        CompressionStatus {
            totals: codec.totals,
            dictionaries: codec.dictionary_count(),
            rotations: state.rotations,
            working_bytes: (codec.memory_bytes() + training_bytes) as u64,
            is_catching_up: state.is_catching_up,
        }
    }

    /// Schedules the work that is due at `now_us` on the monotonic clock. Must not be called during a load.
    /// Returns true if a load has ended since the last call.
    pub fn update_compression(&mut self, now_us: u64) -> bool {
        let has_loaded = std::mem::take(&mut self.compression.has_loaded);
        let (grown_bytes, stored_bytes) = (self.store.codec.grown_bytes, self.used_bytes());
        if has_loaded || self.compression.schedule.is_pass_for_edits_due(now_us, grown_bytes, stored_bytes) {
            self.catch_up();
        }
        self.store.codec.drop_unused();
        let version = || (self.stats.dirty, self.databases.stored_len());
        self.compression.schedule.advance(now_us, self.store.codec.written_bytes, version);
        has_loaded
    }

    /// Sets whether APPEND, SETRANGE and SETBIT compress a compressed value again. That is slow for a value that is
    /// edited often, but necessary if the uncompressed values would cause evictions.
    pub fn keep_edits_compressed(&mut self, is_necessary: bool) {
        self.store.codec.keeps_edits_compressed = is_necessary;
    }

    /// Trains more often, because data of an unknown kind is arriving in bulk, and only `free_bytes` of memory remain.
    pub fn expect_bulk_writes(&mut self, free_bytes: u64) {
        self.compression.schedule.expect_bulk(self.used_bytes(), free_bytes);
    }

    /// Does the share of the background work that belongs to `loaded_bytes` of a file or a full sync.
    pub fn compress_loaded(&mut self, loaded_bytes: usize) {
        if self.store.codec.is_enabled() {
            self.compression.has_loaded = true;
            self.expect_bulk_writes(match self.access_clock.limit_bytes() {
                0 => u64::MAX,
                limit_bytes => limit_bytes.saturating_sub(self.used_bytes()),
            });
            let end_us = monotonic_us() + bulk_compression_us(loaded_bytes);
            self.compression_step(|| monotonic_us() < end_us);
        }
    }

    /// Replaces the dictionary even if the next candidate is not better.
    pub fn request_dictionary_rotation(&mut self) {
        self.compression.schedule.is_rotation_due = true;
    }

    /// Returns a recent estimate. If there is none, requests one from the background work.
    pub fn poll_compression_estimate(&mut self, now_us: u64) -> Option<CompressionEstimate> {
        let state = &mut self.compression;
        if state.estimate.is_none() || now_us >= state.estimate_requested_us + ESTIMATE_LIFETIME_US {
            (state.estimate, state.is_estimate_requested, state.estimate_requested_us) = (None, true, now_us);
        }
        state.estimate
    }

    /// Whether [`compression_step`](Self::compression_step) has work to do.
    #[inline]
    pub fn has_compression_work(&self) -> bool {
        let state = &self.compression;
        self.is_compression_active()
            && (state.training.is_some()
                || state.pass.is_some()
                || self.is_training_due()
                || self.is_pass_due())
    }

    /// Whether work remains, including work that waits for the next tick or for flushed keys to be freed.
    pub fn is_compression_in_progress(&self) -> bool {
        self.compression.has_loaded || self.store.codec.stale_count() > 0 || self.has_compression_work()
    }

    /// Works until `should_continue` returns false. Returns the bytes by which the re-encoded entries have grown.
    pub fn compression_step(&mut self, mut should_continue: impl FnMut() -> bool) -> i64 {
        let mut growth_bytes = 0;
        loop {
            if let Some(training) = &mut self.compression.training {
                if training.step(&self.databases, self.store.codec.current()) {
                    self.finish_training();
                }
            } else if self.is_training_due() {
                self.begin_training();
            } else if let Some(pass) = &mut self.compression.pass {
                match pass.step(&mut self.databases, &mut self.store, &self.hasher) {
                    Some(bytes) => growth_bytes += bytes,
                    None => self.compression.pass = None,
                }
            } else if self.is_pass_due() {
                (self.compression.pass, self.compression.needs_pass) = (Some(Pass::default()), false);
            } else {
                self.compression.is_catching_up = false;
                break;
            }
            if !should_continue() {
                break;
            }
        }
        self.store.codec.drop_unused();
        self.compression.is_catching_up &= self.has_compression_work();
        growth_bytes
    }

    /// Drops the dictionary and the samples if a flush has left no keys. Lazily freed keys keep their dictionary.
    pub(super) fn forget_flushed_values(&mut self) {
        if self.is_compression_active() && self.databases.stored_len() == 0 {
            self.restart_compression(self.store.codec.is_enabled());
        }
    }

    fn restart_compression(&mut self, is_enabled: bool) {
        self.store.codec.restart(is_enabled);
        let Maintenance { rotations, is_estimate_requested, .. } = self.compression;
        self.compression = Maintenance { rotations, is_estimate_requested, ..Maintenance::default() };
    }

    /// Schedules a training on all current keys, and a pass.
    fn catch_up(&mut self) {
        self.store.codec.grown_bytes = 0;
        self.compression.schedule.record_catch_up();
        if self.databases.stored_len() > 0 {
            self.compression.schedule.request_training();
            (self.compression.needs_pass, self.compression.is_catching_up) = (true, true);
        }
    }

    #[inline]
    fn is_training_due(&self) -> bool {
        let (codec, state) = (&self.store.codec, &self.compression);
        state.is_estimate_requested
            || state.schedule.is_due(codec.written_bytes)
                && codec.is_enabled()
                && codec.stale_count() < STALE_DICTIONARIES_MAX
    }

    /// A pass is repeated while entries refer to a previous dictionary, because RENAME or SWAPDB can move them
    /// behind its cursor. Flushed keys are out of its reach, so it waits until they are freed.
    fn is_pass_due(&self) -> bool {
        self.compression.needs_pass || self.store.codec.stale_count() > 0 && !self.has_flushed_keys()
    }

    fn begin_training(&mut self) {
        let version = (self.stats.dirty, self.databases.stored_len());
        let written_bytes = std::mem::take(&mut self.store.codec.written_bytes);
        let state = &mut self.compression;
        state.is_rotating = state.schedule.begin_training(written_bytes, version);
        state.training = Some(Box::new(Training::new(&self.databases)));
    }

    fn finish_training(&mut self) {
        let (codec, state) = (&mut self.store.codec, &mut self.compression);
        let Some(Candidate { dictionary, is_better, estimate }) =
            state.training.take().and_then(|training| training.finish())
        else {
            state.is_estimate_requested = false;
            return;
        };
        if std::mem::take(&mut state.is_estimate_requested) {
            state.estimate = Some(estimate);
        }
        if estimate.sampled_values > 0 && estimate.saved_bytes == 0 {
            state.schedule.record_no_saving();
        }
        if !codec.is_enabled() || !(is_better || state.is_rotating) {
            return;
        }
        // A dictionary that no value uses would only be rotated forever.
        let is_useful = is_better || codec.totals.values > 0;
        let dictionary = (!is_useful).then(|| Dictionary::new(&[])).flatten().unwrap_or(dictionary);
        state.schedule.record_adoption(dictionary.is_empty());
        codec.adopt(dictionary);
        state.rotations += 1;
        state.needs_pass |= is_better;
        state.is_catching_up |= is_better;
    }
}
