//! Going through all keys again and again, some at a time.

use crate::keyspace::{EntryRef, Keyspace};

/// Evictions for which keys are looked at at once. Memory is waited for together then, and what is evicted is at hand.
const EVICTIONS_PER_LOOK: usize = 8;

/// Room for keys that are looked at: some more than that where there are several of the same place.
const FOUND_EXPECTED: usize = 80;

/// Where to go on. Every key is looked at equally often: random ones would leave some of the best candidates out for long.
#[derive(Debug, Default)]
pub struct Sweep {
    /// For each database, the cursor of a scan through all keys.
    cursors: Vec<u64>,
    /// How many keys were looked at: the next one's rank among those with an expiry, which no scan finds alone.
    seen: u64,
    /// Evictions for which enough were looked at.
    left: usize,
}

/// Which keys may be evicted, and how many of them are looked at.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Only those with an expiry.
    pub volatile_only: bool,
    /// For each that is evicted.
    pub samples: usize,
}

impl Scope {
    /// The number of keys that may be evicted.
    pub fn len(self, keyspace: &Keyspace) -> u64 {
        if self.volatile_only { keyspace.volatile_len() } else { keyspace.total_len() }
    }

    /// Whether a key may be.
    pub fn has(self, entry: EntryRef<'_>) -> bool {
        !self.volatile_only || entry.expiry_ms().is_some()
    }
}

impl Sweep {
    /// Whether keys are to be looked at for the next eviction.
    pub fn is_due(&mut self) -> bool {
        let is_due = self.left == 0;
        self.left = self.left.saturating_sub(1);
        is_due
    }

    /// Visit the next keys of each database, with its number, but for protected ones.
    pub fn next(&mut self, keyspace: &Keyspace, scope: Scope, mut visit: impl FnMut(usize, EntryRef<'_>)) {
        let has_protected = keyspace.has_protected();
        let mut visit = |db, entry: EntryRef<'_>| {
            if !has_protected || !keyspace.is_protected(entry.key()) {
                visit(db, entry);
            }
        };
        let samples = scope.samples.saturating_mul(EVICTIONS_PER_LOOK);
        self.left = EVICTIONS_PER_LOOK - 1;
        self.cursors.resize(keyspace.database_count(), 0);
        for db in keyspace.database_numbers() {
            let database = keyspace.database(db);
            if !scope.volatile_only {
                let mut found = Vec::with_capacity(FOUND_EXPECTED);
                // Behind the last key comes the first.
                for _ in 0..2 {
                    let left = samples.saturating_sub(found.len());
                    self.cursors[db] = database.scan(self.cursors[db], left, |entry| {
                        // Waiting for all of them at once takes as long as for one.
                        entry.prefetch();
                        found.push(entry);
                    });
                    if self.cursors[db] != 0 || found.len() >= samples {
                        break;
                    }
                }
                found.into_iter().for_each(|entry| visit(db, entry));
            } else if database.volatile_len() > 0 {
                let rank = self.seen % database.volatile_len();
                database.visit_from(rank, samples, true, |entry| visit(db, entry));
            }
        }
        self.seen += samples as u64;
    }
}
