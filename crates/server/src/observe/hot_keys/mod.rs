//! Detects hot keys (the most read and most written) and big keys. Requests are sampled continuously; HOTKEYS
//! START counts all of them for a limited time.

mod big_keys;
mod session;
mod top_k;

pub(crate) use big_keys::BigKeys;
pub use big_keys::{find_visible, memory_usage};
pub use session::{ExecutedCommand, HotKeysOptions, HotKeysSession, Metrics, Totals};
pub use top_k::KeyName;

use pycluster_store::sampling::{KeyLog, Sampler};
use top_k::{Estimate, TopK};

/// Keys tracked per access type. Any key with more than 1/256 of all accesses is guaranteed to be tracked.
const TRACKED_KEYS_MAX: usize = 256;
/// Sampled reads retained for HOTKEYS SAMPLE. They take 1 MiB.
const LOGGED_READS_MAX: usize = 16_384;
/// Time constant of the exponential decay: after this long, an access has about a third of its original
/// weight.
const DECAY_TIME_US: f64 = 5e6;
/// Minimum age assumed for a newly tracked key, because a single access does not establish a rate.
const AGE_US_MIN: u64 = 1_000_000;
/// Samples needed before a key is reported: three, allowing for some decay.
const SAMPLES_MIN: f64 = 2.5;
/// A key is dropped when its count decays below this value.
const DROP_THRESHOLD: f64 = 0.05;
/// Interval between decay steps.
const TICK_US: u64 = 100_000;
/// Lower and upper bound on the keys sampled from one multi-key request. Each key adds about 0.5 us of
/// latency.
const SAMPLED_KEYS_MIN: usize = 8;
const SAMPLED_KEYS_MAX: usize = 128;
/// The budget of sampled keys grows by one per this many microseconds.
const KEY_BUDGET_REFILL_US: u64 = 125;

/// The type of access to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessType {
    Read,
    Write,
}

/// The read and write rates of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyRates {
    pub key: KeyName,
    pub reads_per_s: f64,
    pub writes_per_s: f64,
}

/// A node's hot key and big key statistics.
#[derive(Debug)]
pub struct HotKeys {
    pub sampler: Sampler,
    reads: TopK,
    writes: TopK,
    /// The most recent sampled reads.
    pub read_log: KeyLog,
    pub big_keys: BigKeys,
    /// The tracking session started by HOTKEYS START.
    pub session: Option<Box<HotKeysSession>>,
    last_tick_us: u64,
    last_decay_us: u64,
    /// Time at which a request with many keys was last sampled.
    last_multi_key_sample_us: u64,
}

impl Default for HotKeys {
    fn default() -> Self {
        Self {
            sampler: Sampler::default(),
            reads: TopK::new(TRACKED_KEYS_MAX),
            writes: TopK::new(TRACKED_KEYS_MAX),
            read_log: KeyLog::new(LOGGED_READS_MAX),
            big_keys: BigKeys::default(),
            session: None,
            last_tick_us: 0,
            last_decay_us: 0,
            last_multi_key_sample_us: 0,
        }
    }
}

impl HotKeys {
    /// Records a sampled access that represents `weight` accesses.
    pub fn record_access(
        &mut self,
        db: usize,
        name: &[u8],
        access_type: AccessType,
        weight: f64,
        now_us: u64,
    ) {
        // If the next tick is overdue, it must not age this access by the time that passed before it.
        self.decay_if_due(now_us);
        let summary = if access_type == AccessType::Read { &mut self.reads } else { &mut self.writes };
        summary.add(db, name, weight, now_us);
    }

    /// Returns how many of a request's keys to sample. More keys are sampled when multi-key requests are
    /// rarer. If a few sampled keys represented a thousand keys, those few would appear hot.
    pub fn keys_to_sample(&mut self, keys: usize, now_us: u64) -> usize {
        if keys <= SAMPLED_KEYS_MIN {
            return keys;
        }
        let elapsed_us = now_us.saturating_sub(std::mem::replace(&mut self.last_multi_key_sample_us, now_us));
        keys.min(((elapsed_us / KEY_BUDGET_REFILL_US) as usize).clamp(SAMPLED_KEYS_MIN, SAMPLED_KEYS_MAX))
    }

    /// Decays the counts, at most once per `TICK_US`. Returns false if it was too early and nothing was done.
    pub fn tick(&mut self, now_us: u64) -> bool {
        if now_us.saturating_sub(self.last_tick_us) < TICK_US {
            return false;
        }
        self.last_tick_us = now_us;
        self.sampler.update_rate(now_us);
        self.decay_if_due(now_us);
        true
    }

    fn decay_if_due(&mut self, now_us: u64) {
        let elapsed_us = now_us.saturating_sub(self.last_decay_us);
        if elapsed_us < TICK_US {
            return;
        }
        self.last_decay_us = now_us;
        let share = (-(elapsed_us as f64) / DECAY_TIME_US).exp();
        self.reads.decay(share, DROP_THRESHOLD);
        self.writes.decay(share, DROP_THRESHOLD);
    }

    /// Returns the most read or most written keys that pass the filter `filter`, hottest first.
    pub fn hottest(
        &self,
        access_type: AccessType,
        count_max: usize,
        now_us: u64,
        filter: impl Fn(&KeyName) -> bool,
    ) -> Vec<KeyRates> {
        let summary = if access_type == AccessType::Read { &self.reads } else { &self.writes };
        let min_count = SAMPLES_MIN * self.sampler.weight();
        let reportable = summary.estimates().filter(|item| item.lower_bound >= min_count && filter(item.key));
        let mut found: Vec<(f64, &KeyName)> =
            reportable.map(|item| (accesses_per_second(&item, now_us), item.key)).collect();
        found.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        found.truncate(count_max);
        found.into_iter().map(|(_, key)| self.rates_of(key, now_us)).collect()
    }

    /// Returns a key's access rates, which are 0 if the key is not tracked.
    pub fn rates_of(&self, key: &KeyName, now_us: u64) -> KeyRates {
        let rate = |summary: &TopK| summary.get(key).map_or(0.0, |item| accesses_per_second(&item, now_us));
        KeyRates { key: key.clone(), reads_per_s: rate(&self.reads), writes_per_s: rate(&self.writes) }
    }
}

/// Converts a decayed count to accesses per second. For a newly tracked key this averages all its accesses;
/// for a key tracked for longer, the recent accesses dominate.
fn accesses_per_second(item: &Estimate<'_>, now_us: u64) -> f64 {
    let age_us = now_us.saturating_sub(item.since_us).max(AGE_US_MIN) as f64;
    item.lower_bound * 1e6 / (DECAY_TIME_US * (1.0 - (-age_us / DECAY_TIME_US).exp()))
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;

    /// A simulated request load on a node.
    struct SimulatedLoad {
        keys: HotKeys,
        rng: Rng,
        now_us: u64,
    }

    impl SimulatedLoad {
        fn new() -> Self {
            Self { keys: HotKeys::default(), rng: Rng::from_seed(5), now_us: 0 }
        }

        /// Simulates `per_s` pipelined reads per second for `tenths` tenths of a second. `name` generates
        /// each key.
        fn simulate_reads(&mut self, tenths: u64, per_s: u64, mut name: impl FnMut(&mut Rng) -> String) {
            const BATCH_REQUESTS: usize = 16;
            for _ in 0..tenths {
                for _ in 0..per_s / 10 / BATCH_REQUESTS as u64 {
                    if !self.keys.sampler.is_due(BATCH_REQUESTS) {
                        continue;
                    }
                    while let Some((_, weight)) = self.keys.sampler.next(BATCH_REQUESTS) {
                        let name = name(&mut self.rng);
                        self.keys.record_access(0, name.as_bytes(), AccessType::Read, weight, self.now_us);
                    }
                }
                self.now_us += TICK_US;
                self.keys.tick(self.now_us);
            }
        }

        fn hottest_keys(&self) -> Vec<(String, f64)> {
            let found = self.keys.hottest(AccessType::Read, 10, self.now_us, |_| true);
            found
                .into_iter()
                .map(|item| (String::from_utf8(item.key.name).unwrap(), item.reads_per_s))
                .collect()
        }
    }

    #[test]
    fn accesses_before_the_first_tick_are_not_aged_by_the_system_uptime() {
        let mut load = SimulatedLoad::new();
        load.now_us = 3_600_000_000;
        load.simulate_reads(1, 30_000, |_| "hot".to_owned());
        assert_eq!(load.hottest_keys().first().map(|(key, _)| key.as_str()), Some("hot"));
    }

    #[test]
    fn keys_sampled_per_request_decrease_as_the_request_rate_rises() {
        let mut keys = HotKeys::default();
        assert_eq!(keys.keys_to_sample(100, 100_000), 100);
        assert_eq!(keys.keys_to_sample(1_000, 200_000), SAMPLED_KEYS_MAX);
        assert_eq!(keys.keys_to_sample(1_000, 210_000), 80);
        assert_eq!(keys.keys_to_sample(1_000, 210_100), SAMPLED_KEYS_MIN);
        assert_eq!(keys.keys_to_sample(3, 210_100), 3);
        assert_eq!(keys.keys_to_sample(1_000_000, 9_000_000), SAMPLED_KEYS_MAX);
    }

    /// Returns a generator that yields `hot` with probability `share`, and otherwise one of a million cold
    /// keys.
    fn hot_key_generator(share: f64, hot: &'static str) -> impl FnMut(&mut Rng) -> String {
        move |rng| {
            if rng.next_f64() < share {
                hot.to_owned()
            } else {
                format!("cold:{}", rng.next_below(1_000_000))
            }
        }
    }

    #[test]
    fn hot_key_is_detected_within_a_second_and_then_decays() {
        for per_s in [320, 32_000, 320_000] {
            let mut load = SimulatedLoad::new();
            load.simulate_reads(30, per_s, hot_key_generator(0.0, ""));
            load.simulate_reads(10, per_s, hot_key_generator(0.1, "first"));
            let (name, rate) = load.hottest_keys().swap_remove(0);
            assert_eq!(name, "first", "at {per_s} requests/s");
            let expected = per_s as f64 / 10.0;
            assert!((0.5..1.6).contains(&(rate / expected)), "{rate} instead of {expected}");
            load.simulate_reads(30, per_s, hot_key_generator(0.3, "second"));
            assert_eq!(load.hottest_keys()[0].0, "second", "at {per_s} requests/s");
            load.simulate_reads(400, per_s / 10, hot_key_generator(0.0, ""));
            assert!(
                load.hottest_keys().iter().all(|(name, _)| name.starts_with("cold")),
                "{:?}",
                load.hottest_keys()
            );
        }
    }

    #[test]
    fn estimated_rates_are_close_to_exact_under_skewed_load() {
        let mut load = SimulatedLoad::new();
        // Each key is drawn half as often as the one before.
        load.simulate_reads(100, 100_000, |rng| format!("key:{}", (-rng.next_f64().max(1e-9).log2()) as u64));
        let top = load.hottest_keys();
        for (index, (name, rate)) in top[..4].iter().enumerate() {
            let exact = 100_000.0 / f64::from(2 << index as u32);
            assert_eq!(*name, format!("key:{index}"));
            assert!((0.7..1.4).contains(&(rate / exact)), "{name}: {rate} instead of {exact}");
        }
    }

    #[test]
    fn uniform_load_has_no_hot_keys() {
        let mut load = SimulatedLoad::new();
        load.simulate_reads(50, 100_000, hot_key_generator(0.0, ""));
        assert!(load.hottest_keys().iter().all(|(_, rate)| *rate < 1_000.0), "{:?}", load.hottest_keys());
    }

    #[test]
    fn hot_key_is_reported_with_read_and_write_rates() {
        let mut keys = HotKeys::default();
        for (name, is, uses) in
            [("a", AccessType::Read, 10.0), ("a", AccessType::Write, 5.0), ("b", AccessType::Write, 20.0)]
        {
            keys.record_access(0, name.as_bytes(), is, uses, 1_000_000);
        }
        let reported = |access_type| -> Vec<_> {
            let found = keys.hottest(access_type, 10, 1_000_000, |_| true);
            found
                .into_iter()
                .map(|item| (item.key.name, item.reads_per_s as u64, item.writes_per_s as u64))
                .collect()
        };
        assert_eq!(reported(AccessType::Read), [(b"a".to_vec(), 11, 5)]);
        assert_eq!(reported(AccessType::Write), [(b"b".to_vec(), 0, 22), (b"a".to_vec(), 11, 5)]);
    }
}
