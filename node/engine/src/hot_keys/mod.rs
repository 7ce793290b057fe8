//! Which keys are used and written the most, and which are the biggest. A sample of the requests is looked at, at all times;
//! HOTKEYS START has all of them counted for a while.

mod big_keys;
mod sampler;
mod summary;
mod tally;

pub use big_keys::{BigKey, BigKeys, bytes_of};
pub use sampler::Sampler;
pub use summary::KeyName;
pub use tally::{Metrics, Ran, Tally, TallyOptions, Totals};

use summary::{Estimate, Summary};

/// Keys with a count, of each kind of use. Whatever has more than a 256th of all uses is among them.
const COUNTED_MAX: usize = 256;
/// How far back counts reach: after so long, the third part of a use is left.
const MEMORY_US: f64 = 5e6;
/// A key that came just now is taken to be there for so long, as one use says nothing about a rate.
const AGE_US_MIN: u64 = 1_000_000;
/// Samples that a key is named for: three, which have faded a little.
const SAMPLES_MIN: f64 = 2.5;
/// Uses that are left of a key when it is forgotten.
const FORGOTTEN: f64 = 0.05;
/// Microseconds between two looks at the clock.
const TICK_US: u64 = 100_000;
/// Keys of one request that are looked at: so many in any case, and at most. Each makes it wait half a microsecond.
const KEYS_MIN: usize = 8;
const KEYS_MAX: usize = 128;
/// Microseconds in which there is time for one more of them.
const KEY_INTERVAL_US: u64 = 125;

/// What a request does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    Read,
    Write,
}

/// How often a key is used.
#[derive(Clone, Debug, PartialEq)]
pub struct Usage {
    pub key: KeyName,
    pub reads_per_s: f64,
    pub writes_per_s: f64,
}

/// What a node knows of its hot and big keys.
#[derive(Debug)]
pub struct HotKeys {
    pub sampler: Sampler,
    reads: Summary,
    writes: Summary,
    pub big: BigKeys,
    /// What HOTKEYS START has asked for.
    pub tally: Option<Box<Tally>>,
    ticked_us: u64,
    /// When a request with many keys was last looked at.
    many_keys_us: u64,
}

impl Default for HotKeys {
    fn default() -> Self {
        Self {
            sampler: Sampler::default(),
            reads: Summary::new(COUNTED_MAX),
            writes: Summary::new(COUNTED_MAX),
            big: BigKeys::default(),
            tally: None,
            ticked_us: 0,
            many_keys_us: 0,
        }
    }
}

impl HotKeys {
    /// Count a use of a key, which stands for so many.
    pub fn count(&mut self, db: usize, name: &[u8], is: Use, stands_for: f64, now_us: u64) {
        let counted = if is == Use::Read { &mut self.reads } else { &mut self.writes };
        counted.add(db, name, stands_for, now_us);
    }

    /// How many keys of a request are to be counted, and stand for all of its keys. The rarer such requests are, the more:
    /// a few that stood for a thousand would seem hot.
    pub fn keys_to_look_at(&mut self, keys: usize, now_us: u64) -> usize {
        if keys <= KEYS_MIN {
            return keys;
        }
        let elapsed_us = now_us.saturating_sub(std::mem::replace(&mut self.many_keys_us, now_us));
        keys.min(((elapsed_us / KEY_INTERVAL_US) as usize).clamp(KEYS_MIN, KEYS_MAX))
    }

    /// Let what was counted fade; true, and anything done, some times a second only.
    pub fn tick(&mut self, now_us: u64) -> bool {
        let elapsed_us = now_us.saturating_sub(self.ticked_us);
        if elapsed_us < TICK_US {
            return false;
        }
        self.ticked_us = now_us;
        self.sampler.follow(now_us);
        let share = (-(elapsed_us as f64) / MEMORY_US).exp();
        self.reads.fade(share, FORGOTTEN);
        self.writes.fade(share, FORGOTTEN);
        true
    }

    /// The keys that are read or written the most, the first of them first; `wants` says which are asked for.
    pub fn most_used(
        &self,
        by: Use,
        count_max: usize,
        now_us: u64,
        wants: impl Fn(&KeyName) -> bool,
    ) -> Vec<Usage> {
        let counted = if by == Use::Read { &self.reads } else { &self.writes };
        let enough = SAMPLES_MIN * self.sampler.stands_for();
        let named = counted.estimates().filter(|one| one.least >= enough && wants(one.key));
        let mut found: Vec<(f64, &KeyName)> = named.map(|one| (per_s(&one, now_us), one.key)).collect();
        found.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        found.truncate(count_max);
        found.into_iter().map(|(_, key)| self.usage_of(key, now_us)).collect()
    }

    /// How often a key is used, as far as it is counted.
    pub fn usage_of(&self, key: &KeyName, now_us: u64) -> Usage {
        let rate = |summary: &Summary| summary.get(key).map_or(0.0, |one| per_s(&one, now_us));
        Usage { key: key.clone(), reads_per_s: rate(&self.reads), writes_per_s: rate(&self.writes) }
    }
}

/// Uses a second, as what is left of them says: all that there were if the key came just now, the latest if it has been
/// there for long.
fn per_s(one: &Estimate<'_>, now_us: u64) -> f64 {
    let age_us = now_us.saturating_sub(one.since_us).max(AGE_US_MIN) as f64;
    one.least * 1e6 / (MEMORY_US * (1.0 - (-age_us / MEMORY_US).exp()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Rng;

    /// A node's requests, by the second.
    struct Load {
        keys: HotKeys,
        rng: Rng,
        now_us: u64,
    }

    impl Load {
        fn new() -> Self {
            Self { keys: HotKeys::default(), rng: Rng::from_seed(5), now_us: 0 }
        }

        /// For `tenths` of a second, so many reads a second, in batches as pipelines have them; `name` draws each key.
        fn read(&mut self, tenths: u64, per_s: u64, mut name: impl FnMut(&mut Rng) -> String) {
            const BATCH: usize = 16;
            for _ in 0..tenths {
                for _ in 0..per_s / 10 / BATCH as u64 {
                    if !self.keys.sampler.is_due(BATCH) {
                        continue;
                    }
                    while let Some((_, stands_for)) = self.keys.sampler.next(BATCH) {
                        let name = name(&mut self.rng);
                        self.keys.count(0, name.as_bytes(), Use::Read, stands_for, self.now_us);
                    }
                }
                self.now_us += TICK_US;
                self.keys.tick(self.now_us);
            }
        }

        fn top(&self) -> Vec<(String, f64)> {
            let found = self.keys.most_used(Use::Read, 10, self.now_us, |_| true);
            found.into_iter().map(|one| (String::from_utf8(one.key.name).unwrap(), one.reads_per_s)).collect()
        }
    }

    #[test]
    fn rare_requests_with_many_keys_are_counted_by_more_of_them_than_frequent_ones() {
        let mut keys = HotKeys::default();
        assert_eq!(keys.keys_to_look_at(100, 100_000), 100);
        assert_eq!(keys.keys_to_look_at(1_000, 200_000), KEYS_MAX);
        assert_eq!(keys.keys_to_look_at(1_000, 210_000), 80);
        assert_eq!(keys.keys_to_look_at(1_000, 210_100), KEYS_MIN);
        assert_eq!(keys.keys_to_look_at(3, 210_100), 3);
        assert_eq!(keys.keys_to_look_at(1_000_000, 9_000_000), KEYS_MAX);
    }

    /// One of a million keys, but for a share of the requests.
    fn with_hot(share: f64, hot: &'static str) -> impl FnMut(&mut Rng) -> String {
        move |rng| if rng.unit() < share { hot.to_owned() } else { format!("cold:{}", rng.below(1_000_000)) }
    }

    #[test]
    fn a_tenth_of_the_requests_is_named_within_a_second_with_its_rate_and_forgotten_later() {
        for per_s in [320, 32_000, 320_000] {
            let mut load = Load::new();
            load.read(30, per_s, with_hot(0.0, ""));
            load.read(10, per_s, with_hot(0.1, "first"));
            let (name, rate) = load.top().swap_remove(0);
            assert_eq!(name, "first", "of {per_s}");
            let expected = per_s as f64 / 10.0;
            assert!((0.5..1.6).contains(&(rate / expected)), "{rate} instead of {expected}");
            load.read(30, per_s, with_hot(0.3, "second"));
            assert_eq!(load.top()[0].0, "second", "of {per_s}");
            load.read(400, per_s / 10, with_hot(0.0, ""));
            assert!(load.top().iter().all(|(name, _)| name.starts_with("cold")), "{:?}", load.top());
        }
    }

    #[test]
    fn rates_are_near_the_exact_ones_on_a_skewed_load() {
        let mut load = Load::new();
        // Each key is drawn half as often as the one before.
        load.read(100, 100_000, |rng| format!("key:{}", (-rng.unit().max(1e-9).log2()) as u64));
        let top = load.top();
        for (index, (name, rate)) in top[..4].iter().enumerate() {
            let exact = 100_000.0 / f64::from(2 << index as u32);
            assert_eq!(*name, format!("key:{index}"));
            assert!((0.7..1.4).contains(&(rate / exact)), "{name}: {rate} instead of {exact}");
        }
    }

    #[test]
    fn where_all_keys_are_alike_none_is_hot() {
        let mut load = Load::new();
        load.read(50, 100_000, with_hot(0.0, ""));
        assert!(load.top().iter().all(|(_, rate)| *rate < 1_000.0), "{:?}", load.top());
    }

    #[test]
    fn a_key_is_shown_with_its_reads_and_its_writes() {
        let mut keys = HotKeys::default();
        for (name, is, uses) in [("a", Use::Read, 10.0), ("a", Use::Write, 5.0), ("b", Use::Write, 20.0)] {
            keys.count(0, name.as_bytes(), is, uses, 1_000_000);
        }
        let shown = |by| -> Vec<_> {
            let found = keys.most_used(by, 10, 1_000_000, |_| true);
            found
                .into_iter()
                .map(|one| (one.key.name, one.reads_per_s as u64, one.writes_per_s as u64))
                .collect()
        };
        assert_eq!(shown(Use::Read), [(b"a".to_vec(), 11, 5)]);
        assert_eq!(shown(Use::Write), [(b"b".to_vec(), 0, 22), (b"a".to_vec(), 11, 5)]);
    }
}
