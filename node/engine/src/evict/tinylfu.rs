//! W-TinyLFU: the least used of the keys goes, but for those of the window: the newest, which have yet to prove
//! themselves. Uses are counted beyond a key's eviction, and halved now and then. The window grows or shrinks as long as
//! that brings more hits.
//!
//! The 24 access bits of an entry are the moment at which it came (16), the epoch of its count (4) and the count (4).
//! What Caffeine keeps in lists and a sketch of all keys is found by sampling, in [`arrivals`](super::arrivals), and in
//! ghosts of those that are gone: a hit changes nothing but its entry.
//!
//! Source: Einziger, Friedman and Manes, "TinyLFU: A highly efficient cache admission policy", ACM TOS 2017; Einziger,
//! Eytan, Friedman and Manes, "Adaptive software cache management", Middleware 2018.

use super::ghosts::{Ghosts, USES_MAX};
use super::influx::Influx;

const COUNT_MASK: u32 = 0xf;
const EPOCH_SHIFT: u32 = 4;
const EPOCH_MASK: u32 = 0xf;
const STAMP_SHIFT: u32 = 8;
const STAMP_MASK: u64 = 0xffff;

/// Keys are told apart by as many stamps at most: all stamps are a few times as many.
const RANKS_MAX: u64 = 1 << 13;
/// The clock counts in fractions of a stamp.
const STAMP: u64 = 1 << 24;
/// A score holds the clock in its low 40 bits, then the size class, then the uses.
const SIZE_SHIFT: u32 = 40;
const SCORE_SHIFT: u32 = 48;
/// A size class spans this many powers of two.
const SIZE_CLASS_BITS: u32 = 2;
/// Ghosts for eight keys: they take less than four bytes a key.
const GHOSTS_PER_8_KEYS: u64 = 15;
/// Uses counted for each key until all counts are halved.
const USES_PER_EPOCH: u64 = 20;
/// Requests for each key after which the window changes.
const REQUESTS_PER_STEP: u64 = 2;
const WINDOW_MIN: f64 = 0.01;
const WINDOW_MAX: f64 = 0.8;
/// The list of a larger window would take over three bytes for each key of the cache.
const LISTED_SHARE_MAX: f64 = 1.0 / 3.0;
/// By how much of the cache the window changes at first, and again when the share of hits has changed by
/// `HITS_CHANGED`. Other steps are a little smaller than the one before.
const STEP: f64 = 0.0625;
const STEP_DECAY: f64 = 0.98;
const HITS_CHANGED: f64 = 0.05;

/// What is known beside the keys' own bits.
#[derive(Debug)]
pub struct TinyLfu {
    /// How far the clock goes on with each new key.
    step: u64,
    clock: u64,
    /// Keys that may be evicted; 0: nothing was evicted so far.
    keys: u64,
    /// How many of them the window has.
    window_keys: u64,
    /// Uses that were counted, and how often all counts were halved.
    uses: u64,
    epoch: u16,
    window: Window,
    pub(super) ghosts: Ghosts,
}

/// The share of the cache that is left to new keys.
#[derive(Debug)]
struct Window {
    share: f64,
    step: f64,
    hits: u64,
    requests: u64,
    /// Keys that were evicted before their second use, which came soon. Those of a loop, which is best served without a
    /// window, are among them only once.
    near_misses: u64,
    /// The share of hits until the last change.
    hit_rate: f64,
}

impl Default for TinyLfu {
    fn default() -> Self {
        let window =
            Window { share: WINDOW_MIN, step: STEP, hits: 0, requests: 0, near_misses: 0, hit_rate: 0.0 };
        Self {
            step: STAMP,
            clock: 0,
            keys: 0,
            window_keys: 0,
            uses: 0,
            epoch: 0,
            window,
            ghosts: Ghosts::default(),
        }
    }
}

impl Window {
    /// Go on in the direction that has brought more hits, or turn round.
    fn adapt(&mut self) {
        let hit_rate = self.hits as f64 / self.requests as f64;
        let change = hit_rate - self.hit_rate;
        let step = match change {
            // A window that is far too short finds nothing, nor does one that is a step longer: hits don't show the way.
            _ if self.near_misses > self.hits => STEP,
            0.0.. => self.step,
            _ => -self.step,
        };
        self.share = (self.share + step).clamp(WINDOW_MIN, WINDOW_MAX);
        self.step = if change.abs() >= HITS_CHANGED { STEP.copysign(step) } else { step * STEP_DECAY };
        (self.hit_rate, self.hits, self.requests, self.near_misses) = (hit_rate, 0, 0, 0);
    }
}

impl TinyLfu {
    /// One that reads access bits as this one does now, without the ghosts.
    pub fn snapshot(&self) -> Self {
        Self { clock: self.clock, step: self.step, epoch: self.epoch, ..Self::default() }
    }

    /// Make ready for an eviction: one of `keys` keys in `capacity_bytes`.
    pub fn begin(&mut self, keys: u64, capacity_bytes: u64, influx: &mut Influx) {
        self.keys = keys;
        self.window_keys = influx.length(self.window.share, keys, capacity_bytes);
        self.step = (STAMP * RANKS_MAX / keys.max(1)).clamp(1, STAMP);
        self.ghosts.resize(keys * GHOSTS_PER_8_KEYS / 8);
    }

    /// Access bits of a new key. One that may not be evicted takes no place in the window.
    pub fn admit(&mut self, hash: u64, evictable: bool) -> u32 {
        if !evictable {
            return self.bits(1);
        }
        self.window.requests += 1;
        if self.keys > 0 && self.window.requests >= REQUESTS_PER_STEP * self.keys {
            self.window.adapt();
        }
        self.uses += 1;
        if self.keys > 0 && self.uses >= USES_PER_EPOCH * self.keys {
            self.uses /= 2;
            self.epoch = self.epoch.wrapping_add(1);
        }
        let ghost = self.ghosts.take(hash, self.epoch);
        let is_near_miss = ghost.is_some_and(|ghost| ghost.uses <= 1 && ghost.later < self.keys);
        self.window.near_misses += u64::from(is_near_miss);
        self.admit_used(ghost.map_or(0, |ghost| ghost.uses) + 1)
    }

    /// Access bits of a new key that is known to be used so often.
    pub fn admit_used(&mut self, uses: u8) -> u32 {
        self.clock += self.step;
        self.bits(uses.min(USES_MAX))
    }

    /// Access bits after one more use.
    #[inline]
    pub fn used(&mut self, bits: u32) -> u32 {
        self.window.hits += 1;
        self.window.requests += 1;
        let count = self.frequency(bits);
        if count == USES_MAX {
            return bits;
        }
        self.uses += 1;
        bits & !((1 << STAMP_SHIFT) - 1) | self.with_epoch(count + 1)
    }

    /// How often a key was used, halved with each epoch since.
    #[inline]
    pub fn frequency(&self, bits: u32) -> u8 {
        let halvings = u32::from(self.epoch).wrapping_sub(bits >> EPOCH_SHIFT) & EPOCH_MASK;
        ((bits & COUNT_MASK) >> halvings) as u8
    }

    /// When a key came: it is in the window if that is less than [`window_length`](Self::window_length) ago.
    #[inline]
    pub fn age(&self, bits: u32) -> u64 {
        (self.clock / STAMP).wrapping_sub(u64::from(bits >> STAMP_SHIFT)) & STAMP_MASK
    }

    /// The higher, the sooner a key goes: the least used first, of these the largest, then the newest.
    #[inline]
    pub fn score(&self, bits: u32, bytes: u64) -> u64 {
        let size_class = u64::from(bytes.max(1).ilog2() / SIZE_CLASS_BITS);
        let came = (self.clock / STAMP).saturating_sub(self.age(bits));
        u64::from(USES_MAX - self.frequency(bits)) << SCORE_SHIFT | size_class << SIZE_SHIFT | came
    }

    /// How often a key with this score was used.
    #[inline]
    pub fn uses_of(score: u64) -> u8 {
        USES_MAX - (score >> SCORE_SHIFT) as u8
    }

    /// How many stamps the window is long.
    pub fn window_length(&self) -> u64 {
        self.window_keys * self.step / STAMP
    }

    /// How many keys the window has, unless they are too many to be listed.
    pub fn listed_keys(&self) -> u64 {
        if self.window.share <= LISTED_SHARE_MAX { self.window_keys } else { 0 }
    }

    /// Remember a key that was evicted.
    pub fn evicted(&mut self, bits: u32, hash: u64) {
        let uses = self.frequency(bits);
        self.ghosts.insert(hash, uses, self.epoch);
    }

    /// Access bits of a key that comes now.
    fn bits(&self, count: u8) -> u32 {
        (((self.clock / STAMP) & STAMP_MASK) as u32) << STAMP_SHIFT | self.with_epoch(count)
    }

    #[inline]
    fn with_epoch(&self, count: u8) -> u32 {
        (u32::from(self.epoch) & EPOCH_MASK) << EPOCH_SHIFT | u32::from(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_outlive_an_eviction_and_are_halved_with_time() {
        let mut counts = TinyLfu::default();
        counts.begin(100, 0, &mut Influx::default());
        let mut bits = counts.admit(1, true);
        (0..20).for_each(|_| bits = counts.used(bits));
        assert_eq!(counts.frequency(bits), USES_MAX);
        counts.evicted(bits, 1);
        let again = counts.admit(1, true);
        assert_eq!(counts.frequency(again), USES_MAX);
        let mut other = counts.admit(2, true);
        while counts.epoch == 0 {
            other =
                if counts.frequency(other) == USES_MAX { counts.admit(2, true) } else { counts.used(other) };
        }
        assert_eq!(counts.frequency(again), USES_MAX / 2);
        assert_eq!(counts.snapshot().frequency(again), USES_MAX / 2);
    }

    #[test]
    fn the_least_used_key_goes_first_and_of_equals_the_largest_then_the_newest() {
        let mut counts = TinyLfu::default();
        let (old, new) = (counts.admit(1, true), counts.admit(2, true));
        let used = counts.used(new);
        let ranking = [(used, 100), (used, 1 << 30), (old, 100), (new, 100), (old, 1_000)];
        assert!(ranking.map(|(bits, bytes)| counts.score(bits, bytes)).is_sorted_by(|low, high| low < high));
    }

    #[test]
    fn a_key_that_is_evicted_again_and_again_is_a_near_miss_only_once() {
        let mut counts = TinyLfu::default();
        counts.begin(100, 0, &mut Influx::default());
        for _ in 0..5 {
            let bits = counts.admit(1, true);
            counts.evicted(bits, 1);
        }
        assert_eq!(counts.window.near_misses, 1);
    }

    #[test]
    fn a_window_that_finds_nothing_grows_while_evicted_keys_come_back_soon() {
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
    fn the_window_grows_while_that_brings_hits_and_turns_round_when_it_costs_some() {
        let mut window = TinyLfu::default().window;
        let mut shares = Vec::new();
        for hits in [10, 20, 30, 10, 20, 20] {
            (window.hits, window.requests) = (hits, 100);
            window.adapt();
            shares.push(window.share);
        }
        assert!(shares[..3].is_sorted() && shares[3] < shares[2] && shares[4] < shares[3]);
        assert!(shares.iter().all(|share| (WINDOW_MIN..=WINDOW_MAX).contains(share)));
    }
}
