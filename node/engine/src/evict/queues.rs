//! S3-FIFO victim selection: evicts from the tail of the small queue or the main queue.

use super::arrivals::{Leaver, TRIES_MAX, take_oldest};
use super::evictor::NoCandidate;
use super::pool::{Candidate, EvictionPool};
use super::s3fifo::{Place, S3Fifo};
use super::sweep::{Scope, Sweep};
use crate::keyspace::Keyspace;

/// Sampling rounds per eviction. The eviction fails if they find only protected keys.
const ROUNDS_MAX: usize = 4;
/// The first round in which a key that has not reached the tail of the small queue may be evicted, if there
/// is no other candidate.
const ROUNDS_PATIENT: usize = 1;
/// Maximum number of keys reinserted during one eviction. After that, a key is evicted even if it was
/// accessed. Without this limit, one eviction could traverse a cache full of hot keys up to three times.
const SPARED_MAX: usize = 64;

/// Selects victims according to [`S3Fifo`].
#[derive(Debug, Default)]
pub struct QueueEvictor {
    sweep: Sweep,
    small: EvictionPool,
    main: EvictionPool,
    /// Buffer for the name of the last key that left the small queue.
    name: Vec<u8>,
}

impl QueueEvictor {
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
        clock.arrivals.set_length(clock.queues.begin(keys, capacity_bytes, &mut clock.influx));
        if self.evict_newcomer(keyspace, scope) { Ok(()) } else { self.evict_sampled(keyspace, scope) }
    }

    /// Evicts the first key that is due to leave the small queue and does not qualify for promotion. Returns
    /// false if there is none.
    fn evict_newcomer(&mut self, keyspace: &mut Keyspace, scope: Scope) -> bool {
        for _ in 0..TRIES_MAX {
            if !keyspace.access_clock.arrivals.has_due() {
                break;
            }
            let Some(Leaver { db, key, bits, .. }) = take_oldest(keyspace, scope, &mut self.name) else {
                continue;
            };
            let queues = &mut keyspace.access_clock.queues;
            let place = queues.place(bits);
            if !queues.has_waited(place) {
                continue;
            }
            if let Some(bits) = queues.go_on(bits) {
                keyspace.database_mut(db).set_access_bits(&key, bits);
            } else if keyspace.evict(db, &key) {
                keyspace.access_clock.queues.evicted(place, key.hash);
                return true;
            }
        }
        false
    }

    /// Evicts a sampled key: one from the tail of the main queue, or an overdue one from the small queue.
    fn evict_sampled(&mut self, keyspace: &mut Keyspace, scope: Scope) -> Result<(), NoCandidate> {
        let mut spared = 0;
        for round in 0..ROUNDS_MAX {
            if round > 0 || self.sweep.is_due() {
                self.look(keyspace, scope);
            }
            // Even if all sampled keys of the main queue were reinserted, the queue may still hold other
            // victims.
            let is_last = round + 1 == ROUNDS_MAX;
            let any = is_last || (round >= ROUNDS_PATIENT && self.main.best().is_none());
            while let Some(candidate) = self.next(&keyspace.access_clock.queues, any) {
                let key = keyspace.hash_key(&candidate.key);
                keyspace.access_clock.prefetch(key.hash);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                let (bits, is_in_scope) = (entry.access(), scope.has(entry));
                let queues = &mut keyspace.access_clock.queues;
                let place = queues.place(bits);
                // Since it was sampled, the key may have been reinserted, or deleted and recreated.
                if !is_in_scope || place.joined != joined(candidate) {
                    continue;
                }
                if spared < SPARED_MAX
                    && !is_last
                    && let Some(bits) = queues.go_on(bits)
                {
                    spared += 1;
                    keyspace.database_mut(candidate.db).set_access_bits(&key, bits);
                } else if keyspace.evict(candidate.db, &key) {
                    keyspace.access_clock.queues.evicted(place, key.hash);
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }

    /// Samples keys into the candidate pools of the two queues.
    fn look(&mut self, keyspace: &Keyspace, scope: Scope) {
        let Self { sweep, small, main, .. } = self;
        let queues = &keyspace.access_clock.queues;
        sweep.next(keyspace, scope, |db, entry| {
            let Place { is_main, joined } = queues.place(entry.access());
            let pool = if is_main { &mut *main } else { &mut *small };
            pool.offer(u64::MAX - joined, db, entry.address(), || entry.key());
        });
    }

    /// Pops the next candidate, preferring the small queue while it is over its target length.
    fn next(&mut self, queues: &S3Fifo, any: bool) -> Option<&Candidate> {
        let small = self.small.best().map(|candidate| Place { is_main: false, joined: joined(candidate) });
        if small.is_some_and(|place| queues.is_due(place)) {
            return self.small.take_best();
        }
        if any && self.main.best().is_none() { self.small.take_best() } else { self.main.take_best() }
    }
}

fn joined(candidate: &Candidate) -> u64 {
    u64::MAX - candidate.score
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn unaccessed_keys_are_evicted_in_insertion_order() {
        let mut node = Node::alone();
        node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
        let core = &mut node.core;
        core.evictor.configure(core.server.config.maxmemory_policy, 5);
        for index in 0..5_000 {
            if index >= 700 {
                let core = &mut node.core;
                core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
            }
            node.run(&format!("SET {index} v"));
        }
        let mut kept = |indexes: std::ops::Range<usize>| {
            indexes.filter(|index| node.run(&format!("EXISTS {index}")) == ":1\r\n").count()
        };
        assert_eq!(kept(4_900..5_000), 100);
        // About 1 in 130 new keys is a false positive in the ghost queue.
        assert!(kept(4_800..4_899) < 10);
    }

    #[test]
    fn new_keys_survive_probation_even_if_all_other_keys_are_hot() {
        let mut node = Node::alone();
        node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
        for index in 0..5_000 {
            node.run(&format!("SET old:{index} v"));
            (0..3).for_each(|_| drop(node.run(&format!("GET old:{index}"))));
        }
        let core = &mut node.core;
        core.evictor.configure(core.server.config.maxmemory_policy, 5);
        for index in 0..100 {
            let core = &mut node.core;
            core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
            node.run(&format!("SET new:{index} v"));
        }
        let kept = (0..100).filter(|index| node.run(&format!("EXISTS new:{index}")) == ":1\r\n").count();
        assert_eq!(kept, 100);
    }
}
