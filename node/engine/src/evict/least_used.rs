//! Eviction of the least used keys, as W-TinyLFU counts uses.

use super::evictor::NoCandidate;
use super::pool::EvictionPool;
use super::sweep::{Scope, Sweep};
use super::tinylfu::TinyLfu;
use crate::keyspace::Keyspace;

/// Times that keys are looked for, for one eviction. If all of them are protected, it gives up.
const ROUNDS_MAX: usize = 4;
/// The round from which on a key of the window may go, if there is no other.
const ROUNDS_PATIENT: usize = 1;
/// Further looks before a key goes that is used more than those that went lately. The least used may be few, and large.
const DOUBTS_MAX: usize = 4;

/// Evicts by [`TinyLfu`].
#[derive(Debug, Default)]
pub struct LeastUsedEvictor {
    sweep: Sweep,
    pool: EvictionPool,
    /// About how often the keys were used that sampling has evicted lately.
    usual_uses: u8,
}

impl LeastUsedEvictor {
    /// Evict one key; see [`Evictor::evict_one`](super::Evictor::evict_one).
    pub fn evict_one(&mut self, keyspace: &mut Keyspace, scope: Scope) -> Result<(), NoCandidate> {
        let keys = scope.len(keyspace);
        if keys == 0 {
            return Err(NoCandidate);
        }
        let clock = &mut keyspace.access_clock;
        clock.counts.begin(keys, &clock.influx);
        for round in 0..ROUNDS_MAX {
            if round > 0 || self.sweep.is_due() {
                self.look(keyspace, scope, round >= ROUNDS_PATIENT);
            }
            for _ in 0..DOUBTS_MAX {
                if self.pool.best().is_some_and(|best| TinyLfu::uses_of(best.score) > self.usual_uses + 1) {
                    self.look(keyspace, scope, false);
                }
            }
            while let Some(candidate) = self.pool.take_best() {
                let key = keyspace.hash_key(&candidate.key);
                keyspace.access_clock.prefetch(key.hash);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                let (bits, is_in_scope) = (entry.access(), scope.has(entry));
                // It may have been used since it was found.
                let is_as_before = keyspace.access_clock.counts.score(bits) >= candidate.score;
                if is_in_scope && is_as_before && keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.counts.evicted(bits, key.hash);
                    self.usual_uses = TinyLfu::uses_of(candidate.score).min(self.usual_uses + 1);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }

    /// Look for keys that are used little: outside the window, or anywhere.
    fn look(&mut self, keyspace: &Keyspace, scope: Scope, anywhere: bool) {
        let Self { sweep, pool, .. } = self;
        let counts = &keyspace.access_clock.counts;
        let age_min = if anywhere { 0 } else { counts.window_length() };
        sweep.next(keyspace, scope, |db, entry| {
            if counts.age(entry.access()) >= age_min {
                pool.offer(counts.score(entry.access()), db, entry.address(), || entry.key());
            }
        });
    }
}
