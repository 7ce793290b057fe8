//! S3-FIFO victim selection: evicts from the tail of the small queue or the main queue.

use super::admission_queue::{ATTEMPTS_MAX, DequeuedKey, pop_oldest};
use super::evictor::NoCandidate;
use super::pool::{Candidate, EvictionPool};
use super::s3fifo::{QueuePosition, S3Fifo};
use super::sweep::{EvictionScope, Sweep};
use crate::keyspace::Keyspace;

/// Sampling rounds per eviction. The eviction fails if these rounds find only protected keys.
const SAMPLING_ROUNDS_MAX: usize = 4;
/// From this round on, if there is no other candidate, a key may be evicted before it reaches the tail of the
/// small queue.
const FALLBACK_ROUND: usize = 1;
/// Maximum number of keys reinserted during one eviction. After that, a key is evicted even if it was
/// accessed. Without this limit, one eviction could traverse a cache full of hot keys up to three times.
const REINSERTIONS_MAX: usize = 64;

/// Selects victims according to [`S3Fifo`].
#[derive(Debug, Default)]
pub(super) struct S3FifoEvictor {
    sweep: Sweep,
    small: EvictionPool,
    main: EvictionPool,
    /// Buffer for the name of the last key that left the small queue.
    key_buffer: Vec<u8>,
}

impl S3FifoEvictor {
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
        clock.admission_queue.set_target_len(clock.s3fifo.prepare_eviction(
            keys,
            capacity_bytes,
            &mut clock.queue_budget,
        ));
        if self.evict_from_small_queue(keyspace, scope) {
            Ok(())
        } else {
            self.evict_sampled(keyspace, scope)
        }
    }

    /// Evicts the first key that is due to leave the small queue and does not qualify for promotion. Returns
    /// false if there is none.
    fn evict_from_small_queue(&mut self, keyspace: &mut Keyspace, scope: EvictionScope) -> bool {
        for _ in 0..ATTEMPTS_MAX {
            if !keyspace.access_clock.admission_queue.has_due_key() {
                break;
            }
            let Some(DequeuedKey { db, key, bits, .. }) = pop_oldest(keyspace, scope, &mut self.key_buffer)
            else {
                continue;
            };
            let s3fifo = &mut keyspace.access_clock.s3fifo;
            let position = s3fifo.position(bits);
            if !s3fifo.is_in_older_half(position) {
                continue;
            }
            if let Some(bits) = s3fifo.try_reinsert(bits) {
                keyspace.database_mut(db).set_access_bits(&key, bits);
            } else if keyspace.evict(db, &key) {
                keyspace.access_clock.s3fifo.record_eviction(position, key.hash);
                return true;
            }
        }
        false
    }

    /// Evicts a sampled key: a key from the tail of the main queue, or an overdue key from the small queue.
    fn evict_sampled(&mut self, keyspace: &mut Keyspace, scope: EvictionScope) -> Result<(), NoCandidate> {
        let mut reinsertions = 0;
        for round in 0..SAMPLING_ROUNDS_MAX {
            if round > 0 || self.sweep.tick_and_check_batch_due() {
                self.refill_pools(keyspace, scope);
            }
            // Even if all sampled keys of the main queue were reinserted, the queue may still hold other
            // victims.
            let is_last = round + 1 == SAMPLING_ROUNDS_MAX;
            let allow_not_due = is_last || (round >= FALLBACK_ROUND && self.main.best().is_none());
            while let Some(candidate) = self.next_candidate(&keyspace.access_clock.s3fifo, allow_not_due) {
                let key = keyspace.hash_key(&candidate.key);
                keyspace.access_clock.prefetch(key.hash);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                let (bits, is_in_scope) = (entry.access_bits(), scope.contains(entry));
                let s3fifo = &mut keyspace.access_clock.s3fifo;
                let position = s3fifo.position(bits);
                // Since it was sampled, the key may have been reinserted, or deleted and recreated.
                if !is_in_scope || position.enqueued_at != enqueue_stamp(candidate) {
                    continue;
                }
                if reinsertions < REINSERTIONS_MAX
                    && !is_last
                    && let Some(bits) = s3fifo.try_reinsert(bits)
                {
                    reinsertions += 1;
                    keyspace.database_mut(candidate.db).set_access_bits(&key, bits);
                } else if keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.s3fifo.record_eviction(position, key.hash);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }

    /// Samples keys into the candidate pools of the two queues.
    fn refill_pools(&mut self, keyspace: &Keyspace, scope: EvictionScope) {
        let Self { sweep, small, main, .. } = self;
        let s3fifo = &keyspace.access_clock.s3fifo;
        sweep.next_batch(keyspace, scope, |db, entry| {
            let QueuePosition { is_main, enqueued_at: enqueue_stamp } = s3fifo.position(entry.access_bits());
            let pool = if is_main { &mut *main } else { &mut *small };
            pool.offer(u64::MAX - enqueue_stamp, db, entry.address(), || keyspace.unprotected_name(entry));
        });
    }

    /// Pops the next candidate, preferring the small queue while it is over its target length.
    fn next_candidate(&mut self, s3fifo: &S3Fifo, allow_not_due: bool) -> Option<&Candidate> {
        let small = self
            .small
            .best()
            .map(|candidate| QueuePosition { is_main: false, enqueued_at: enqueue_stamp(candidate) });
        if small.is_some_and(|position| s3fifo.is_at_small_queue_tail(position)) {
            return self.small.pop_best();
        }
        if allow_not_due && self.main.best().is_none() { self.small.pop_best() } else { self.main.pop_best() }
    }
}

fn enqueue_stamp(candidate: &Candidate) -> u64 {
    u64::MAX - candidate.score
}
