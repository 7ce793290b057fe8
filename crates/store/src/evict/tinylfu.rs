//! W-TinyLFU state and access bits.
//!
//! The least frequently used key is evicted, except that the newest keys are protected in an admission
//! window. Access counts outlive a key's eviction and are halved periodically. The window size adapts by hill
//! climbing on the hit rate.
//!
//! The 24 access bits of an entry hold its insertion stamp (16 bits), the epoch of its count (4) and the
//! count (4). Caffeine's lists and frequency sketch are replaced by sampling, [`super::admission_queue`]
//! and ghost entries for evicted keys, so a hit modifies no entry but its own.
//!
//! Source: Einziger, Friedman and Manes, "TinyLFU: A highly efficient cache admission policy", ACM TOS 2017;
//! Einziger, Eytan, Friedman and Manes, "Adaptive software cache management", Middleware 2018.
//!
//! Ghosts and the admission queue take 4 to 7 bytes per cached key, depending on the window size, and count
//! towards `maxmemory`.
//!
//! Hill climbing fails for bursty keys if the window is far too small, because one step produces no hits. The
//! window therefore also grows while second accesses to recently evicted keys outnumber cache hits.

use super::ghosts::{FREQUENCY_MAX, GhostQueue};
use super::queue_budget::QueueBudget;

const COUNT_MASK: u32 = 0xf;
const EPOCH_SHIFT: u32 = 4;
const EPOCH_MASK: u32 = 0xf;
const STAMP_SHIFT: u32 = 8;
const STAMP_MASK: u64 = 0xffff;

/// Maximum number of distinct stamps across all keys. The stamp range is several times larger, which makes
/// wraparound safe.
const DISTINCT_STAMPS_MAX: u64 = 1 << 13;
/// Clock units per stamp: the clock is a fixed-point number.
const TICKS_PER_STAMP: u64 = 1 << 24;
/// A score holds the insertion stamp in its low 40 bits, then the size class, then the inverted frequency.
const SIZE_SHIFT: u32 = 40;
const SCORE_SHIFT: u32 = 48;
/// A size class spans this many powers of two.
const SIZE_CLASS_BITS: u32 = 2;
/// Ghost entries per eight keys, which costs less than four bytes per key.
const GHOSTS_PER_8_KEYS: u64 = 15;
/// All counts are halved when the number of counted accesses reaches this multiple of the key count.
const ACCESSES_PER_EPOCH: u64 = 20;
/// The window is resized each time the number of requests reaches this multiple of the key count.
const REQUESTS_PER_STEP: u64 = 2;
const WINDOW_SHARE_MIN: f64 = 0.01;
const WINDOW_SHARE_MAX: f64 = 0.8;
/// The largest window that is tracked in a queue. A larger one would cost more than three bytes per key in
/// the cache.
const QUEUED_WINDOW_SHARE_MAX: f64 = 1.0 / 3.0;
/// Initial hill-climbing step, as a fraction of the cache. The step decays with each adjustment, and is reset
/// when the hit rate changes by `STEP_RESTART_THRESHOLD` or more.
const INITIAL_CLIMB_STEP: f64 = 0.0625;
const STEP_DECAY: f64 = 0.98;
const STEP_RESTART_THRESHOLD: f64 = 0.05;

/// Global W-TinyLFU state, in addition to the access bits of each entry.
#[derive(Debug)]
pub(super) struct TinyLfu {
    /// Amount by which the clock advances per new key.
    step: u64,
    clock: u64,
    /// Number of evictable keys, or 0 before the first eviction.
    keys: u64,
    /// Number of keys in the window.
    window_keys: u64,
    /// Accesses counted towards the next halving. `epoch` is the number of halvings so far.
    accesses: u64,
    epoch: u16,
    window: Window,
    pub(super) ghosts: GhostQueue,
}

/// The admission window: the share of the cache reserved for new keys, and the state for adapting it.
#[derive(Debug)]
struct Window {
    share: f64,
    step: f64,
    hits: u64,
    requests: u64,
    /// Keys that were evicted shortly before their second access. A key in a looping workload counts only
    /// once. Such a workload is best served without a window.
    near_misses: u64,
    /// Hit rate in the period before the last adjustment.
    hit_rate: f64,
}

impl Default for TinyLfu {
    fn default() -> Self {
        let window = Window {
            share: WINDOW_SHARE_MIN,
            step: INITIAL_CLIMB_STEP,
            hits: 0,
            requests: 0,
            near_misses: 0,
            hit_rate: 0.0,
        };
        Self {
            step: TICKS_PER_STAMP,
            clock: 0,
            keys: 0,
            window_keys: 0,
            accesses: 0,
            epoch: 0,
            window,
            ghosts: GhostQueue::default(),
        }
    }
}

impl Window {
    /// Takes one hill-climbing step: continues in the same direction if the hit rate did not drop, and
    /// reverses otherwise.
    fn adapt(&mut self) {
        let hit_rate = self.hits as f64 / self.requests as f64;
        let change = hit_rate - self.hit_rate;
        let step = match change {
            // A window that is far too small gets no hits, even after growing by one step, so the hit rate
            // gives no gradient.
            _ if self.near_misses > self.hits => INITIAL_CLIMB_STEP,
            0.0.. => self.step,
            _ => -self.step,
        };
        self.share = (self.share + step).clamp(WINDOW_SHARE_MIN, WINDOW_SHARE_MAX);
        self.step = if change.abs() >= STEP_RESTART_THRESHOLD {
            INITIAL_CLIMB_STEP.copysign(step)
        } else {
            step * STEP_DECAY
        };
        (self.hit_rate, self.hits, self.requests, self.near_misses) = (hit_rate, 0, 0, 0);
    }
}

impl TinyLfu {
    /// Returns a copy that decodes access bits as this instance does now, but has no ghost entries.
    pub(super) fn snapshot(&self) -> Self {
        Self { clock: self.clock, step: self.step, epoch: self.epoch, ..Self::default() }
    }

    /// Prepares to evict from a cache of `keys` keys in `capacity_bytes`.
    pub(crate) fn prepare_eviction(
        &mut self,
        keys: u64,
        capacity_bytes: u64,
        queue_budget: &mut QueueBudget,
    ) {
        self.keys = keys;
        self.window_keys = queue_budget.length(self.window.share, keys, capacity_bytes);
        self.step = (TICKS_PER_STAMP * DISTINCT_STAMPS_MAX / keys.max(1)).clamp(1, TICKS_PER_STAMP);
        self.ghosts.resize(keys * GHOSTS_PER_8_KEYS / 8);
    }

    /// Returns the access bits for a new key. An unevictable key does not take up a position in the window.
    pub(crate) fn admit(&mut self, hash: u64, evictable: bool) -> u32 {
        if !evictable {
            return self.new_key_bits(1);
        }
        self.window.requests += 1;
        if self.keys > 0 && self.window.requests >= REQUESTS_PER_STEP * self.keys {
            self.window.adapt();
        }
        self.accesses += 1;
        if self.keys > 0 && self.accesses >= ACCESSES_PER_EPOCH * self.keys {
            self.accesses /= 2;
            self.epoch = self.epoch.wrapping_add(1);
        }
        let ghost = self.ghosts.take(hash, self.epoch);
        let is_near_miss =
            ghost.is_some_and(|ghost| ghost.frequency <= 1 && ghost.evictions_since < self.keys);
        self.window.near_misses += u64::from(is_near_miss);
        self.admit_with_frequency(ghost.map_or(0, |ghost| ghost.frequency) + 1)
    }

    /// Returns the access bits for a new key with a known access count.
    pub(crate) fn admit_with_frequency(&mut self, accesses: u8) -> u32 {
        self.clock += self.step;
        self.new_key_bits(accesses.min(FREQUENCY_MAX))
    }

    /// Returns the access bits after one more access.
    #[inline]
    pub(super) fn touch(&mut self, bits: u32) -> u32 {
        self.window.hits += 1;
        self.window.requests += 1;
        let count = self.frequency(bits);
        if count == FREQUENCY_MAX {
            return bits;
        }
        self.accesses += 1;
        bits & !((1 << STAMP_SHIFT) - 1) | self.pack_count_and_epoch(count + 1)
    }

    /// Returns a key's access count, halved for each epoch since it was last updated.
    #[inline]
    pub(super) fn frequency(&self, bits: u32) -> u8 {
        let halvings = u32::from(self.epoch).wrapping_sub(bits >> EPOCH_SHIFT) & EPOCH_MASK;
        ((bits & COUNT_MASK) >> halvings) as u8
    }

    /// Returns a key's age in stamps. The key is in the window if its age is less than
    /// [`window_length`](Self::window_length).
    #[inline]
    pub(super) fn age(&self, bits: u32) -> u64 {
        (self.clock / TICKS_PER_STAMP).wrapping_sub(u64::from(bits >> STAMP_SHIFT)) & STAMP_MASK
    }

    /// Returns the eviction score. The highest score is evicted first: the least frequently used key, then
    /// the largest, then the newest.
    #[inline]
    pub(super) fn score(&self, bits: u32, bytes: u64) -> u64 {
        let size_class = u64::from(bytes.max(1).ilog2() / SIZE_CLASS_BITS);
        let inserted_at = (self.clock / TICKS_PER_STAMP).saturating_sub(self.age(bits));
        u64::from(FREQUENCY_MAX - self.frequency(bits)) << SCORE_SHIFT
            | size_class << SIZE_SHIFT
            | inserted_at
    }

    /// Extracts the access count from a score.
    #[inline]
    pub(crate) fn frequency_from_score(score: u64) -> u8 {
        FREQUENCY_MAX - (score >> SCORE_SHIFT) as u8
    }

    /// Returns the length of the window in stamps.
    pub(crate) fn window_length(&self) -> u64 {
        self.window_keys * self.step / TICKS_PER_STAMP
    }

    /// Returns the number of keys in the window, or 0 if the window is too large to track in a queue.
    pub(crate) fn admission_queue_len(&self) -> u64 {
        if self.window.share <= QUEUED_WINDOW_SHARE_MAX { self.window_keys } else { 0 }
    }

    /// Records an evicted key in the ghost queue.
    pub(crate) fn record_eviction(&mut self, bits: u32, hash: u64) {
        let accesses = self.frequency(bits);
        self.ghosts.insert(hash, accesses, self.epoch);
    }

    /// Returns the access bits for a key that is inserted now.
    fn new_key_bits(&self, count: u8) -> u32 {
        (((self.clock / TICKS_PER_STAMP) & STAMP_MASK) as u32) << STAMP_SHIFT
            | self.pack_count_and_epoch(count)
    }

    #[inline]
    fn pack_count_and_epoch(&self, count: u8) -> u32 {
        (u32::from(self.epoch) & EPOCH_MASK) << EPOCH_SHIFT | u32::from(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequency_survives_eviction_and_is_halved_each_epoch() {
        let mut tinylfu = TinyLfu::default();
        tinylfu.prepare_eviction(100, 0, &mut QueueBudget::default());
        let mut bits = tinylfu.admit(1, true);
        (0..20).for_each(|_| bits = tinylfu.touch(bits));
        assert_eq!(tinylfu.frequency(bits), FREQUENCY_MAX);
        tinylfu.record_eviction(bits, 1);
        let again = tinylfu.admit(1, true);
        assert_eq!(tinylfu.frequency(again), FREQUENCY_MAX);
        let mut other = tinylfu.admit(2, true);
        while tinylfu.epoch == 0 {
            other = if tinylfu.frequency(other) == FREQUENCY_MAX {
                tinylfu.admit(2, true)
            } else {
                tinylfu.touch(other)
            };
        }
        assert_eq!(tinylfu.frequency(again), FREQUENCY_MAX / 2);
        assert_eq!(tinylfu.snapshot().frequency(again), FREQUENCY_MAX / 2);
    }

    #[test]
    fn victims_are_ranked_by_frequency_then_size_then_recency() {
        let mut tinylfu = TinyLfu::default();
        let (old, new) = (tinylfu.admit(1, true), tinylfu.admit(2, true));
        let used = tinylfu.touch(new);
        let ranking = [(used, 100), (used, 1 << 30), (old, 100), (new, 100), (old, 1_000)];
        assert!(ranking.map(|(bits, bytes)| tinylfu.score(bits, bytes)).is_sorted_by(|low, high| low < high));
    }

    #[test]
    fn repeatedly_evicted_key_counts_as_one_near_miss() {
        let mut tinylfu = TinyLfu::default();
        tinylfu.prepare_eviction(100, 0, &mut QueueBudget::default());
        for _ in 0..5 {
            let bits = tinylfu.admit(1, true);
            tinylfu.record_eviction(bits, 1);
        }
        assert_eq!(tinylfu.window.near_misses, 1);
    }

    #[test]
    fn window_grows_while_near_misses_exceed_hits() {
        let share_after = |near_misses| {
            let mut window = TinyLfu::default().window;
            for hits in [5, 4, 3, 2, 1, 0] {
                (window.hits, window.requests, window.near_misses) = (hits, 1_000, near_misses);
                window.adapt();
            }
            window.share
        };
        assert!(share_after(700) > 0.35 && share_after(0) < 0.1);
    }

    #[test]
    fn window_size_hill_climbs_on_the_hit_rate() {
        let mut window = TinyLfu::default().window;
        let mut shares = Vec::new();
        for hits in [10, 20, 30, 10, 20, 20] {
            (window.hits, window.requests) = (hits, 100);
            window.adapt();
            shares.push(window.share);
        }
        assert!(shares[..3].is_sorted() && shares[3] < shares[2] && shares[4] < shares[3]);
        assert!(shares.iter().all(|share| (WINDOW_SHARE_MIN..=WINDOW_SHARE_MAX).contains(share)));
    }
}
