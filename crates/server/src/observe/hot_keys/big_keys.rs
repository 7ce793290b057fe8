//! Tracks the keys that use the most memory. They are detected on write and by a slow background scan.

use pycluster_store::keyspace::{EntryRef, Keyspace};

use super::top_k::{KeyName, NAME_BYTES_MAX};

/// Number of keys tracked. It is larger than the maximum number of keys reported, because a deleted key is
/// not immediately replaced by the next biggest key.
const TRACKED_KEYS_MAX: usize = 128;
/// Maximum number of keys waiting to be measured. Further keys are left to the background scan.
const PENDING_KEYS_MAX: usize = 32;
/// Interval between measurements of all tracked keys.
const MEASURE_INTERVAL_MS: u64 = 1_000;
/// Keys scanned between two checks of the time budget.
const KEYS_PER_TIME_CHECK: usize = 64;

/// A key and its size in bytes, as reported by MEMORY USAGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BigKey {
    pub key: KeyName,
    pub bytes: u64,
}

/// The biggest keys found so far.
#[derive(Debug, Default)]
pub struct BigKeys {
    tracked: Vec<BigKey>,
    /// Size of the smallest tracked key once the list is full; otherwise 0.
    threshold_bytes: u64,
    pending: Vec<KeyName>,
    measured_ms: i64,
    scan: ScanState,
}

/// Progress of the background scan.
#[derive(Debug, Default)]
struct ScanState {
    db: usize,
    cursor: u64,
    /// The result of [`keyspace_version`] when the current scan started.
    started_version: Option<(u64, u64)>,
    /// The result of [`keyspace_version`] when the last completed scan started. No new scan is needed while
    /// the version is unchanged.
    completed_version: Option<(u64, u64)>,
}

/// Returns a value that changes whenever a key is added, removed or modified.
fn keyspace_version(keyspace: &Keyspace) -> (u64, u64) {
    (keyspace.stats.dirty, keyspace.total_len())
}

impl BigKeys {
    /// Records the size of a key if it is among the biggest.
    #[inline]
    pub fn offer(&mut self, db: usize, name: &[u8], bytes: u64) {
        if bytes > self.threshold_bytes {
            self.insert(db, name, bytes);
        }
    }

    #[cold]
    fn insert(&mut self, db: usize, name: &[u8], bytes: u64) {
        if name.len() > NAME_BYTES_MAX {
            return;
        }
        if let Some(tracked) =
            self.tracked.iter_mut().find(|tracked| tracked.key.db == db && tracked.key.name == name)
        {
            tracked.bytes = bytes;
        } else {
            if self.tracked.len() >= TRACKED_KEYS_MAX {
                let smallest = (0..self.tracked.len()).min_by_key(|index| self.tracked[*index].bytes);
                smallest.map(|index| self.tracked.swap_remove(index));
            }
            self.tracked.push(BigKey { key: KeyName { db, name: name.to_vec() }, bytes });
        }
        self.update_threshold();
    }

    fn update_threshold(&mut self) {
        let smallest = self.tracked.iter().map(|tracked| tracked.bytes).min();
        self.threshold_bytes =
            smallest.filter(|_| self.tracked.len() >= TRACKED_KEYS_MAX).unwrap_or_default();
    }

    /// Schedules a key of a large command to be measured after the command has run.
    pub(crate) fn schedule_measurement(&mut self, db: usize, name: &[u8]) {
        if self.pending.len() < PENDING_KEYS_MAX && name.len() <= NAME_BYTES_MAX {
            self.pending.push(KeyName { db, name: name.to_vec() });
        }
    }

    /// Runs `measure` if any keys are pending or the measurement interval has elapsed.
    pub(crate) fn measure_if_due(&mut self, keyspace: &Keyspace, now_ms: i64) {
        // The clock may have been set back.
        if !self.pending.is_empty() || (now_ms - self.measured_ms).unsigned_abs() >= MEASURE_INTERVAL_MS {
            self.measure(keyspace, now_ms);
        }
    }

    /// Measures all tracked and pending keys, and drops those that no longer exist.
    pub fn measure(&mut self, keyspace: &Keyspace, now_ms: i64) {
        self.measured_ms = now_ms;
        for key in std::mem::take(&mut self.pending) {
            if let Some(bytes) = memory_usage(keyspace, &key, now_ms) {
                self.offer(key.db, &key.name, bytes);
            }
        }
        self.tracked.retain_mut(|tracked| match memory_usage(keyspace, &tracked.key, now_ms) {
            Some(bytes) => {
                tracked.bytes = bytes;
                true
            }
            None => false,
        });
        self.update_threshold();
    }

    /// Continues the background scan while `has_time` returns true. After a complete pass, the scan pauses
    /// until the keyspace changes.
    pub fn scan(&mut self, keyspace: &Keyspace, mut has_time: impl FnMut() -> bool) {
        let version = keyspace_version(keyspace);
        if self.scan.started_version.is_none() {
            if self.scan.completed_version == Some(version) {
                return;
            }
            self.scan = ScanState { started_version: Some(version), ..ScanState::default() };
        }
        while has_time() {
            let ScanState { db, cursor, started_version, .. } = self.scan;
            if db >= keyspace.database_count() {
                self.scan = ScanState { completed_version: started_version, ..ScanState::default() };
                return;
            }
            let next = keyspace.database(db).scan(cursor, KEYS_PER_TIME_CHECK, |entry| {
                self.offer(db, entry.key(), entry.memory_bytes() as u64);
            });
            (self.scan.db, self.scan.cursor) = if next == 0 { (db + 1, 0) } else { (db, next) };
        }
    }

    /// Returns the tracked keys in no particular order.
    pub fn tracked(&self) -> &[BigKey] {
        &self.tracked
    }
}

/// Returns a key's memory usage, or `None` if it does not exist or belongs to another shard.
pub fn memory_usage(keyspace: &Keyspace, key: &KeyName, now_ms: i64) -> Option<u64> {
    find_visible(keyspace, key, now_ms).map(|entry| entry.memory_bytes() as u64)
}

/// Returns a key's entry, or `None` if it does not exist or belongs to another shard.
pub fn find_visible<'a>(keyspace: &'a Keyspace, key: &KeyName, now_ms: i64) -> Option<EntryRef<'a>> {
    if key.db >= keyspace.database_count() {
        return None;
    }
    let hashed = keyspace.hash_key(&key.name);
    let entry = keyspace.find_unexpired(key.db, &hashed, now_ms)?;
    (!keyspace.database(key.db).is_hidden(hashed.slot)).then_some(entry)
}

#[cfg(test)]
mod tests {
    use pycluster_store::keyspace::{NewExpiry, NewValue};

    use super::*;

    fn set(keyspace: &mut Keyspace, db: usize, name: &str, bytes: usize) {
        let key = keyspace.hash_key(name.as_bytes());
        keyspace.database_mut(db).set(&key, NewValue::Bytes(&vec![b'x'; bytes]), NewExpiry::None);
        keyspace.stats.dirty += 1;
    }

    /// Returns the names of the three biggest keys.
    fn biggest_key_names(big: &BigKeys) -> Vec<String> {
        let mut tracked = big.tracked().to_vec();
        tracked.sort_by_key(|tracked| std::cmp::Reverse(tracked.bytes));
        let name =
            |tracked: &BigKey| format!("{}:{}", tracked.key.db, String::from_utf8_lossy(&tracked.key.name));
        tracked.iter().take(3).map(name).collect()
    }

    /// Runs the scan to completion and returns the number of time checks.
    fn scan(big: &mut BigKeys, keyspace: &Keyspace) -> usize {
        let mut time_checks = 0;
        big.scan(keyspace, || {
            time_checks += 1;
            true
        });
        time_checks
    }

    #[test]
    fn big_key_scan_repeats_only_after_the_keyspace_changes() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
        let mut big = BigKeys::default();
        for number in 0..2_000 {
            set(&mut keyspace, 0, &format!("k{number}"), number % 1_000);
        }
        for (db, name, bytes) in [(0, "x", 3_000), (0, "y", 4_000), (1, "other", 6_000)] {
            set(&mut keyspace, db, name, bytes);
        }
        assert!(scan(&mut big, &keyspace) > 20);
        assert_eq!(biggest_key_names(&big), ["1:other", "0:y", "0:x"]);
        assert_eq!(big.tracked().len(), TRACKED_KEYS_MAX);
        assert_eq!(scan(&mut big, &keyspace), 0);
        set(&mut keyspace, 0, "k7", 20_000);
        assert!(scan(&mut big, &keyspace) > 20);
        assert_eq!(biggest_key_names(&big), ["0:k7", "1:other", "0:y"]);
    }

    #[test]
    fn remeasuring_updates_the_list_of_biggest_keys() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let mut big = BigKeys::default();
        for (name, bytes) in [("a", 4_000), ("b", 2_000), ("c", 1_000)] {
            set(&mut keyspace, 0, name, bytes);
            big.schedule_measurement(0, name.as_bytes());
        }
        big.schedule_measurement(0, b"missing");
        big.measure(&keyspace, 0);
        assert_eq!(biggest_key_names(&big), ["0:a", "0:b", "0:c"]);
        set(&mut keyspace, 0, "a", 1);
        let key = keyspace.hash_key(b"b");
        keyspace.database_mut(0).remove(&key);
        big.measure(&keyspace, 0);
        assert_eq!(biggest_key_names(&big), ["0:c", "0:a"]);
    }
}
