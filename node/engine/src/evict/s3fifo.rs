//! S3-FIFO state and access bits.
//!
//! A new key enters a small probationary queue. If it is not accessed twice there, it is evicted and recorded
//! in the ghost queue. Otherwise it is promoted to the main queue, as is a key that is inserted again while
//! it has a ghost entry. A key is evicted from the main queue when it reaches the tail with no accesses left.
//!
//! Entries are not linked into lists. The 24 access bits of an entry hold its queue, its access count (up to
//! 3) and an insertion stamp. The stamp gives its rank, because keys leave a queue only at the tail. The tail
//! of the main queue is found by sampling, and that of the small queue in [`arrivals`](super::arrivals).
//!
//! Source: Yang, Zhang, Qiu, Yue and Rashmi, "FIFO queues are all you need for cache eviction", SOSP 2023.

use super::ghosts::Ghosts;
use super::influx::Influx;

const USES_MASK: u32 = 0b011;
const MAIN: u32 = 0b100;
const STAMP_SHIFT: u32 = 3;
const STAMP_MASK: u64 = (1 << 21) - 1;

/// Accesses that a key needs in the small queue to be promoted to the main queue.
const USES_TO_MOVE_ON: u32 = 2;
/// The small queue gets `1 / SMALL_PART` of the bytes. With the paper's 1/10, bursty workloads have a much
/// lower hit rate than under LRU, and other workloads gain very little.
const SMALL_PART: u64 = 7;
/// Maximum number of distinct stamps across a queue. The stamp range is several times larger, which makes
/// wraparound safe.
const RANKS_MAX: u64 = 1 << 19;
/// Clock units per stamp: the clocks are fixed-point numbers.
const STAMP: u64 = 1 << 16;
/// The small queue is reset if this many times its length is inserted without an eviction.
const QUIET_LENGTHS: u64 = 5;
/// Offset added to main queue stamps, so that keys that predate the main queue rank as older.
const MAIN_START: u64 = 1 << 40;

/// The queue that a key is in, and when it was enqueued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub is_main: bool,
    /// The enqueue stamp. Lower values are closer to the tail.
    pub joined: u64,
}

/// Global S3-FIFO state, in addition to the access bits of each entry.
#[derive(Debug)]
pub struct S3Fifo {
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
    pub(super) ghosts: Ghosts,
}

impl Default for S3Fifo {
    fn default() -> Self {
        Self {
            step: STAMP,
            small_clock: 0,
            main_clock: 0,
            small_length: 1,
            small_start: 0,
            last_evicted: 0,
            ghosts: Ghosts::default(),
        }
    }
}

impl S3Fifo {
    /// Prepares to evict from a cache of `keys` keys in `capacity_bytes`. Returns the small queue's target
    /// length in keys.
    pub fn begin(&mut self, keys: u64, capacity_bytes: u64, influx: &mut Influx) -> u64 {
        let small_keys = influx.length(1.0 / SMALL_PART as f64, keys, capacity_bytes);
        self.step = (STAMP * RANKS_MAX / keys.max(1)).clamp(1, STAMP);
        self.small_length = (small_keys * self.step / STAMP).max(1);
        self.ghosts.resize(keys - keys / SMALL_PART);
        let now = self.small_clock / STAMP;
        if now - self.last_evicted > QUIET_LENGTHS * self.small_length {
            self.small_start = now.saturating_sub(self.small_length);
        }
        self.last_evicted = now;
        small_keys
    }

    /// Returns the access bits for a new key. An unevictable key does not take up a position in the queue.
    pub fn admit(&mut self, hash: u64, evictable: bool) -> u32 {
        if evictable && self.ghosts.take(hash, 0).is_some() {
            return self.join_main(0);
        }
        self.small_clock += if evictable { self.step } else { 0 };
        stamp(self.small_clock)
    }

    /// Returns the access bits for a new key with a known `frequency`; see [`S3Fifo::frequency`].
    pub fn admit_used(&mut self, frequency: u8) -> u32 {
        let uses = |above: u32| (u32::from(frequency) - above).min(USES_MASK);
        if u32::from(frequency) >= MAIN {
            return self.join_main(uses(MAIN));
        }
        self.small_clock += self.step;
        stamp(self.small_clock) | uses(0)
    }

    /// Returns the access bits after one more access.
    #[inline]
    pub fn used(bits: u32) -> u32 {
        if bits & USES_MASK == USES_MASK { bits } else { bits + 1 }
    }

    /// Returns the frequency: the access count (0 to 3) for a key in the small queue, or 4 plus that count
    /// for a key in the main queue.
    #[inline]
    pub fn frequency(bits: u32) -> u8 {
        (bits & (MAIN | USES_MASK)) as u8
    }

    /// Decodes a key's queue position from its access bits.
    #[inline]
    pub fn place(&self, bits: u32) -> Place {
        let is_main = bits & MAIN != 0;
        let now = if is_main { self.main_clock } else { self.small_clock } / STAMP;
        let age = now.wrapping_sub(u64::from(bits >> STAMP_SHIFT)) & STAMP_MASK;
        match now.checked_sub(age) {
            // The bits predate the queues, so another policy wrote them.
            None => Place { is_main: true, joined: 0 },
            Some(joined) if is_main => Place { is_main, joined: MAIN_START + joined },
            Some(joined) => Place { is_main: joined < self.small_start, joined },
        }
    }

    /// Whether a key at this position has reached the tail of the small queue.
    #[inline]
    pub fn is_due(&self, place: Place) -> bool {
        !place.is_main && self.small_clock / STAMP - place.joined >= self.small_length
    }

    /// Whether a key at this position is in the older half of the small queue, or past its tail.
    #[inline]
    pub fn has_waited(&self, place: Place) -> bool {
        !place.is_main && self.small_clock / STAMP - place.joined >= self.small_length / 2
    }

    /// Handles a key at the tail of its queue. Returns its new access bits if it is promoted to or reinserted
    /// into the main queue, or `None` if it should be evicted.
    pub fn go_on(&mut self, bits: u32) -> Option<u32> {
        let uses = bits & USES_MASK;
        if self.place(bits).is_main {
            (uses > 0).then(|| self.join_main(uses - 1))
        } else {
            (uses >= USES_TO_MOVE_ON).then(|| self.join_main(0))
        }
    }

    /// Records an evicted key in the ghost queue if it came from the small queue.
    pub fn evicted(&mut self, place: Place, hash: u64) {
        if !place.is_main {
            self.ghosts.insert(hash, 0, 0);
        }
    }

    fn join_main(&mut self, uses: u32) -> u32 {
        self.main_clock += self.step;
        stamp(self.main_clock) | MAIN | uses
    }
}

#[inline]
fn stamp(clock: u64) -> u32 {
    (((clock / STAMP) & STAMP_MASK) as u32) << STAMP_SHIFT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_accessed_twice_is_promoted_and_unaccessed_key_leaves_a_ghost() {
        let mut queues = S3Fifo::default();
        queues.begin(5 * SMALL_PART, 0, &mut Influx::default());
        let (mut used, unused) = (queues.admit(1, true), queues.admit(2, true));
        let _: Vec<u32> = (0..5).map(|hash| queues.admit(100 + hash, true)).collect();
        assert!(queues.is_due(queues.place(unused)));
        used = S3Fifo::used(S3Fifo::used(used));
        let moved = queues.go_on(used).unwrap();
        assert!(queues.place(moved).is_main);
        assert_eq!((S3Fifo::frequency(moved), queues.go_on(moved)), (4, None));
        assert_eq!(queues.go_on(unused), None);
        queues.evicted(queues.place(unused), 2);
        let back = queues.admit(2, true);
        assert!(queues.place(back).is_main);
        let again = queues.admit(2, true);
        assert!(!queues.place(again).is_main);
    }

    #[test]
    fn frequency_saturates_at_three_and_drops_by_one_per_reinsertion() {
        let mut queues = S3Fifo::default();
        let mut bits = queues.admit_used(4);
        (0..5).for_each(|_| bits = S3Fifo::used(bits));
        let mut rounds = 0;
        while let Some(next) = queues.go_on(bits) {
            (bits, rounds) = (next, rounds + 1);
        }
        assert_eq!(rounds, 3);
    }

    #[test]
    fn queue_order_survives_stamp_wraparound_and_keyspace_growth() {
        let mut queues = S3Fifo::default();
        for keys in [1_000, 10_000_000] {
            queues.begin(keys, 0, &mut Influx::default());
            let first = queues.admit(1, true);
            let _: Vec<u32> = (0..3 * keys / 10).map(|hash| queues.admit(hash << 32, true)).collect();
            let last = queues.admit(2, true);
            assert!(queues.place(first).joined < queues.place(last).joined, "{keys}");
            assert!(queues.is_due(queues.place(first)) && !queues.is_due(queues.place(last)), "{keys}");
        }
    }

    #[test]
    fn keys_from_another_policy_or_before_first_eviction_rank_as_old_main_keys() {
        let mut queues = S3Fifo::default();
        assert_eq!(queues.place(0xab_cdef), Place { is_main: true, joined: 0 });
        let keys: Vec<u32> = (0..1_000).map(|hash| queues.admit(hash, true)).collect();
        queues.begin(1_000, 0, &mut Influx::default());
        let main = keys.iter().filter(|bits| queues.place(**bits).is_main).count();
        assert!((847..=867).contains(&main), "{main}");
    }
}
