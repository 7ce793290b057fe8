//! How many of the newest keys make up a share of the memory.
//!
//! The small queue and the window are measured in keys. A few large keys could fill the cache while these look short, and
//! all that is used would make way for them.

use std::collections::VecDeque;

/// Parts of the memory that are told apart.
const PARTS: usize = 128;

/// Counts new keys and their bytes.
#[derive(Debug, Default)]
pub struct Influx {
    /// Bytes of a part; 0: there is no limit, and nothing is counted.
    part_bytes: u64,
    /// Bytes that have come since the last part was full.
    bytes: u64,
    keys: u64,
    /// How many keys had come before the one that filled a part; the last part first.
    marks: VecDeque<u64>,
}

impl Influx {
    /// Let the memory be so large; 0: without a limit.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        let part_bytes = limit_bytes / PARTS as u64;
        if part_bytes != self.part_bytes {
            *self = Self { part_bytes, ..Self::default() };
        }
    }

    /// One with the same limit, to which no key has come.
    pub fn emptied(&self) -> Self {
        Self { part_bytes: self.part_bytes, ..Self::default() }
    }

    /// Note a new key of this size.
    #[inline]
    pub fn note(&mut self, bytes: usize) {
        self.keys += 1;
        self.add(bytes);
    }

    /// Note that the newest key has grown by so much.
    #[inline]
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.bytes >= self.part_bytes && self.part_bytes > 0 {
            self.mark();
        }
    }

    #[cold]
    fn mark(&mut self) {
        for _ in 0..(self.bytes / self.part_bytes).min(PARTS as u64) {
            self.marks.truncate(PARTS - 1);
            self.marks.push_front(self.keys.saturating_sub(1));
        }
        self.bytes %= self.part_bytes;
    }

    /// The length of a queue that has this share of so many keys: fewer where the newest ones took more of the memory.
    #[inline]
    pub fn length(&self, share: f64, keys: u64) -> u64 {
        let by_keys = (keys as f64 * share) as u64;
        let mark = self.marks.get((PARTS as f64 * share) as usize + 1);
        mark.map_or(by_keys, |before| by_keys.min(self.keys - before))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_shorter_while_the_newest_keys_are_large() {
        let mut influx = Influx::default();
        influx.set_limit(128_000_000);
        let mut length_after = |count: usize, bytes: usize| {
            (0..count).for_each(|_| influx.note(bytes));
            influx.length(0.125, 1_000_000)
        };
        assert_eq!(length_after(1_000_000, 100), 125_000);
        assert_eq!(length_after(20, 1_000_000), 18);
        assert_eq!(length_after(1, 1 << 40), 1);
        assert_eq!(length_after(200_000, 100), 125_000);
    }
}
