//! Eviction of the least used keys, as W-TinyLFU counts uses.

use super::evictor::NoCandidate;
use super::pool::EvictionPool;
use super::sweep::{Scope, Sweep};
use crate::keyspace::Keyspace;

/// Times that keys are looked for, for one eviction. If all of them are protected, it gives up.
const ROUNDS_MAX: usize = 4;
/// The round from which on a key of the window may go, if there is no other.
const ROUNDS_PATIENT: usize = 1;

/// Evicts by [`TinyLfu`](super::tinylfu::TinyLfu).
#[derive(Debug, Default)]
pub struct LeastUsedEvictor {
    sweep: Sweep,
    pool: EvictionPool,
}

impl LeastUsedEvictor {
    /// Evict one key; see [`Evictor::evict_one`](super::Evictor::evict_one).
    pub fn evict_one(&mut self, keyspace: &mut Keyspace, scope: Scope) -> Result<(), NoCandidate> {
        let keys = scope.len(keyspace);
        if keys == 0 {
            return Err(NoCandidate);
        }
        keyspace.access_clock.counts.begin(keys);
        let window_length = keyspace.access_clock.counts.window_length();
        for round in 0..ROUNDS_MAX {
            let Self { sweep, pool } = self;
            let counts = &keyspace.access_clock.counts;
            if round > 0 || sweep.is_due() {
                sweep.next(keyspace, scope, |db, entry| {
                    if round >= ROUNDS_PATIENT || counts.age(entry.access()) >= window_length {
                        pool.offer(counts.score(entry.access()), db, entry.address(), || entry.key());
                    }
                });
            }
            while let Some(candidate) = pool.take_best() {
                let key = keyspace.hash_key(&candidate.key);
                keyspace.access_clock.prefetch(key.hash);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                let (bits, is_in_scope) = (entry.access(), scope.has(entry));
                // It may have been used since it was found.
                let is_as_before = keyspace.access_clock.counts.score(bits) >= candidate.score;
                if is_in_scope && is_as_before && keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.counts.evicted(bits, key.hash);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }
}
