//! Sampled eviction as in Redis: evicts the best candidate from a small sample of keys. S3-FIFO and W-TinyLFU
//! are delegated to their own evictors.

use pycluster_hashing::Rng;

use super::access::AccessClock;
use super::capacity::CapacityEstimator;
use super::evictor::{Evictor, NoCandidate};
use super::policy::{Policy, Ranking};
use super::pool::EvictionPool;
use super::s3fifo_evictor::S3FifoEvictor;
use super::sweep::{EvictionScope, Sweep};
use super::tinylfu_evictor::TinyLfuEvictor;
use crate::keyspace::{EntryRef, Keyspace};

/// Random draws per eviction. The eviction fails if these draws find only protected keys.
const RANDOM_DRAWS_MAX: usize = 16;
/// Sampling rounds per eviction. The eviction fails if these rounds find only protected keys.
const SAMPLING_ROUNDS_MAX: usize = 4;
/// Minimum keys sampled per eviction under S3-FIFO and W-TinyLFU. A higher `maxmemory-samples` overrides it.
const QUEUE_SAMPLES_MIN: usize = 8;

/// An evictor that approximates every policy by sampling.
#[derive(Debug)]
pub struct SampledEvictor {
    policy: Policy,
    samples: usize,
    sweep: Sweep,
    pool: EvictionPool,
    s3fifo: S3FifoEvictor,
    tinylfu: TinyLfuEvictor,
    capacity: CapacityEstimator,
}

impl Default for SampledEvictor {
    fn default() -> Self {
        Self {
            policy: Policy::default(),
            samples: 5,
            sweep: Sweep::default(),
            pool: EvictionPool::default(),
            s3fifo: S3FifoEvictor::default(),
            tinylfu: TinyLfuEvictor::default(),
            capacity: CapacityEstimator::default(),
        }
    }
}

impl Evictor for SampledEvictor {
    fn configure(&mut self, policy: Policy, samples: usize) {
        if policy != self.policy {
            self.pool.clear();
            self.s3fifo = S3FifoEvictor::default();
            self.tinylfu = TinyLfuEvictor::default();
            self.capacity = CapacityEstimator::default();
        }
        self.policy = policy;
        self.samples = samples.max(1);
    }

    fn evict_one(&mut self, keyspace: &mut Keyspace, rng: &mut Rng) -> Result<(), NoCandidate> {
        let scope = EvictionScope { volatile_only: self.policy.is_volatile_only(), samples: self.samples };
        let wider_scope = EvictionScope { samples: self.samples.max(QUEUE_SAMPLES_MIN), ..scope };
        match self.policy.ranking().ok_or(NoCandidate)? {
            Ranking::Random => self.evict_random(keyspace, rng),
            Ranking::S3Fifo => {
                let capacity_bytes = self.capacity.estimate(keyspace, scope, rng);
                self.s3fifo.evict_one(keyspace, wider_scope, capacity_bytes)
            }
            Ranking::TinyLfu => {
                let capacity_bytes = self.capacity.estimate(keyspace, scope, rng);
                self.tinylfu.evict_one(keyspace, wider_scope, capacity_bytes)
            }
            ranking => self.evict_best(keyspace, ranking, scope),
        }
    }
}

impl SampledEvictor {
    fn candidate_count(&self, keyspace: &Keyspace, db: usize) -> u64 {
        let database = keyspace.database(db);
        if self.policy.is_volatile_only() { database.volatile_len() } else { database.len() }
    }

    fn evict_random(&mut self, keyspace: &mut Keyspace, rng: &mut Rng) -> Result<(), NoCandidate> {
        let counts: Vec<(usize, u64)> =
            keyspace.database_numbers().map(|db| (db, self.candidate_count(keyspace, db))).collect();
        let total: u64 = counts.iter().map(|(_, count)| count).sum();
        for _ in 0..RANDOM_DRAWS_MAX {
            let mut rank = rng.next_below(total);
            let has_rank = |(_, count): &&(usize, u64)| {
                let is_here = rank < *count;
                rank -= if is_here { 0 } else { *count };
                is_here
            };
            let Some((db, _)) = counts.iter().find(has_rank) else { break };
            let mut key = Vec::new();
            let visit = |entry: EntryRef<'_>| key.extend_from_slice(entry.key());
            keyspace.database(*db).sample(rng, 1, self.policy.is_volatile_only(), visit);
            if keyspace.evict(*db, &keyspace.hash_key(&key)) {
                return Ok(());
            }
        }
        Err(NoCandidate)
    }

    fn evict_best(
        &mut self,
        keyspace: &mut Keyspace,
        ranking: Ranking,
        scope: EvictionScope,
    ) -> Result<(), NoCandidate> {
        if scope.len(keyspace) == 0 {
            return Err(NoCandidate);
        }
        for round in 0..SAMPLING_ROUNDS_MAX {
            let Self { sweep, pool, .. } = self;
            if round > 0 || sweep.tick_and_check_batch_due() {
                let clock = &keyspace.access_clock;
                sweep.next_batch(keyspace, scope, |db, entry| {
                    pool.offer(score(entry, ranking, clock), db, entry.address(), || {
                        keyspace.unprotected_name(entry)
                    });
                });
            }
            while let Some(candidate) = pool.pop_best() {
                let key = keyspace.hash_key(&candidate.key);
                let Some(entry) = keyspace.database(candidate.db).find(&key) else { continue };
                // The key may have been accessed, or lost its TTL, since it was sampled.
                let is_still_candidate = score(entry, ranking, &keyspace.access_clock) >= candidate.score;
                if is_still_candidate && scope.contains(entry) && keyspace.evict(candidate.db, &key) {
                    return Ok(());
                }
            }
        }
        Err(NoCandidate)
    }
}

/// Returns the eviction score. Keys with higher scores are evicted first.
fn score(entry: EntryRef<'_>, ranking: Ranking, clock: &AccessClock) -> u64 {
    match ranking {
        Ranking::Idle => clock.idle_ms(entry.access_bits()),
        Ranking::Frequency => u64::from(u8::MAX - clock.frequency(entry.access_bits())),
        Ranking::TimeToLive => u64::MAX - entry.expiry_ms().map_or(u64::MAX, |ms| ms.max(0) as u64),
        Ranking::Random | Ranking::S3Fifo | Ranking::TinyLfu => 0,
    }
}
