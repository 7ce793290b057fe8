//! Approximate top-k counting in bounded memory, using the Space-Saving algorithm.
//!
//! Source: Metwally, Agrawal and El Abbadi, "Efficient computation of frequent and top-k elements in data
//! streams", ICDT 2005.

use twox_hash::XxHash3_64;

/// Maximum length of a tracked key. Longer keys are ignored.
pub(super) const NAME_BYTES_MAX: usize = 8 << 10;

/// A key name and its database number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyName {
    pub db: usize,
    pub name: Vec<u8>,
}

/// The counter of one key.
#[derive(Clone, Copy, Debug)]
struct Counter {
    count: f64,
    /// Maximum overestimate: the part of `count` that this key inherited from the key it replaced.
    error: f64,
    since_us: u64,
}

/// The estimated count of a tracked key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate<'a> {
    pub key: &'a KeyName,
    /// Lower bound: the amount counted for this key since [`since_us`](Self::since_us).
    pub(crate) lower_bound: f64,
    /// Upper bound on the true count.
    pub(crate) upper_bound: f64,
    pub(crate) since_us: u64,
}

/// A fixed number of counters. When all are in use, a new key takes over the lowest counter.
///
/// Counts are exact while there are at most `capacity` distinct keys. Beyond that, every key with more than
/// `1 / capacity` of the total has a counter, and no counter underestimates.
#[derive(Debug)]
pub(super) struct TopK {
    capacity: usize,
    // Stored separately from the names, because every lookup scans all hashes.
    hashes: Vec<u64>,
    counts: Vec<Counter>,
    keys: Vec<KeyName>,
}

impl TopK {
    /// Creates a summary for up to `capacity` keys. Memory is allocated as keys are added.
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, hashes: Vec::new(), counts: Vec::new(), keys: Vec::new() }
    }

    /// Adds `amount` to a key's count.
    pub(super) fn add(&mut self, db: usize, name: &[u8], amount: f64, now_us: u64) {
        if name.len() > NAME_BYTES_MAX {
            return;
        }
        let hash = XxHash3_64::oneshot(name);
        if let Some(index) = self.find(hash, db, name) {
            self.counts[index].count += amount;
            return;
        }
        if self.keys.len() < self.capacity {
            self.hashes.push(hash);
            self.counts.push(Counter { count: amount, error: 0.0, since_us: now_us });
            self.keys.push(KeyName { db, name: name.to_vec() });
            return;
        }
        let lowest = self.counts.iter().enumerate().min_by(|(_, a), (_, b)| a.count.total_cmp(&b.count));
        let Some((index, Counter { count: error, .. })) = lowest.map(|(index, counter)| (index, *counter))
        else {
            return;
        };
        self.hashes[index] = hash;
        self.counts[index] = Counter { count: error + amount, error, since_us: now_us };
        let key = &mut self.keys[index];
        key.db = db;
        key.name.clear();
        key.name.extend_from_slice(name);
        // The replaced key may have been much longer.
        key.name.shrink_to(2 * name.len());
    }

    fn find(&self, hash: u64, db: usize, name: &[u8]) -> Option<usize> {
        let same = |index: &usize| self.keys[*index].db == db && self.keys[*index].name == name;
        self.hashes.iter().enumerate().filter(|(_, known)| **known == hash).map(|(index, _)| index).find(same)
    }

    /// Multiplies all counts by `factor` and drops keys whose count falls below `min_count`.
    pub(super) fn decay(&mut self, factor: f64, min_count: f64) {
        for index in (0..self.keys.len()).rev() {
            let counter = &mut self.counts[index];
            counter.count *= factor;
            counter.error *= factor;
            if counter.count < min_count {
                self.hashes.swap_remove(index);
                self.counts.swap_remove(index);
                self.keys.swap_remove(index);
            }
        }
    }

    /// Returns the estimates of all tracked keys in no particular order.
    pub(crate) fn estimates(&self) -> impl Iterator<Item = Estimate<'_>> {
        (0..self.keys.len()).map(|index| self.estimate(index))
    }

    /// Returns the estimate for `key`, if it is tracked.
    pub(super) fn get(&self, key: &KeyName) -> Option<Estimate<'_>> {
        let index = self.find(XxHash3_64::oneshot(&key.name), key.db, &key.name)?;
        Some(self.estimate(index))
    }

    fn estimate(&self, index: usize) -> Estimate<'_> {
        let Counter { count, error, since_us } = self.counts[index];
        Estimate { key: &self.keys[index], lower_bound: count - error, upper_bound: count, since_us }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use pycluster_hashing::Rng;

    use super::*;

    /// Counts keys drawn from a distribution with the given `skew`. Returns the summary and the exact counts.
    fn count_skewed_keys(skew: f64, draws: usize) -> (TopK, HashMap<Vec<u8>, f64>) {
        let (mut summary, mut exact, mut rng) = (TopK::new(64), HashMap::new(), Rng::from_seed(3));
        for _ in 0..draws {
            let number = (10_000.0 * rng.next_f64().powf(skew)) as u64;
            let name = format!("key:{number}").into_bytes();
            summary.add(0, &name, 1.0, 0);
            *exact.entry(name).or_insert(0.0) += 1.0;
        }
        (summary, exact)
    }

    #[test]
    fn frequent_keys_are_counted_within_the_error_bounds() {
        let draws = 100_000;
        for skew in [1.0, 2.0, 6.0] {
            let (summary, exact) = count_skewed_keys(skew, draws);
            let found: HashMap<_, _> =
                summary.estimates().map(|estimate| (&estimate.key.name, estimate)).collect();
            assert_eq!(found.len(), 64);
            for (name, count) in &exact {
                assert!(*count <= draws as f64 / 64.0 || found.contains_key(name), "skew {skew}: {count}");
            }
            for (name, estimate) in found {
                assert!(
                    (estimate.lower_bound..=estimate.upper_bound).contains(&exact[name]),
                    "skew {skew}: {estimate:?}"
                );
            }
        }
    }

    #[test]
    fn per_database_counts_are_exact_below_capacity() {
        let mut summary = TopK::new(3);
        for (db, name, amount) in [(0, "a", 2.0), (1, "a", 3.0), (0, "b", 1.0), (0, "a", 5.0)] {
            summary.add(db, name.as_bytes(), amount, 7);
        }
        let mut found: Vec<_> = summary
            .estimates()
            .map(|estimate| (estimate.key.db, estimate.lower_bound as u64, estimate.upper_bound as u64))
            .collect();
        found.sort_unstable();
        assert_eq!(found, [(0, 1, 1), (0, 7, 7), (1, 3, 3)]);
    }

    #[test]
    fn decayed_and_oversized_keys_are_not_tracked() {
        let mut summary = TopK::new(8);
        summary.add(0, b"busy", 100.0, 0);
        summary.add(0, b"idle", 1.0, 0);
        summary.add(0, &[b'x'; NAME_BYTES_MAX + 1], 100.0, 0);
        summary.decay(0.5, 1.0);
        let remaining: Vec<_> =
            summary.estimates().map(|estimate| (estimate.key.name.clone(), estimate.upper_bound)).collect();
        assert_eq!(remaining, [(b"busy".to_vec(), 50.0)]);
    }
}
