//! W-TinyLFU victim selection: evicts the least frequently used keys.

use super::admission_queue::{ATTEMPTS_MAX, DequeuedKey, pop_oldest};
use super::evictor::NoCandidate;
use super::pool::EvictionPool;
use super::sweep::{EvictionScope, Sweep};
use super::tinylfu::TinyLfu;
use super::weight::weight;
use crate::keyspace::Keyspace;

/// Sampling rounds per eviction. The eviction fails if these rounds find only protected keys.
const SAMPLING_ROUNDS_MAX: usize = 4;
/// The first round in which a key inside the window may be evicted, if there is no other candidate.
const FALLBACK_ROUND: usize = 1;
/// While all victims come from the window, the main cache is resampled after this many keys have left the
/// window, because counts are halved over time.
const DEQUEUES_PER_SAMPLE: u32 = 128;
/// Extra samples taken before evicting a key that is used more often than recent victims. The least used keys
/// may be few and large.
const RESAMPLES_MAX: usize = 4;

/// Selects victims according to [`TinyLfu`].
#[derive(Debug, Default)]
pub(super) struct TinyLfuEvictor {
    sweep: Sweep,
    pool: EvictionPool,
    /// Keys that have left the window since the last sample.
    dequeues_since_sample: u32,
    /// Buffer for the name of the last key that left the window.
    key_buffer: Vec<u8>,
    /// Approximate access count of recent victims found by sampling.
    recent_victim_frequency: u8,
}

impl TinyLfuEvictor {
    /// Evicts one key; see [`Evictor::evict_one`](super::Evictor::evict_one).
    pub(super) fn evict_one(
        &mut self,
        keyspace: &mut Keyspace,
        scope: EvictionScope,
        capacity_bytes: u64,
    ) -> Result<(), NoCandidate> {
        let keys = scope.len(keyspace);
        if keys == 0 {
            return Err(NoCandidate);
        }
        let clock = &mut keyspace.access_clock;
        clock.tinylfu.prepare_eviction(keys, capacity_bytes, &mut clock.queue_budget);
        clock.admission_queue.set_target_len(clock.tinylfu.admission_queue_len());
        if self.evict_from_window(keyspace, scope) { Ok(()) } else { self.evict_sampled(keyspace, scope) }
    }

    /// Evicts the key that is leaving the window, unless a sampled key is a better victim. Returns false if
    /// nothing was evicted.
    fn evict_from_window(&mut self, keyspace: &mut Keyspace, scope: EvictionScope) -> bool {
        let has_fresh_candidates =
            self.dequeues_since_sample < DEQUEUES_PER_SAMPLE && self.pool.best().is_some();
        if !has_fresh_candidates && keyspace.access_clock.admission_queue.has_due_key() {
            self.refill_pool(keyspace, scope, false);
        }
        for _ in 0..ATTEMPTS_MAX {
            if !keyspace.access_clock.admission_queue.has_due_key() {
                break;
            }
            self.dequeues_since_sample += 1;
            let Some(DequeuedKey { db, key, bits, bytes }) =
                pop_oldest(keyspace, scope, &mut self.key_buffer)
            else {
                continue;
            };
            let tinylfu = &keyspace.access_clock.tinylfu;
            if tinylfu.age(bits) < tinylfu.window_length() / 2 {
                continue;
            }
            if self.pool.best().is_some_and(|candidate| candidate.score > tinylfu.score(bits, bytes)) {
                break;
            }
            if keyspace.evict(db, &key) {
                keyspace.access_clock.tinylfu.record_eviction(bits, key.hash);
                return true;
            }
        }
        false
    }

    /// Samples keys into the eviction pool. Keys inside the window are skipped unless `include_window` is
    /// set.
    fn refill_pool(&mut self, keyspace: &Keyspace, scope: EvictionScope, include_window: bool) {
        let Self { sweep, pool, .. } = self;
        let tinylfu = &keyspace.access_clock.tinylfu;
        let age_min = if include_window { 0 } else { tinylfu.window_length() };
        sweep.next_batch(keyspace, scope, |db, entry| {
            if tinylfu.age(entry.access_bits()) >= age_min {
                pool.offer(tinylfu.score(entry.access_bits(), weight(entry)), db, entry.address(), || {
                    keyspace.unprotected_name(entry)
                });
            }
        });
        self.dequeues_since_sample = 0;
    }

    /// Evicts the least frequently used of the sampled keys.
    fn evict_sampled(&mut self, keyspace: &mut Keyspace, scope: EvictionScope) -> Result<(), NoCandidate> {
        for round in 0..SAMPLING_ROUNDS_MAX {
            if round > 0 || self.sweep.tick_and_check_batch_due() {
                self.refill_pool(keyspace, scope, round >= FALLBACK_ROUND);
            }
            for _ in 0..RESAMPLES_MAX {
                if self.pool.best().is_some_and(|best| {
                    TinyLfu::frequency_from_score(best.score) > self.recent_victim_frequency + 1
                }) {
                    self.refill_pool(keyspace, scope, false);
                }
            }
            while let Some(candidate) = self.pool.pop_best() {
                let key = keyspace.hash_key(&candidate.key);
                keyspace.access_clock.prefetch(key.hash);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                let (bits, is_in_scope) = (entry.access_bits(), scope.contains(entry));
                // The key may have been accessed since it was sampled.
                let is_still_candidate =
                    keyspace.access_clock.tinylfu.score(bits, weight(entry)) >= candidate.score;
                if is_in_scope && is_still_candidate && keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.tinylfu.record_eviction(bits, key.hash);
                    self.recent_victim_frequency =
                        TinyLfu::frequency_from_score(candidate.score).min(self.recent_victim_frequency + 1);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }
}
