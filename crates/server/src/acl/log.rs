//! The log of recent ACL denials, shown by ACL LOG.

use std::collections::VecDeque;

/// Number of recent entries that are searched for an identical denial.
const GROUPING_SEARCH_ENTRIES_MAX: usize = 10;
/// A denial that repeats within this interval is counted in the existing entry.
const GROUPING_WINDOW_MS: i64 = 60_000;
/// Object and user names are truncated to this length.
const NAME_BYTES_MAX: usize = 1_024;

/// The details of one denial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DenialRecord {
    /// `auth`, `tls-cert`, `command`, `key`, `channel` or `database`.
    pub reason: &'static str,
    /// `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The name of the denied command, key, channel or database.
    pub object: Vec<u8>,
    pub username: Vec<u8>,
}

/// A log entry, which groups repeats of the same denial.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub id: u64,
    pub count: u64,
    pub denial: DenialRecord,
    /// The most recently denied client, in CLIENT LIST format.
    pub client: String,
    pub created_ms: i64,
    pub updated_ms: i64,
}

/// The ACL log, newest entry first.
#[derive(Debug, Default)]
pub struct AclLog {
    entries: VecDeque<LogEntry>,
    next_id: u64,
}

impl AclLog {
    /// Records a denial and drops the oldest entries beyond `max_len`.
    pub fn push(&mut self, mut denial: DenialRecord, client: String, unix_ms: i64, max_len: usize) {
        denial.object.truncate(NAME_BYTES_MAX);
        denial.username.truncate(NAME_BYTES_MAX);
        let is_repeat =
            |entry: &LogEntry| entry.denial == denial && unix_ms - entry.updated_ms <= GROUPING_WINDOW_MS;
        let entry = match self.entries.iter().take(GROUPING_SEARCH_ENTRIES_MAX).position(is_repeat) {
            Some(index) => self.entries.remove(index),
            None => None,
        };
        let entry = match entry {
            Some(entry) => LogEntry { count: entry.count + 1, client, updated_ms: unix_ms, ..entry },
            None => {
                self.next_id += 1;
                let id = self.next_id - 1;
                LogEntry { id, count: 1, denial, client, created_ms: unix_ms, updated_ms: unix_ms }
            }
        };
        self.entries.push_front(entry);
        self.entries.truncate(max_len);
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &LogEntry> {
        self.entries.iter()
    }

    /// Removes all entries without resetting the id counter.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_denial(object: &str) -> DenialRecord {
        DenialRecord { reason: "key", context: "toplevel", object: object.into(), username: b"ada".to_vec() }
    }

    #[test]
    fn repeated_denial_within_a_minute_is_grouped_into_one_entry() {
        let mut log = AclLog::default();
        for (object, at_ms) in [("a", 0), ("b", 10), ("a", 60_000), ("a", 120_001)] {
            log.push(key_denial(object), format!("at {at_ms}"), at_ms, 128);
        }
        let seen: Vec<_> =
            log.entries().map(|entry| (entry.id, entry.count, entry.client.as_str())).collect();
        assert_eq!(seen, [(2, 1, "at 120001"), (0, 2, "at 60000"), (1, 1, "at 10")]);
    }

    #[test]
    fn log_limits_entry_count_and_name_length() {
        let mut log = AclLog::default();
        for number in 0..100 {
            log.push(key_denial(&format!("{number}{}", "x".repeat(5_000))), String::new(), 0, 3);
        }
        assert_eq!(log.entries().map(|entry| entry.id).collect::<Vec<_>>(), [99, 98, 97]);
        assert!(log.entries().all(|entry| entry.denial.object.len() == NAME_BYTES_MAX));
    }
}
