//! S3-FIFO: a key that is new waits in a small queue. If it is not used there, it goes, and a ghost remembers it. Others,
//! and keys that come back while their ghost is there, move on to the main queue, from which they go when they have not
//! been used for a whole round.
//!
//! Entries have no links. The 24 access bits of an entry say which queue it is in, how often it was used (up to three
//! times), and when it joined: that is its rank, as nothing leaves a queue but at its end. The main queue's end is found
//! by sampling, the small one's in [`arrivals`](super::arrivals).
//!
//! Source: Yang, Zhang, Qiu, Yue and Rashmi, "FIFO queues are all you need for cache eviction", SOSP 2023.

use super::ghosts::Ghosts;
use super::influx::Influx;

const USES_MASK: u32 = 0b011;
const MAIN: u32 = 0b100;
const STAMP_SHIFT: u32 = 3;
const STAMP_MASK: u64 = (1 << 21) - 1;

/// Uses in the small queue that a key needs to move on.
const USES_TO_MOVE_ON: u32 = 2;
/// The small queue gets one byte in so many. With the paper's ten, keys that are used in bursts are found far less often
/// than by LRU, and others hardly more often.
const SMALL_PART: u64 = 7;
/// Keys of a queue are told apart by as many stamps at most: all stamps are a few times as many.
const RANKS_MAX: u64 = 1 << 19;
/// Clocks count in fractions of a stamp.
const STAMP: u64 = 1 << 16;
/// Without an eviction while so many times the small queue's length has joined, it begins anew.
const QUIET_LENGTHS: u64 = 5;
/// Stands before the main queue's clock: keys that were there before it began are older.
const MAIN_START: u64 = 1 << 40;

/// Which queue a key is in, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub is_main: bool,
    /// The lower, the nearer to the queue's end.
    pub joined: u64,
}

/// What is known beside the keys' own bits.
#[derive(Debug)]
pub struct S3Fifo {
    /// How far a queue's clock goes on with each key that joins.
    step: u64,
    small_clock: u64,
    main_clock: u64,
    /// How many stamps the small queue is long.
    small_length: u64,
    /// Keys that joined the small queue before this stamp count as the main queue's, as its oldest: nothing was evicted
    /// then, so that they did not have to prove themselves.
    small_start: u64,
    /// The small queue's stamp when a key was last evicted.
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
    /// Make ready for an eviction: one of `keys` keys in `capacity_bytes`. Returns how many the small queue has.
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

    /// Access bits of a new key. One that may not be evicted takes no place in the queue.
    pub fn admit(&mut self, hash: u64, evictable: bool) -> u32 {
        if evictable && self.ghosts.take(hash, 0).is_some() {
            return self.join_main(0);
        }
        self.small_clock += if evictable { self.step } else { 0 };
        stamp(self.small_clock)
    }

    /// Access bits of a key that is known to be used so much; see [`S3Fifo::frequency`].
    pub fn admit_used(&mut self, frequency: u8) -> u32 {
        let uses = |above: u32| (u32::from(frequency) - above).min(USES_MASK);
        if u32::from(frequency) >= MAIN {
            return self.join_main(uses(MAIN));
        }
        self.small_clock += self.step;
        stamp(self.small_clock) | uses(0)
    }

    /// Access bits after one more use.
    #[inline]
    pub fn used(bits: u32) -> u32 {
        if bits & USES_MASK == USES_MASK { bits } else { bits + 1 }
    }

    /// How much a key is used: up to 3 times in the small queue; 4 and more, since the last round, in the main queue.
    #[inline]
    pub fn frequency(bits: u32) -> u8 {
        (bits & (MAIN | USES_MASK)) as u8
    }

    /// Where a key is.
    #[inline]
    pub fn place(&self, bits: u32) -> Place {
        let is_main = bits & MAIN != 0;
        let now = if is_main { self.main_clock } else { self.small_clock } / STAMP;
        let age = now.wrapping_sub(u64::from(bits >> STAMP_SHIFT)) & STAMP_MASK;
        match now.checked_sub(age) {
            // The bits are older than the queues: another policy wrote them.
            None => Place { is_main: true, joined: 0 },
            Some(joined) if is_main => Place { is_main, joined: MAIN_START + joined },
            Some(joined) => Place { is_main: joined < self.small_start, joined },
        }
    }

    /// Whether the small queue is so long that a key at this place has to leave it.
    #[inline]
    pub fn is_due(&self, place: Place) -> bool {
        !place.is_main && self.small_clock / STAMP - place.joined >= self.small_length
    }

    /// Whether a key at this place is in the later half of the small queue, or beyond its end.
    #[inline]
    pub fn has_waited(&self, place: Place) -> bool {
        !place.is_main && self.small_clock / STAMP - place.joined >= self.small_length / 2
    }

    /// What becomes of a key at the end of its queue: it joins the main queue with these access bits, or it goes (`None`).
    pub fn go_on(&mut self, bits: u32) -> Option<u32> {
        let uses = bits & USES_MASK;
        if self.place(bits).is_main {
            (uses > 0).then(|| self.join_main(uses - 1))
        } else {
            (uses >= USES_TO_MOVE_ON).then(|| self.join_main(0))
        }
    }

    /// Remember a key that was evicted, if it was from the small queue.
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
    fn a_key_that_is_used_twice_moves_on_and_another_leaves_a_ghost() {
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
    fn uses_are_counted_up_to_three_and_given_up_one_a_round() {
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
    fn ranks_stay_in_order_when_stamps_wrap_and_when_there_are_more_keys() {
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
    fn what_another_policy_has_written_and_what_came_before_the_first_eviction_is_main_and_old() {
        let mut queues = S3Fifo::default();
        assert_eq!(queues.place(0xab_cdef), Place { is_main: true, joined: 0 });
        let keys: Vec<u32> = (0..1_000).map(|hash| queues.admit(hash, true)).collect();
        queues.begin(1_000, 0, &mut Influx::default());
        let main = keys.iter().filter(|bits| queues.place(**bits).is_main).count();
        assert!((847..=867).contains(&main), "{main}");
    }
}
