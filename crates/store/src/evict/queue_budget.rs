//! Converts the byte budget of S3-FIFO's small queue or W-TinyLFU's window into a number of keys.
//!
//! An entry records how many keys preceded it, not how many bytes. [`QueueBudget`] counts both and keeps
//! checkpoints of the two totals, so it can compute how many of the newest keys fill a budget.
//!
//! Values that grow in place are not counted when they change, because counting would slow down every write.
//! In a full cache, growth causes evictions, so growth is measured instead as the freed bytes that no
//! insertion accounts for.

use std::collections::VecDeque;

/// Checkpoints taken per `maxmemory` bytes of new keys. This is also the number of checkpoints retained.
const CHECKPOINT_COUNT: usize = 256;
/// Inserted and evicted bytes may differ by `maxmemory / TOLERANCE_DIVISOR`, plus one large value, before the
/// difference counts as growth.
const TOLERANCE_DIVISOR: u64 = 64;
/// The allowance for a large value shrinks by one byte per `LARGE_VALUE_DECAY_DIVISOR` bytes added or freed.
const LARGE_VALUE_DECAY_DIVISOR: u64 = 4;
/// Deleted keys keep their position in the queue, so the queue's length may exceed the number of keys in the
/// cache, by at most this factor.
const QUEUE_ENTRIES_PER_KEY_MAX: u64 = 2;
/// A computed length is reused until about `1 / LENGTH_REFRESH_DIVISOR` of the queue has been replaced.
const LENGTH_REFRESH_DIVISOR: u64 = 256;

/// A result of [`QueueBudget::length`], and how long it may be reused.
#[derive(Clone, Copy, Debug, Default)]
struct CachedLength {
    keys: u64,
    share: f64,
    uses_left: u64,
    valid_until: Totals,
}

/// Cumulative bytes and keys that have entered the queue.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    bytes: u64,
    keys: u64,
}

/// Counts the keys and bytes that enter the queue.
#[derive(Debug, Default)]
pub(super) struct QueueBudget {
    /// `maxmemory`, or 0 for no limit.
    limit_bytes: u64,
    totals: Totals,
    /// Earlier totals, oldest first.
    checkpoints: VecDeque<Totals>,
    /// The value of `totals.bytes` at which the next checkpoint is due.
    next_checkpoint_bytes: u64,
    /// Index of the checkpoint that the last lookup found.
    cursor: usize,
    /// Bytes that have left the queue early. New keys reuse them before `totals.bytes` advances.
    vacant_bytes: u64,
    /// Bytes freed minus bytes added, within the tolerance.
    balance_bytes: i64,
    /// Size of the largest value that was added or freed recently.
    largest_bytes: u64,
    cached: CachedLength,
}

impl QueueBudget {
    /// Sets `maxmemory`; 0 means no limit.
    pub(super) fn set_limit(&mut self, limit_bytes: u64) {
        let before_bytes = if self.limit_bytes == 0 { self.totals.bytes } else { self.limit_bytes };
        if limit_bytes != self.limit_bytes {
            self.limit_bytes = limit_bytes;
            self.cached = CachedLength::default();
            self.add_checkpoint();
            if limit_bytes > 0 {
                // Evictions caused by a lower limit are not growth.
                self.record_bypass(before_bytes.saturating_sub(limit_bytes));
            }
        }
    }

    /// Returns `maxmemory`, or 0 if there is no limit.
    #[inline]
    pub(super) fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    /// Returns a new counter with the same limit.
    pub(crate) fn cleared(&self) -> Self {
        let mut empty = Self::default();
        empty.set_limit(self.limit_bytes);
        empty
    }

    /// Counts a key that enters the queue.
    #[inline]
    pub(crate) fn record_enqueue(&mut self, bytes: u64) {
        self.totals.keys += 1;
        self.record_growth(bytes);
    }

    /// Counts the growth of a key in the queue.
    #[inline]
    pub(crate) fn record_growth(&mut self, bytes: u64) {
        self.add_queued_bytes(bytes);
        self.record_bypass(bytes);
    }

    /// Counts bytes that are stored outside the queue.
    #[inline]
    pub(crate) fn record_bypass(&mut self, bytes: u64) {
        let tolerance = self.tolerance_bytes(bytes);
        self.balance_bytes = self.balance_bytes.saturating_sub_unsigned(bytes).max(-tolerance);
    }

    /// Counts bytes that leave the queue early because a queued key was deleted, expired or shrank.
    pub(crate) fn record_early_removal(&mut self, bytes: u64) {
        self.vacant_bytes = (self.vacant_bytes + bytes).min(self.limit_bytes / 2);
        self.record_eviction(bytes);
    }

    /// Counts the bytes of an evicted key.
    #[inline]
    pub(crate) fn record_eviction(&mut self, bytes: u64) {
        let tolerance = self.tolerance_bytes(bytes);
        self.balance_bytes = self.balance_bytes.saturating_add_unsigned(bytes);
        if self.balance_bytes > tolerance {
            self.add_queued_bytes(self.balance_bytes.abs_diff(tolerance));
            self.balance_bytes = tolerance;
        }
    }

    #[inline]
    fn tolerance_bytes(&mut self, bytes: u64) -> i64 {
        self.largest_bytes = bytes.max(self.largest_bytes.saturating_sub(bytes / LARGE_VALUE_DECAY_DIVISOR));
        i64::try_from(self.largest_bytes.saturating_add(self.limit_bytes / TOLERANCE_DIVISOR))
            .unwrap_or(i64::MAX)
    }

    #[inline]
    fn add_queued_bytes(&mut self, bytes: u64) {
        let reused_bytes = bytes.min(self.vacant_bytes);
        self.vacant_bytes -= reused_bytes;
        self.totals.bytes += bytes - reused_bytes;
        if self.totals.bytes >= self.next_checkpoint_bytes {
            self.add_checkpoint();
        }
    }

    #[cold]
    fn add_checkpoint(&mut self) {
        if self.limit_bytes == 0 {
            self.next_checkpoint_bytes = u64::MAX;
            return;
        }
        self.next_checkpoint_bytes = self.totals.bytes + self.limit_bytes.div_ceil(CHECKPOINT_COUNT as u64);
        if self.totals.keys == 0 {
            return;
        }
        if self.checkpoints.is_empty() {
            self.checkpoints.push_back(Totals::default());
        } else if self.checkpoints.len() == CHECKPOINT_COUNT {
            self.checkpoints.pop_front();
        }
        self.checkpoints.push_back(self.totals);
    }

    /// Returns how many of the newest keys fill the fraction `share` of a cache that holds `keys` keys in
    /// `capacity_bytes`.
    ///
    /// If the capacity is unknown (0), all keys are assumed to have the same size.
    #[inline]
    pub(super) fn length(&mut self, share: f64, keys: u64, capacity_bytes: u64) -> u64 {
        let CachedLength { uses_left, valid_until, .. } = self.cached;
        let is_recent =
            uses_left > 0 && self.totals.keys < valid_until.keys && self.totals.bytes < valid_until.bytes;
        if is_recent && self.cached.share == share {
            self.cached.uses_left -= 1;
            return self.cached.keys;
        }
        let length = self.compute_length(share, keys, capacity_bytes);
        let uses_left = length.min(keys) / LENGTH_REFRESH_DIVISOR;
        let bytes = self.totals.bytes + (capacity_bytes as f64 * share) as u64 / LENGTH_REFRESH_DIVISOR;
        let valid_until = Totals { bytes, keys: self.totals.keys + uses_left };
        self.cached = CachedLength { keys: length, share, uses_left, valid_until };
        length
    }

    fn compute_length(&mut self, share: f64, keys: u64, capacity_bytes: u64) -> u64 {
        let by_keys = (keys as f64 * share) as u64;
        if capacity_bytes == 0 {
            return by_keys;
        }
        let start_bytes = self.totals.bytes.checked_sub((capacity_bytes as f64 * share) as u64);
        match start_bytes.and_then(|bytes| self.key_count_at_bytes(bytes)) {
            Some(before) => (self.totals.keys - before).max(1).min(QUEUE_ENTRIES_PER_KEY_MAX * keys),
            // Some keys predate the policy, and the newer ones do not fill the queue yet.
            None if self.totals.keys < keys => self.totals.keys.max(by_keys),
            // The keys have grown since they were counted.
            None => by_keys,
        }
    }

    /// Returns the cumulative key count at the point where the cumulative size was `bytes`, interpolated
    /// between two checkpoints.
    #[inline]
    fn key_count_at_bytes(&mut self, bytes: u64) -> Option<u64> {
        while self.checkpoints.get(self.cursor)?.bytes > bytes {
            self.cursor = self.cursor.checked_sub(1)?;
        }
        while self.checkpoints.get(self.cursor + 1).is_some_and(|next| next.bytes <= bytes) {
            self.cursor += 1;
        }
        let from = self.checkpoints[self.cursor];
        let to = self.checkpoints.get(self.cursor + 1).unwrap_or(&self.totals);
        let fraction = (bytes - from.bytes) as f64 / (to.bytes - from.bytes).max(1) as f64;
        Some(from.keys + (fraction * (to.keys - from.keys) as f64) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_BYTES: u64 = 128_000_000;

    fn budget_with_limit() -> QueueBudget {
        let mut budget = QueueBudget::default();
        budget.set_limit(LIMIT_BYTES);
        budget
    }

    /// Adds keys to a full cache and returns the length of a 16 MB queue.
    fn length_after(budget: &mut QueueBudget, count: usize, bytes: u64) -> u64 {
        for _ in 0..count {
            budget.record_enqueue(bytes);
            budget.record_eviction(bytes);
        }
        budget.length(0.125, 1_000_000, LIMIT_BYTES)
    }

    #[test]
    fn queue_length_adapts_to_the_size_of_new_keys() {
        let mut budget = budget_with_limit();
        assert!(length_after(&mut budget, 200_000, 1_000).abs_diff(16_000) <= 1);
        assert_eq!(length_after(&mut budget, 20, 1_000_000), 16);
        assert_eq!(length_after(&mut budget, 50_000, 100), 50_011);
        assert_eq!(length_after(&mut budget, 1, 1 << 40), 1);
        assert!(length_after(&mut budget, 200_000, 100).abs_diff(160_000) <= 1);
        assert!(budget.checkpoints.len() <= CHECKPOINT_COUNT);
    }

    #[test]
    fn queue_shrinks_when_evicted_bytes_exceed_inserted_bytes() {
        let mut budget = budget_with_limit();
        for _ in 0..10_000 {
            budget.record_enqueue(100);
            budget.record_eviction(10_000);
        }
        assert!(budget.length(0.125, 1_000_000, LIMIT_BYTES).abs_diff(1_600) <= 1);
    }

    #[test]
    fn evictions_caused_by_lowering_maxmemory_do_not_shrink_the_queue() {
        let mut budget = budget_with_limit();
        length_after(&mut budget, 200_000, 1_000);
        budget.set_limit(LIMIT_BYTES / 2);
        (0..64_000).for_each(|_| budget.record_eviction(1_000));
        assert!(budget.length(0.125, 64_000, LIMIT_BYTES / 2).abs_diff(8_000) <= 1);
    }
}
