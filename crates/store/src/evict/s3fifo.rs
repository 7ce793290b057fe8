//! S3-FIFO state and access bits.
//!
//! A new key enters a small probationary queue. If it is accessed there, it is promoted to the main queue.
//! Otherwise it is evicted. A key is evicted from the main queue when it reaches the tail with no accesses
//! left. Evicted keys are recorded in the ghost queue, and enter the main queue if they are inserted again.
//!
//! Unlike in the paper, one access is enough for promotion, and the size of the small queue
//! [adapts](super::small_share). Both changes keep sessions, which are read rarely or late.
//!
//! A lock is never read while it is held, so it skips the small queue ([`S3Fifo::admit_lock`]).
//!
//! Entries are not linked into lists. The 24 access bits of an entry hold its queue, its access count (up to
//! 3) and an insertion stamp. The stamp gives the entry's rank, because keys leave a queue only at the tail.
//! The tail of the main queue is found by sampling. The tail of the small queue is found in
//! [`admission_queue`](super::admission_queue), or by sampling while the small queue is extended.
//!
//! Source: Yang, Zhang, Qiu, Yue and Rashmi, "FIFO queues are all you need for cache eviction", SOSP 2023.
//!
//! Ghosts and the admission queue take about 3 bytes per cached key, and count towards `maxmemory`.

use super::ghosts::{FlaggedGhost, GhostQueue};
use super::queue_budget::QueueBudget;
use super::small_share::{Miss, SHARE_MIN, SmallShare};

const FREQUENCY_MASK: u32 = 0b011;
const MAIN_QUEUE_BIT: u32 = 0b100;
const STAMP_SHIFT: u32 = 3;
const STAMP_MASK: u64 = (1 << 21) - 1;

/// A ghost entry has two flags. Its other bits are the tag, because false positives distort the adaptation.
const GHOST_TAG_BITS: u32 = 14;
/// Ghost flag: the key was evicted from the main queue.
const GHOST_OF_MAIN: u8 = 0b01;
/// Ghost flag: a read has missed the key. Further misses do not count, because a client may poll the key.
const GHOST_MISSED: u8 = 0b10;

/// Maximum number of distinct stamps across a queue. The stamp range is several times larger, which makes
/// wraparound safe.
const DISTINCT_STAMPS_MAX: u64 = 1 << 19;
/// Clock units per stamp: the clocks are fixed-point numbers.
const TICKS_PER_STAMP: u64 = 1 << 16;
/// The small queue is reset if the number of insertions without an eviction reaches this multiple of the
/// queue's length.
const RESET_AFTER_QUEUE_LENGTHS: u64 = 5;
/// This many locks advance the main queue's clock as much as one key. Most locks are released without an eviction,
/// so they would otherwise soon make the stamps of older keys wrap around.
const LOCKS_PER_STEP: u64 = 16;
/// Offset added to main queue stamps, so that keys that predate the main queue rank as older.
const MAIN_QUEUE_STAMP_OFFSET: u64 = 1 << 40;

/// The queue that a key is in, and when it was enqueued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QueuePosition {
    pub(crate) is_main: bool,
    /// The enqueue stamp. Lower values are closer to the tail.
    pub(crate) enqueued_at: u64,
}

/// Global S3-FIFO state, in addition to the access bits of each entry.
#[derive(Debug)]
pub(super) struct S3Fifo {
    /// Amount by which a queue's clock advances per enqueued key.
    step: u64,
    small_clock: u64,
    main_clock: u64,
    /// Length of the small queue, in stamps.
    small_length: u64,
    /// Keys that entered the small queue before this stamp are treated as the oldest keys of the main queue.
    /// Nothing was being evicted at the time, so they skip probation.
    small_start: u64,
    /// The small queue's stamp at the last eviction.
    last_evicted: u64,
    small_share: SmallShare,
    pub(super) ghosts: GhostQueue<GHOST_TAG_BITS>,
}

impl Default for S3Fifo {
    fn default() -> Self {
        Self {
            step: TICKS_PER_STAMP,
            small_clock: 0,
            main_clock: 0,
            small_length: 1,
            small_start: 0,
            last_evicted: 0,
            small_share: SmallShare::default(),
            ghosts: GhostQueue::default(),
        }
    }
}

impl S3Fifo {
    /// Prepares to evict from a cache of `keys` keys in `capacity_bytes`. Returns the admission queue's
    /// target length in keys. That is 0 while the small queue is extended, because a longer admission queue
    /// would need more memory per key.
    pub(crate) fn prepare_eviction(
        &mut self,
        keys: u64,
        capacity_bytes: u64,
        queue_budget: &mut QueueBudget,
    ) -> u64 {
        let small_keys = queue_budget.length(self.small_share.get(), keys, capacity_bytes);
        self.step = (TICKS_PER_STAMP * DISTINCT_STAMPS_MAX / keys.max(1)).clamp(1, TICKS_PER_STAMP);
        self.small_length = (small_keys * self.step / TICKS_PER_STAMP).max(1);
        self.ghosts.resize(keys - (keys as f64 * SHARE_MIN) as u64);
        let now = self.small_clock / TICKS_PER_STAMP;
        if now - self.last_evicted > RESET_AFTER_QUEUE_LENGTHS * self.small_length {
            self.small_start = self.small_start.max(now.saturating_sub(self.small_length));
        }
        self.last_evicted = now;
        if self.small_share.is_extended() { 0 } else { small_keys }
    }

    /// Adapts the small queue's share to a read that found no key. Insertions cannot serve as this signal: a
    /// client replaces a lost session under a new name.
    #[inline]
    pub(crate) fn record_miss(&mut self, hash: u64) {
        if let Some(ghosts) = self.ghosts.sample_len(hash) {
            self.record_sampled_miss(hash, ghosts);
        }
    }

    #[inline(never)]
    fn record_sampled_miss(&mut self, hash: u64, ghosts: usize) {
        let miss = match self.ghosts.flag(hash, GHOST_MISSED) {
            Some(FlaggedGhost { flags: 0, rarity }) => Miss::SmallVictim { rarity },
            Some(FlaggedGhost { flags: GHOST_OF_MAIN, rarity }) => Miss::MainVictim { rarity },
            _ => Miss::Unrelated,
        };
        self.small_share.record(miss, ghosts);
    }

    /// Returns the access bits for a new key. An unevictable key does not take up a position in the queue.
    pub(crate) fn admit(&mut self, hash: u64, evictable: bool) -> u32 {
        if evictable && self.ghosts.take(hash, 0).is_some() {
            return self.enqueue_main(0);
        }
        self.small_clock += if evictable { self.step } else { 0 };
        stamp_bits(self.small_clock)
    }

    /// Returns the access bits for a new key with a known `frequency`; see [`S3Fifo::frequency`].
    pub(crate) fn admit_with_frequency(&mut self, frequency: u8) -> u32 {
        let accesses = |above: u32| (u32::from(frequency) - above).min(FREQUENCY_MASK);
        if u32::from(frequency) >= MAIN_QUEUE_BIT {
            return self.enqueue_main(accesses(MAIN_QUEUE_BIT));
        }
        self.small_clock += self.step;
        stamp_bits(self.small_clock) | accesses(0)
    }

    /// Returns the access bits for a new lock: the head of the main queue, with the highest access count. Every key
    /// that is not accessed again is evicted before the lock, as under LRU.
    pub(super) fn admit_lock(&mut self) -> u32 {
        self.main_clock += self.step.div_ceil(LOCKS_PER_STEP);
        stamp_bits(self.main_clock) | MAIN_QUEUE_BIT | FREQUENCY_MASK
    }

    /// Treats the keys of the small queue as the oldest keys of the main queue, in their order of insertion.
    pub(super) fn end_probation(&mut self) {
        self.small_start = self.small_clock / TICKS_PER_STAMP + 1;
    }

    /// Returns the access bits after one more access.
    #[inline]
    pub(super) fn touch(bits: u32) -> u32 {
        if bits & FREQUENCY_MASK == FREQUENCY_MASK { bits } else { bits + 1 }
    }

    /// Returns the frequency: the access count (0 to 3) for a key in the small queue, or 4 plus that count
    /// for a key in the main queue.
    #[inline]
    pub(super) fn frequency(bits: u32) -> u8 {
        (bits & (MAIN_QUEUE_BIT | FREQUENCY_MASK)) as u8
    }

    /// Decodes a key's queue position from its access bits.
    #[inline]
    pub(super) fn position(&self, bits: u32) -> QueuePosition {
        let is_main = bits & MAIN_QUEUE_BIT != 0;
        let now = if is_main { self.main_clock } else { self.small_clock } / TICKS_PER_STAMP;
        let age = now.wrapping_sub(u64::from(bits >> STAMP_SHIFT)) & STAMP_MASK;
        match now.checked_sub(age) {
            // The bits predate the queues, so another policy wrote them.
            None => QueuePosition { is_main: true, enqueued_at: 0 },
            Some(enqueued_at) if is_main => {
                QueuePosition { is_main, enqueued_at: MAIN_QUEUE_STAMP_OFFSET + enqueued_at }
            }
            Some(enqueued_at) => QueuePosition { is_main: enqueued_at < self.small_start, enqueued_at },
        }
    }

    /// Whether a key at this position has reached the tail of the small queue.
    #[inline]
    pub(crate) fn is_at_small_queue_tail(&self, position: QueuePosition) -> bool {
        !position.is_main && self.small_clock / TICKS_PER_STAMP - position.enqueued_at >= self.small_length
    }

    /// Whether a key at this position is in the older half of the small queue, or past its tail.
    #[inline]
    pub(crate) fn is_in_older_half(&self, position: QueuePosition) -> bool {
        !position.is_main
            && self.small_clock / TICKS_PER_STAMP - position.enqueued_at >= self.small_length / 2
    }

    /// Handles a key at the tail of its queue. Returns its new access bits if it is promoted to or reinserted
    /// into the main queue, or `None` if it should be evicted.
    pub(crate) fn try_reinsert(&mut self, bits: u32) -> Option<u32> {
        let accesses = bits & FREQUENCY_MASK;
        if self.position(bits).is_main {
            (accesses > 0).then(|| self.enqueue_main(accesses - 1))
        } else {
            (accesses > 0).then(|| self.enqueue_main(0))
        }
    }

    /// Records an evicted key in the ghost queue.
    pub(crate) fn record_eviction(&mut self, position: QueuePosition, hash: u64) {
        self.ghosts.insert(hash, if position.is_main { GHOST_OF_MAIN } else { 0 }, 0);
    }

    fn enqueue_main(&mut self, accesses: u32) -> u32 {
        self.main_clock += self.step;
        stamp_bits(self.main_clock) | MAIN_QUEUE_BIT | accesses
    }
}

#[inline]
fn stamp_bits(clock: u64) -> u32 {
    (((clock / TICKS_PER_STAMP) & STAMP_MASK) as u32) << STAMP_SHIFT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_key_is_promoted_and_unused_key_enters_the_ghost_queue() {
        let mut queues = S3Fifo::default();
        queues.prepare_eviction(35, 0, &mut QueueBudget::default());
        let (mut used, unused) = (queues.admit(1, true), queues.admit(2, true));
        let _: Vec<u32> = (0..5).map(|hash| queues.admit(100 + hash, true)).collect();
        assert!(queues.is_at_small_queue_tail(queues.position(unused)));
        used = S3Fifo::touch(used);
        let moved = queues.try_reinsert(used).unwrap();
        assert!(queues.position(moved).is_main);
        assert_eq!((S3Fifo::frequency(moved), queues.try_reinsert(moved)), (4, None));
        assert_eq!(queues.try_reinsert(unused), None);
        queues.record_eviction(queues.position(unused), 2);
        let back = queues.admit(2, true);
        assert!(queues.position(back).is_main);
        let again = queues.admit(2, true);
        assert!(!queues.position(again).is_main);
    }

    #[test]
    fn frequency_is_capped_at_three_and_decremented_on_reinsertion() {
        let mut queues = S3Fifo::default();
        let mut bits = queues.admit_with_frequency(4);
        (0..5).for_each(|_| bits = S3Fifo::touch(bits));
        let mut rounds = 0;
        while let Some(next) = queues.try_reinsert(bits) {
            (bits, rounds) = (next, rounds + 1);
        }
        assert_eq!(rounds, 3);
    }

    #[test]
    fn queue_order_survives_counter_wraparound_and_keyspace_growth() {
        let mut queues = S3Fifo::default();
        for keys in [1_000, 10_000_000] {
            queues.prepare_eviction(keys, 0, &mut QueueBudget::default());
            let first = queues.admit(1, true);
            let _: Vec<u32> = (0..3 * keys / 10).map(|hash| queues.admit(hash << 32, true)).collect();
            let last = queues.admit(2, true);
            assert!(queues.position(first).enqueued_at < queues.position(last).enqueued_at, "{keys}");
            assert!(
                queues.is_at_small_queue_tail(queues.position(first))
                    && !queues.is_at_small_queue_tail(queues.position(last)),
                "{keys}"
            );
        }
    }

    #[test]
    fn preexisting_keys_are_placed_in_the_main_queue() {
        let mut queues = S3Fifo::default();
        assert_eq!(queues.position(0xab_cdef), QueuePosition { is_main: true, enqueued_at: 0 });
        let keys: Vec<u32> = (0..1_000).map(|hash| queues.admit(hash, true)).collect();
        queues.prepare_eviction(1_000, 0, &mut QueueBudget::default());
        let main = keys.iter().filter(|bits| queues.position(**bits).is_main).count();
        assert!((847..=867).contains(&main), "{main}");
    }
}
