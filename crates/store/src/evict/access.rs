//! The 24 access bits of an entry, which record its recency or frequency for the eviction policy.
//!
//! LRU stores the time of the last access in seconds, which wraps after 194 days. LRM stores the time of the
//! last modification instead. LFU stores the minute of the last decay (16 bits, wraps after 45 days) and a
//! logarithmic access counter (8 bits). For S3-FIFO and W-TinyLFU, see [`s3fifo`](super::s3fifo) and
//! [`tinylfu`](super::tinylfu).
//!
//! Source: Redis documentation, "Key eviction".

use pycluster_hashing::Rng;

use super::admission_queue::{AdmissionQueue, QueuedKey};
use super::policy::{AccessMetric, Policy};
use super::queue_budget::QueueBudget;
use super::s3fifo::S3Fifo;
use super::tinylfu::TinyLfu;
use super::weight::{weight, weight_of_new_value};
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
    tracked: AccessMetric,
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
    pub(super) s3fifo: S3Fifo,
    /// W-TinyLFU state; empty under other policies.
    pub(super) tinylfu: TinyLfu,
    /// The newest keys in insertion order, under S3-FIFO and W-TinyLFU.
    pub admission_queue: AdmissionQueue,
    pub(super) queue_budget: QueueBudget,
    /// The newest key, if it is a collection whose size is not known yet.
    pub(super) pending_collection: Option<QueuedKey>,
}

impl AccessClock {
    /// Creates an LRU clock at time 0, with Redis's default LFU settings.
    pub fn new(seed: u64) -> Self {
        Self {
            tracked: AccessMetric::LastAccess,
            volatile_only: false,
            log_factor: 10,
            decay_minutes: 1,
            lru_clock: 0,
            minutes: 0,
            rng: Rng::from_seed(seed),
            s3fifo: S3Fifo::default(),
            tinylfu: TinyLfu::default(),
            admission_queue: AdmissionQueue::default(),
            queue_budget: QueueBudget::default(),
            pending_collection: None,
        }
    }

    /// Returns a copy that decodes access bits as this clock does now, but has no ghost entries.
    pub fn snapshot(&self) -> Self {
        Self {
            rng: self.rng.clone(),
            tinylfu: self.tinylfu.snapshot(),
            s3fifo: S3Fifo::default(),
            admission_queue: AdmissionQueue::default(),
            queue_budget: self.queue_budget.cleared(),
            ..*self
        }
    }

    /// Applies the policy, `lfu-log-factor` and `lfu-decay-time`.
    ///
    /// After a switch between LRU and LFU, existing access bits are misinterpreted until they are rewritten.
    /// S3-FIFO treats keys with bits from another policy as the oldest.
    pub fn configure(&mut self, policy: Policy, log_factor: u32, decay_minutes: u32) {
        if self.tracked != policy.access_metric() {
            self.tracked = policy.access_metric();
            self.s3fifo = S3Fifo::default();
            self.tinylfu = TinyLfu::default();
            self.admission_queue = AdmissionQueue::default();
            self.queue_budget = self.queue_budget.cleared();
        }
        self.volatile_only = policy.is_volatile_only();
        self.log_factor = log_factor;
        self.decay_minutes = decay_minutes;
    }

    /// Sets `maxmemory`. The small queue or window gets a share of that limit.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        self.queue_budget.set_limit(limit_bytes);
    }

    /// Returns `maxmemory`, or 0 if there is no limit.
    pub(crate) fn limit_bytes(&self) -> u64 {
        self.queue_budget.limit_bytes()
    }

    /// Sets the current time, in milliseconds on the monotonic clock.
    #[inline]
    pub fn set_time(&mut self, now_ms: u64) {
        self.lru_clock = (now_ms / LRU_RESOLUTION_MS) as u32 & LRU_CLOCK_MASK;
        self.minutes = (now_ms / MINUTE_MS) as u16;
    }

    /// Whether access bits record frequency. If so, RESTORE applies FREQ; otherwise it applies IDLETIME.
    #[inline]
    pub fn tracks_frequency(&self) -> bool {
        matches!(self.tracked, AccessMetric::Frequency | AccessMetric::S3Fifo | AccessMetric::TinyLfu)
    }

    /// Whether access bits record the modification time, which [`touch`](Self::touch) does not update.
    #[inline]
    pub fn tracks_modifications(&self) -> bool {
        self.tracked == AccessMetric::LastModification
    }

    /// Prefetches the ghost bucket of a key that is probably about to be inserted.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        match self.tracked {
            AccessMetric::LastAccess | AccessMetric::LastModification | AccessMetric::Frequency => {}
            AccessMetric::S3Fifo => self.s3fifo.ghosts.prefetch(hash),
            AccessMetric::TinyLfu => self.tinylfu.ghosts.prefetch(hash),
        }
    }

    /// Returns the access bits for a new key in database `db`. `expires` is true if the key has a TTL.
    #[inline]
    pub fn initial_bits(
        &mut self,
        db: usize,
        key: &HashedKey<'_>,
        value: &NewValue<'_>,
        expires: bool,
    ) -> u32 {
        match self.tracked {
            AccessMetric::LastAccess | AccessMetric::LastModification => self.lru_clock,
            AccessMetric::Frequency => self.lfu_bits(LFU_COUNT_INITIAL),
            AccessMetric::S3Fifo | AccessMetric::TinyLfu => {
                self.admit(db, key, value, expires || !self.volatile_only)
            }
        }
    }

    fn admit(&mut self, db: usize, key: &HashedKey<'_>, value: &NewValue<'_>, evictable: bool) -> u32 {
        let (bits, is_enqueued) = if self.tracked == AccessMetric::S3Fifo {
            let bits = self.s3fifo.admit(key.hash, evictable);
            (bits, !self.s3fifo.position(bits).is_main)
        } else {
            (self.tinylfu.admit(key.hash, evictable), true)
        };
        if evictable && is_enqueued {
            self.pending_collection = matches!(value, NewValue::Object(_)).then(|| QueuedKey::new(db, key));
            let bytes =
                if self.pending_collection.is_some() { 0 } else { weight_of_new_value(key.bytes, value) };
            self.admission_queue.record_added(bytes);
            self.admission_queue.push(db, key);
            self.queue_budget.record_enqueue(bytes);
        } else {
            self.queue_budget.record_bypass(weight_of_new_value(key.bytes, value));
        }
        bits
    }

    /// Returns the access bits for a new lock, or `None` if the policy treats it like any other key.
    #[inline]
    pub(crate) fn lock_bits(&mut self) -> Option<u32> {
        (self.tracked == AccessMetric::S3Fifo).then(|| self.s3fifo.admit_lock())
    }

    /// Keeps the newest keys of a promoted replica from being evicted first. The replication stream shows neither
    /// which of them are locks nor which have been read.
    pub fn record_promotion(&mut self) {
        if self.tracked == AccessMetric::S3Fifo {
            self.s3fifo.end_probation();
        }
    }

    /// Whether the policy has a queue of new keys that is sized in bytes.
    #[inline]
    fn tracks_key_sizes(&self) -> bool {
        matches!(self.tracked, AccessMetric::S3Fifo | AccessMetric::TinyLfu)
    }

    /// Whether `entry` is within the byte budget of the small queue or the window.
    fn is_queued(&self, entry: EntryRef<'_>) -> bool {
        let is_recent = if self.tracked == AccessMetric::S3Fifo {
            let position = self.s3fifo.position(entry.access_bits());
            !position.is_main && !self.s3fifo.is_at_small_queue_tail(position)
        } else {
            self.tinylfu.age(entry.access_bits()) < self.tinylfu.window_length()
        };
        is_recent && (!self.volatile_only || entry.expiry_ms().is_some())
    }

    /// Returns the new access bits of a key whose value is overwritten with `value`.
    #[inline]
    pub(crate) fn bits_after_overwrite(&mut self, old: EntryRef<'_>, value: &NewValue<'_>) -> u32 {
        if self.tracks_key_sizes() {
            let (before, after) = (weight(old), weight_of_new_value(old.key(), value));
            if before.abs_diff(after) >= RESIZE_BYTES_MIN {
                self.record_resize(old, before, after);
            }
        }
        self.touch_modified(old.access_bits())
    }

    /// Accounts for a key that was deleted or has expired.
    #[inline]
    pub(crate) fn record_removal(&mut self, entry: EntryRef<'_>) {
        if self.tracks_key_sizes() {
            let bytes = weight(entry);
            if bytes >= RESIZE_BYTES_MIN {
                self.record_resize(entry, bytes, 0);
            }
        }
    }

    /// Accounts for a key that was evicted.
    #[inline]
    pub(crate) fn record_eviction(&mut self, entry: EntryRef<'_>) {
        if self.tracks_key_sizes() {
            let bytes = weight(entry);
            self.queue_budget.record_eviction(bytes);
            self.admission_queue.record_freed(bytes);
        }
    }

    #[cold]
    fn record_resize(&mut self, entry: EntryRef<'_>, before_bytes: u64, after_bytes: u64) {
        let bytes = before_bytes.abs_diff(after_bytes);
        match (self.is_queued(entry), after_bytes > before_bytes) {
            (true, true) => self.queue_budget.record_growth(bytes),
            (true, false) => self.queue_budget.record_early_removal(bytes),
            (false, true) => self.queue_budget.record_bypass(bytes),
            (false, false) => {}
        }
    }

    /// Accounts for a read that found no key.
    #[inline]
    pub(crate) fn record_miss(&mut self, hash: u64) {
        // Under other policies, S3-FIFO's ghost queue is empty and samples no hash.
        self.s3fifo.record_miss(hash);
    }

    /// Returns the access bits after one more access.
    #[inline]
    pub fn touch(&mut self, bits: u32) -> u32 {
        match self.tracked {
            AccessMetric::LastAccess => self.lru_clock,
            AccessMetric::LastModification => bits,
            AccessMetric::S3Fifo => S3Fifo::touch(bits),
            AccessMetric::TinyLfu => self.tinylfu.touch(bits),
            AccessMetric::Frequency => self.increment_lfu(bits),
        }
    }

    /// Returns the access bits after a modification, which also counts as an access.
    #[inline]
    pub(crate) fn touch_modified(&mut self, bits: u32) -> u32 {
        if self.tracked == AccessMetric::LastModification { self.lru_clock } else { self.touch(bits) }
    }

    fn increment_lfu(&mut self, bits: u32) -> u32 {
        let mut count = self.decayed_lfu_count(bits);
        let above_initial = u32::from(count.saturating_sub(LFU_COUNT_INITIAL));
        let probability = 1.0 / (f64::from(above_initial) * f64::from(self.log_factor) + 1.0);
        if count < u8::MAX && self.rng.next_f64() < probability {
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
            AccessMetric::S3Fifo => S3Fifo::frequency(bits),
            AccessMetric::TinyLfu => self.tinylfu.frequency(bits),
            _ => self.decayed_lfu_count(bits),
        }
    }

    /// Returns the logarithmic LFU counter after applying decay.
    #[inline]
    fn decayed_lfu_count(&self, bits: u32) -> u8 {
        let elapsed = u32::from(self.minutes.wrapping_sub((bits >> 8) as u16));
        let decay = elapsed.checked_div(self.decay_minutes).unwrap_or(0);
        (bits as u8).saturating_sub(u8::try_from(decay).unwrap_or(u8::MAX))
    }

    /// Returns the access bits of a key that has been idle for `idle_seconds` (RESTORE IDLETIME).
    pub fn bits_with_idle_time(&self, idle_seconds: u32) -> u32 {
        self.lru_clock.wrapping_sub(idle_seconds) & LRU_CLOCK_MASK
    }

    /// Returns the access bits of a key with the given `frequency` (RESTORE FREQ).
    pub(crate) fn bits_with_frequency(&mut self, frequency: u8) -> u32 {
        match self.tracked {
            AccessMetric::S3Fifo => self.s3fifo.admit_with_frequency(frequency),
            AccessMetric::TinyLfu => self.tinylfu.admit_with_frequency(frequency),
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

    fn lfu_clock(log_factor: u32, decay_minutes: u32) -> AccessClock {
        let mut clock = AccessClock::new(1);
        clock.configure(Policy::AllKeysLfu, log_factor, decay_minutes);
        clock
    }

    #[test]
    fn idle_time_is_correct_after_clock_wraparound() {
        let mut clock = AccessClock::new(1);
        clock.set_time(u64::from(LRU_CLOCK_MASK) * 1_000);
        let bits = clock.initial_bits(0, &KeyHasher::new([0; 4]).hash_key(b"k"), &NewValue::Int(0), false);
        clock.set_time((u64::from(LRU_CLOCK_MASK) + 8) * 1_000);
        assert_eq!(clock.idle_ms(bits), 8_000);
        assert_eq!(clock.idle_ms(clock.bits_with_idle_time(30)), 30_000);
    }

    #[test]
    fn lfu_counter_grows_logarithmically() {
        let mut clock = lfu_clock(10, 1);
        let mut bits =
            clock.initial_bits(0, &KeyHasher::new([0; 4]).hash_key(b"k"), &NewValue::Int(0), false);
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
        let mut clock = lfu_clock(10, 2);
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
