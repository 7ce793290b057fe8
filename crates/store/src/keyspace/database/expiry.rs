//! Per-database tracking of expiry times.

use pycluster_resp::slot::SlotIndex;

use super::Database;
use crate::keyspace::deadlines::NEVER_MS;
use crate::keyspace::entry::EntryRef;
use crate::keyspace::value::HashedKey;

/// TTL statistics from a sample of a database's volatile keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TtlSample {
    /// Number of keys sampled. `expired` is the number of sampled keys that have expired.
    pub keys: u64,
    pub expired: u64,
    /// Mean TTL of the sampled keys that have not expired.
    pub average_ms: u64,
}

/// The sample is drawn from several positions, a few keys from each, because keys with the same hash tag are
/// adjacent.
const TTL_SAMPLE_BATCHES: u64 = 16;
const TTL_SAMPLE_BATCH_SIZE: usize = 8;

impl Database {
    /// Samples the remaining TTLs of volatile keys. The same keys are sampled on each call while the keyspace
    /// is unchanged.
    pub fn sample_ttls(&self, now_ms: i64) -> TtlSample {
        let mut sample = TtlSample::default();
        let mut ttls_ms = 0;
        for part in 0..TTL_SAMPLE_BATCHES {
            let rank = self.total.volatile * part / TTL_SAMPLE_BATCHES;
            self.walk(rank, &mut { TTL_SAMPLE_BATCH_SIZE }, true, &mut |entry| {
                let ttl_ms = entry.expiry_ms().unwrap_or_default().saturating_sub(now_ms);
                sample.keys += 1;
                sample.expired += u64::from(ttl_ms <= 0);
                ttls_ms += ttl_ms.max(0) as u128;
            });
        }
        sample.average_ms =
            ttls_ms.checked_div(u128::from(sample.keys - sample.expired)).unwrap_or_default() as u64;
        sample
    }

    /// Records that `key` expires at `expiry_ms` (Unix time). The key must already be in its table.
    #[inline]
    pub(in crate::keyspace) fn record_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: i64) {
        self.deadlines.record(key.slot, expiry_ms);
        if let Some(table) = self.tables.get_mut(key.slot.index()) {
            table.record_expiry(key, expiry_ms);
        }
    }

    /// Returns a lower bound on the next expiry time of any key or hash field.
    pub(in crate::keyspace) fn earliest_expiry_ms(&self) -> i64 {
        self.deadlines.earliest_ms().min(self.field_deadlines.earliest_ms())
    }

    /// Returns the first slot, starting at `from`, that may contain expired keys.
    pub(in crate::keyspace) fn next_due_slot(&mut self, from: usize, now_ms: i64) -> Option<SlotIndex> {
        self.deadlines.next_due(from, now_ms)
    }

    /// Visits up to `max` expired keys in `slot`. The caller must remove them.
    pub(in crate::keyspace) fn visit_expired(
        &mut self,
        slot: SlotIndex,
        now_ms: i64,
        max: usize,
        visit: impl FnMut(EntryRef<'_>),
    ) {
        // Hidden keys are expired by the node that is migrating them here, or that now owns them.
        let earliest_ms = match self.tables.get_mut(slot.index()) {
            Some(table) if !self.hidden.as_ref().is_some_and(|hidden| hidden.contains(slot)) => {
                table.visit_expired(now_ms, max, visit)
            }
            _ => NEVER_MS,
        };
        self.deadlines.set(slot, earliest_ms);
    }
}
