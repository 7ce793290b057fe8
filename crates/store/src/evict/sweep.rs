//! Samples eviction candidates by scanning the keyspace cyclically, in batches.

use crate::keyspace::{EntryRef, Keyspace};

/// Evictions served by one batch of samples. Batching overlaps the cache misses, and the victims are still in
/// the CPU cache when they are evicted.
const EVICTIONS_PER_BATCH: usize = 8;

/// Initial capacity for a batch. It is larger than the sample size because keys that share a scan position
/// are returned together.
const BATCH_CAPACITY: usize = 80;

/// The position of the cyclic scan. It visits every key equally often, whereas random sampling would miss
/// some of the best candidates for a long time.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The scan cursor of each database.
    cursors: Vec<u64>,
    /// Keys sampled so far. Used as the next rank among keys with a TTL, because a scan cannot select only
    /// keys with a TTL.
    seen: u64,
    /// Evictions remaining until the next batch.
    remaining: usize,
}

/// The set of evictable keys and the sample size.
#[derive(Clone, Copy, Debug)]
pub struct EvictionScope {
    /// Only keys with a TTL are evictable.
    pub volatile_only: bool,
    /// Keys sampled per eviction.
    pub samples: usize,
}

impl EvictionScope {
    /// Returns the number of evictable keys.
    pub(super) fn len(self, keyspace: &Keyspace) -> u64 {
        if self.volatile_only { keyspace.volatile_len() } else { keyspace.total_len() }
    }

    /// Whether `entry` is evictable.
    pub(super) fn contains(self, entry: EntryRef<'_>) -> bool {
        !self.volatile_only || entry.expiry_ms().is_some()
    }
}

impl Sweep {
    /// Counts one eviction and returns whether it needs a new batch of samples.
    pub(crate) fn tick_and_check_batch_due(&mut self) -> bool {
        let is_due = self.remaining == 0;
        self.remaining = self.remaining.saturating_sub(1);
        is_due
    }

    /// Calls `visit` with the database number and entry of the next keys in each database.
    pub(crate) fn next_batch(
        &mut self,
        keyspace: &Keyspace,
        scope: EvictionScope,
        mut visit: impl FnMut(usize, EntryRef<'_>),
    ) {
        let samples = scope.samples.saturating_mul(EVICTIONS_PER_BATCH);
        self.remaining = EVICTIONS_PER_BATCH - 1;
        self.cursors.resize(keyspace.database_count(), 0);
        for db in keyspace.database_numbers() {
            let database = keyspace.database(db);
            if !scope.volatile_only {
                let mut batch = Vec::with_capacity(BATCH_CAPACITY);
                // Wrap around after the last key.
                for _ in 0..2 {
                    let remaining = samples.saturating_sub(batch.len());
                    self.cursors[db] = database.scan(self.cursors[db], remaining, |entry| {
                        // Prefetch the whole batch, so that the cache misses overlap.
                        entry.prefetch();
                        batch.push(entry);
                    });
                    if self.cursors[db] != 0 || batch.len() >= samples {
                        break;
                    }
                }
                batch.into_iter().for_each(|entry| visit(db, entry));
            } else if database.volatile_len() > 0 {
                let rank = self.seen % database.volatile_len();
                database.visit_from(rank, samples, true, |entry| visit(db, entry));
            }
        }
        self.seen += samples as u64;
    }
}
