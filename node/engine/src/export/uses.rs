//! Sends the idle time or access frequency of migrated keys. Without them, the target would treat every key
//! as just accessed.

use crate::evict::{AccessClock, LFU_COUNT_INITIAL, Policy, Tracked};
use crate::keyspace::EntryRef;
use crate::replication::{Tap, write_word, write_words_count};

/// Batches the access statistics of several keys into one command.
#[derive(Debug)]
pub(super) struct Uses {
    /// The statistic that the eviction policy uses: its keyword, and the default value for a new key, which
    /// need not be sent.
    kind: Option<(&'static [u8], u64)>,
    words: Vec<u8>,
    words_count: usize,
}

impl Uses {
    pub fn of(policy: Policy) -> Self {
        let kind = match policy {
            policy if policy.is_by_time() => Some((b"IDLE".as_slice(), 0)),
            policy if policy.tracked() == Tracked::Frequency => {
                Some((b"FREQ".as_slice(), LFU_COUNT_INITIAL.into()))
            }
            policy if policy.counts_uses() => Some((b"FREQ".as_slice(), 0)),
            _ => None,
        };
        Self { kind, words: Vec::new(), words_count: 0 }
    }

    /// Records the access statistic of a key that was just sent.
    pub fn note(&mut self, entry: EntryRef<'_>, clock: &AccessClock) {
        let Some((name, usual)) = self.kind else { return };
        let value = match name {
            b"IDLE" => clock.idle_ms(entry.access()) / 1_000,
            _ => clock.frequency(entry.access()).into(),
        };
        if value != usual {
            write_word(&mut self.words, itoa::Buffer::new().format(value).as_bytes());
            write_word(&mut self.words, entry.key());
            self.words_count += 2;
        }
    }

    /// Writes the recorded statistics as one command.
    pub fn write(&mut self, tap: &mut Tap) {
        let Some((name, _)) = self.kind.filter(|_| self.words_count > 0) else { return };
        let head: [&[u8]; 4] = [b"CLUSTER", b"IMPORTLINK", b"USED", name];
        write_words_count(&mut tap.last, head.len() + self.words_count);
        head.into_iter().for_each(|word| write_word(&mut tap.last, word));
        tap.last.append(&mut self.words);
        self.words_count = 0;
    }
}
