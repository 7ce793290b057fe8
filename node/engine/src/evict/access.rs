//! The 24 access bits of an entry, which record its recency or frequency for the eviction policy.
//!
//! LRU stores the time of the last access in seconds, which wraps after 194 days. LRM stores the time of the
//! last modification instead. LFU stores the minute of the last decay (16 bits, wraps after 45 days) and a
//! logarithmic access counter (8 bits). For S3-FIFO and W-TinyLFU, see [`s3fifo`](super::s3fifo) and
//! [`tinylfu`](super::tinylfu).
//!
//! Source: Redis documentation, "Key eviction".

use super::arrivals::{Arrival, Arrivals};
use super::influx::Influx;
use super::policy::{Policy, Tracked};
use super::s3fifo::S3Fifo;
use super::tinylfu::TinyLfu;
use super::weight::{new_weight, weight};
use crate::clock::Rng;
use crate::keyspace::{EntryRef, HashedKey, NewValue};

const LRU_RESOLUTION_MS: u64 = 1_000;
const LRU_CLOCK_MASK: u32 = 0xff_ffff;
/// Initial LFU counter of a new key, so that the key is not evicted before it has had a chance to be accessed
/// again.
pub const LFU_COUNT_INITIAL: u8 = 5;
const MINUTE_MS: u64 = 60_000;
/// Minimum size change that is accounted for. After a smaller resize or removal, a key keeps its original
/// weight in the small queue or window.
const RESIZE_BYTES_MIN: u64 = 1_024;

/// Encodes and decodes access bits, using a cached time that is updated once per event-loop iteration.
#[derive(Debug)]
pub struct AccessClock {
    tracked: Tracked,
    volatile_only: bool,
    /// `lfu-log-factor`: a larger factor means that more accesses are needed to saturate the counter.
    log_factor: u32,
    /// `lfu-decay-time`: minutes after which the counter is decremented; 0 disables decay.
    decay_minutes: u32,
    /// The current time in seconds, truncated to 24 bits.
    lru_clock: u32,
    minutes: u16,
    rng: Rng,
    /// S3-FIFO state; empty under other policies.
    pub(super) queues: S3Fifo,
    /// W-TinyLFU state; empty under other policies.
    pub(super) counts: TinyLfu,
    /// The newest keys in insertion order, under S3-FIFO and W-TinyLFU.
    pub(super) arrivals: Arrivals,
    pub(super) influx: Influx,
    /// The newest key, if it is a collection whose size is not known yet.
    pub(super) unweighed: Option<Arrival>,
}

impl AccessClock {
    /// Creates an LRU clock at time 0, with Redis's default LFU settings.
    pub fn new(seed: u64) -> Self {
        Self {
            tracked: Tracked::Use,
            volatile_only: false,
            log_factor: 10,
            decay_minutes: 1,
            lru_clock: 0,
            minutes: 0,
            rng: Rng::from_seed(seed),
            queues: S3Fifo::default(),
            counts: TinyLfu::default(),
            arrivals: Arrivals::default(),
            influx: Influx::default(),
            unweighed: None,
        }
    }

    /// Returns a copy that decodes access bits as this clock does now, but has no ghost entries.
    pub fn snapshot(&self) -> Self {
        let (rng, counts) = (self.rng.clone(), self.counts.snapshot());
        let (queues, arrivals, influx) = (S3Fifo::default(), Arrivals::default(), self.influx.emptied());
        Self { rng, counts, queues, arrivals, influx, ..*self }
    }

    /// Applies the policy, `lfu-log-factor` and `lfu-decay-time`.
    ///
    /// After a switch between LRU and LFU, existing access bits are misinterpreted until they are rewritten.
    /// S3-FIFO treats keys with bits from another policy as the oldest.
    pub fn configure(&mut self, policy: Policy, log_factor: u32, decay_minutes: u32) {
        if self.tracked != policy.tracked() {
            self.tracked = policy.tracked();
            self.queues = S3Fifo::default();
            self.counts = TinyLfu::default();
            self.arrivals = Arrivals::default();
            self.influx = self.influx.emptied();
        }
        self.volatile_only = policy.is_volatile_only();
        self.log_factor = log_factor;
        self.decay_minutes = decay_minutes;
    }

    /// Sets `maxmemory`, of which the small queue or window gets a share.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        self.influx.set_limit(limit_bytes);
    }

    /// Sets the current time, in milliseconds on the monotonic clock.
    #[inline]
    pub fn set_time(&mut self, now_ms: u64) {
        self.lru_clock = (now_ms / LRU_RESOLUTION_MS) as u32 & LRU_CLOCK_MASK;
        self.minutes = (now_ms / MINUTE_MS) as u16;
    }

    /// Whether access bits record frequency. If so, RESTORE applies FREQ; otherwise it applies IDLETIME.
    #[inline]
    pub fn counts_uses(&self) -> bool {
        matches!(self.tracked, Tracked::Frequency | Tracked::Queue | Tracked::Count)
    }

    /// Whether access bits record the modification time, which [`touch`](Self::touch) does not update.
    #[inline]
    pub fn tracks_changes(&self) -> bool {
        self.tracked == Tracked::Change
    }

    /// Prefetches the ghost bucket of a key that is probably about to be inserted.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        match self.tracked {
            Tracked::Use | Tracked::Change | Tracked::Frequency => {}
            Tracked::Queue => self.queues.ghosts.prefetch(hash),
            Tracked::Count => self.counts.ghosts.prefetch(hash),
        }
    }

    /// Returns the access bits for a new key in database `db`. `expires` is true if the key has a TTL.
    #[inline]
    pub fn initial(&mut self, db: usize, key: &HashedKey<'_>, value: &NewValue<'_>, expires: bool) -> u32 {
        match self.tracked {
            Tracked::Use | Tracked::Change => self.lru_clock,
            Tracked::Frequency => self.lfu_bits(LFU_COUNT_INITIAL),
            Tracked::Queue | Tracked::Count => self.admit(db, key, value, expires || !self.volatile_only),
        }
    }

    fn admit(&mut self, db: usize, key: &HashedKey<'_>, value: &NewValue<'_>, evictable: bool) -> u32 {
        let (bits, waits) = if self.tracked == Tracked::Queue {
            let bits = self.queues.admit(key.hash, evictable);
            (bits, !self.queues.place(bits).is_main)
        } else {
            (self.counts.admit(key.hash, evictable), true)
        };
        if evictable && waits {
            self.unweighed = matches!(value, NewValue::Object(_)).then(|| Arrival::new(db, key));
            let bytes = if self.unweighed.is_some() { 0 } else { new_weight(key.bytes, value) };
            self.arrivals.note_added(bytes);
            self.arrivals.push(db, key);
            self.influx.join(bytes);
        } else {
            self.influx.bypass(new_weight(key.bytes, value));
        }
        bits
    }

    /// Whether the policy has a queue of new keys that is sized in bytes.
    #[inline]
    fn weighs_keys(&self) -> bool {
        matches!(self.tracked, Tracked::Queue | Tracked::Count)
    }

    /// Whether `entry` is within the byte budget of the small queue or the window.
    fn is_queued(&self, entry: EntryRef<'_>) -> bool {
        let is_recent = if self.tracked == Tracked::Queue {
            let place = self.queues.place(entry.access());
            !place.is_main && !self.queues.is_due(place)
        } else {
            self.counts.age(entry.access()) < self.counts.window_length()
        };
        is_recent && (!self.volatile_only || entry.expiry_ms().is_some())
    }

    /// Returns the new access bits of a key whose value is overwritten with `value`.
    #[inline]
    pub fn overwrite(&mut self, old: EntryRef<'_>, value: &NewValue<'_>) -> u32 {
        if self.weighs_keys() {
            let (before, after) = (weight(old), new_weight(old.key(), value));
            if before.abs_diff(after) >= RESIZE_BYTES_MIN {
                self.resize(old, before, after);
            }
        }
        self.change(old.access())
    }

    /// Accounts for a key that was deleted or has expired.
    #[inline]
    pub fn note_removed(&mut self, entry: EntryRef<'_>) {
        if self.weighs_keys() {
            let bytes = weight(entry);
            if bytes >= RESIZE_BYTES_MIN {
                self.resize(entry, bytes, 0);
            }
        }
    }

    /// Accounts for a key that was evicted.
    #[inline]
    pub fn note_evicted(&mut self, entry: EntryRef<'_>) {
        if self.weighs_keys() {
            let bytes = weight(entry);
            self.influx.free(bytes);
            self.arrivals.note_freed(bytes);
        }
    }

    #[cold]
    fn resize(&mut self, entry: EntryRef<'_>, before_bytes: u64, after_bytes: u64) {
        let bytes = before_bytes.abs_diff(after_bytes);
        match (self.is_queued(entry), after_bytes > before_bytes) {
            (true, true) => self.influx.grow(bytes),
            (true, false) => self.influx.vacate(bytes),
            (false, true) => self.influx.bypass(bytes),
            (false, false) => {}
        }
    }

    /// Returns the access bits after one more access.
    #[inline]
    pub fn touch(&mut self, bits: u32) -> u32 {
        match self.tracked {
            Tracked::Use => self.lru_clock,
            Tracked::Change => bits,
            Tracked::Queue => S3Fifo::used(bits),
            Tracked::Count => self.counts.used(bits),
            Tracked::Frequency => self.count_use(bits),
        }
    }

    /// Returns the access bits after a modification, which also counts as an access.
    #[inline]
    pub fn change(&mut self, bits: u32) -> u32 {
        if self.tracked == Tracked::Change { self.lru_clock } else { self.touch(bits) }
    }

    fn count_use(&mut self, bits: u32) -> u32 {
        let mut count = self.decayed(bits);
        let over = u32::from(count.saturating_sub(LFU_COUNT_INITIAL));
        let chance = 1.0 / (f64::from(over) * f64::from(self.log_factor) + 1.0);
        if count < u8::MAX && self.rng.unit() < chance {
            count += 1;
        }
        self.lfu_bits(count)
    }

    /// Returns the idle time in milliseconds, with a resolution of one second.
    #[inline]
    pub fn idle_ms(&self, bits: u32) -> u64 {
        let seconds = self.lru_clock.wrapping_sub(bits) & LRU_CLOCK_MASK;
        u64::from(seconds) * LRU_RESOLUTION_MS
    }

    /// Returns the access frequency on the policy's own scale. Keys with higher values are evicted later.
    #[inline]
    pub fn frequency(&self, bits: u32) -> u8 {
        match self.tracked {
            Tracked::Queue => S3Fifo::frequency(bits),
            Tracked::Count => self.counts.frequency(bits),
            _ => self.decayed(bits),
        }
    }

    /// Returns the logarithmic LFU counter after applying decay.
    #[inline]
    fn decayed(&self, bits: u32) -> u8 {
        let elapsed = u32::from(self.minutes.wrapping_sub((bits >> 8) as u16));
        let decay = elapsed.checked_div(self.decay_minutes).unwrap_or(0);
        (bits as u8).saturating_sub(u8::try_from(decay).unwrap_or(u8::MAX))
    }

    /// Returns the access bits of a key that has been idle for `idle_seconds` (RESTORE IDLETIME).
    pub fn bits_idle_since(&self, idle_seconds: u32) -> u32 {
        self.lru_clock.wrapping_sub(idle_seconds) & LRU_CLOCK_MASK
    }

    /// Returns the access bits of a key with the given `frequency` (RESTORE FREQ).
    pub fn bits_with_frequency(&mut self, frequency: u8) -> u32 {
        match self.tracked {
            Tracked::Queue => self.queues.admit_used(frequency),
            Tracked::Count => self.counts.admit_used(frequency),
            _ => self.lfu_bits(frequency),
        }
    }

    #[inline]
    fn lfu_bits(&self, count: u8) -> u32 {
        u32::from(self.minutes) << 8 | u32::from(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::KeyHasher;

    fn lfu(log_factor: u32, decay_minutes: u32) -> AccessClock {
        let mut clock = AccessClock::new(1);
        clock.configure(Policy::AllKeysLfu, log_factor, decay_minutes);
        clock
    }

    #[test]
    fn idle_time_is_correct_after_clock_wraparound() {
        let mut clock = AccessClock::new(1);
        clock.set_time(u64::from(LRU_CLOCK_MASK) * 1_000);
        let bits = clock.initial(0, &KeyHasher::new([0; 4]).hash_key(b"k"), &NewValue::Int(0), false);
        clock.set_time((u64::from(LRU_CLOCK_MASK) + 8) * 1_000);
        assert_eq!(clock.idle_ms(bits), 8_000);
        assert_eq!(clock.idle_ms(clock.bits_idle_since(30)), 30_000);
    }

    #[test]
    fn lfu_counter_grows_logarithmically() {
        let mut clock = lfu(10, 1);
        let mut bits = clock.initial(0, &KeyHasher::new([0; 4]).hash_key(b"k"), &NewValue::Int(0), false);
        assert_eq!(clock.frequency(bits), 5);
        let mut after = Vec::new();
        for uses in 1..=100_000 {
            bits = clock.touch(bits);
            if [100, 1_000, 100_000].contains(&uses) {
                after.push(clock.frequency(bits));
            }
        }
        // Redis's documentation gives 10, 18 and 142 for a factor of 10.
        assert!((8..=13).contains(&after[0]), "{after:?}");
        assert!((14..=24).contains(&after[1]), "{after:?}");
        assert!((125..=160).contains(&after[2]), "{after:?}");
    }

    #[test]
    fn lfu_counter_decrements_once_per_decay_period() {
        let mut clock = lfu(10, 2);
        clock.set_time(65_530 * MINUTE_MS);
        let bits = clock.bits_with_frequency(10);
        clock.set_time(65_537 * MINUTE_MS);
        assert_eq!(clock.frequency(bits), 7);
        clock.set_time(65_600 * MINUTE_MS);
        assert_eq!(clock.frequency(bits), 0);
        clock.configure(Policy::AllKeysLfu, 10, 0);
        assert_eq!(clock.frequency(bits), 10);
    }
}
