//! W-TinyLFU victim selection: evicts the least frequently used keys.

use super::arrivals::{Leaver, TRIES_MAX, take_oldest};
use super::evictor::NoCandidate;
use super::pool::EvictionPool;
use super::sweep::{Scope, Sweep};
use super::tinylfu::TinyLfu;
use super::weight::weight;
use crate::keyspace::Keyspace;

/// Sampling rounds per eviction. The eviction fails if they find only protected keys.
const ROUNDS_MAX: usize = 4;
/// The first round in which a key inside the window may be evicted, if there is no other candidate.
const ROUNDS_PATIENT: usize = 1;
/// While all victims come from the window, the main cache is resampled after this many keys have left it,
/// because counts are halved over time.
const LEAVERS_PER_LOOK: u32 = 128;
/// Extra samples taken before evicting a key that is used more often than recent victims. The least used keys
/// may be few and large.
const DOUBTS_MAX: usize = 4;

/// Selects victims according to [`TinyLfu`].
#[derive(Debug, Default)]
pub struct LeastUsedEvictor {
    sweep: Sweep,
    pool: EvictionPool,
    /// Keys that have left the window since the last sample.
    leavers: u32,
    /// Buffer for the name of the last key that left the window.
    name: Vec<u8>,
    /// Approximate access count of recent victims found by sampling.
    usual_uses: u8,
}

impl LeastUsedEvictor {
    /// Evicts one key; see [`Evictor::evict_one`](super::Evictor::evict_one).
    pub fn evict_one(
        &mut self,
        keyspace: &mut Keyspace,
        scope: Scope,
        capacity_bytes: u64,
    ) -> Result<(), NoCandidate> {
        let keys = scope.len(keyspace);
        if keys == 0 {
            return Err(NoCandidate);
        }
        let clock = &mut keyspace.access_clock;
        clock.counts.begin(keys, capacity_bytes, &mut clock.influx);
        clock.arrivals.set_length(clock.counts.listed_keys());
        if self.evict_newcomer(keyspace, scope) { Ok(()) } else { self.evict_sampled(keyspace, scope) }
    }

    /// Evicts the key that is leaving the window, unless a sampled key is a better victim. Returns false if
    /// nothing was evicted.
    fn evict_newcomer(&mut self, keyspace: &mut Keyspace, scope: Scope) -> bool {
        let knows_rivals = self.leavers < LEAVERS_PER_LOOK && self.pool.best().is_some();
        if !knows_rivals && keyspace.access_clock.arrivals.has_due() {
            self.look(keyspace, scope, false);
        }
        for _ in 0..TRIES_MAX {
            if !keyspace.access_clock.arrivals.has_due() {
                break;
            }
            self.leavers += 1;
            let Some(Leaver { db, key, bits, bytes }) = take_oldest(keyspace, scope, &mut self.name) else {
                continue;
            };
            let counts = &keyspace.access_clock.counts;
            if counts.age(bits) < counts.window_length() / 2 {
                continue;
            }
            if self.pool.best().is_some_and(|rival| rival.score > counts.score(bits, bytes)) {
                break;
            }
            if keyspace.evict(db, &key) {
                keyspace.access_clock.counts.evicted(bits, key.hash);
                return true;
            }
        }
        false
    }

    /// Samples keys into the eviction pool. Keys inside the window are skipped unless `anywhere` is set.
    fn look(&mut self, keyspace: &Keyspace, scope: Scope, anywhere: bool) {
        let Self { sweep, pool, .. } = self;
        let counts = &keyspace.access_clock.counts;
        let age_min = if anywhere { 0 } else { counts.window_length() };
        sweep.next(keyspace, scope, |db, entry| {
            if counts.age(entry.access()) >= age_min {
                pool.offer(counts.score(entry.access(), weight(entry)), db, entry.address(), || entry.key());
            }
        });
        self.leavers = 0;
    }

    /// Evicts the least frequently used of the sampled keys.
    fn evict_sampled(&mut self, keyspace: &mut Keyspace, scope: Scope) -> Result<(), NoCandidate> {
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
                // The key may have been accessed since it was sampled.
                let is_as_before = keyspace.access_clock.counts.score(bits, weight(entry)) >= candidate.score;
                if is_in_scope && is_as_before && keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.counts.evicted(bits, key.hash);
                    self.usual_uses = TinyLfu::uses_of(candidate.score).min(self.usual_uses + 1);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn key_leaving_the_window_is_admitted_only_if_more_frequent_than_the_victim() {
        let mut node = Node::alone();
        node.run("CONFIG SET maxmemory-policy allkeys-wtinylfu");
        let core = &mut node.core;
        core.evictor.configure(core.server.config.maxmemory_policy, 5);
        for index in 0..3_000 {
            if index >= 2_000 {
                let core = &mut node.core;
                core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
            }
            node.run(&format!("SET {index} v"));
            if index % 10 == 0 {
                node.run(&format!("GET {index}"));
            }
        }
        let is_kept = |index: &usize| node.run(&format!("EXISTS {index}")) == ":1\r\n";
        let (used, unused): (Vec<_>, Vec<_>) =
            (2_100..2_800).filter(is_kept).partition(|index| index % 10 == 0);
        assert_eq!(used.len(), 70);
        // About 1 in 130 new keys is a false positive in the ghost queue.
        assert!(unused.len() < 20, "{unused:?}");
    }
}
