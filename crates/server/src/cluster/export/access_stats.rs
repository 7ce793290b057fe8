//! Sends the idle time or access frequency of migrated keys. Without these statistics, the target would treat
//! every key as just accessed.

use pycluster_store::evict::{AccessClock, AccessMetric, LFU_COUNT_INITIAL, Policy};
use pycluster_store::keyspace::EntryRef;

use crate::replication::{Tap, write_array_header, write_bulk};

/// Batches the access statistics of several keys into one command.
#[derive(Debug)]
pub(super) struct AccessStats {
    /// The statistic that the eviction policy uses: its keyword, and the default value for a new key, which
    /// need not be sent.
    kind: Option<(&'static [u8], u64)>,
    args: Vec<u8>,
    arg_count: usize,
}

impl AccessStats {
    pub(crate) fn for_policy(policy: Policy) -> Self {
        let kind = match policy {
            policy if policy.is_recency_based() => Some((b"IDLE".as_slice(), 0)),
            policy if policy.access_metric() == AccessMetric::Frequency => {
                Some((b"FREQ".as_slice(), LFU_COUNT_INITIAL.into()))
            }
            policy if policy.tracks_frequency() => Some((b"FREQ".as_slice(), 0)),
            _ => None,
        };
        Self { kind, args: Vec::new(), arg_count: 0 }
    }

    /// Records the access statistic of a key that was just sent.
    pub(super) fn record(&mut self, entry: EntryRef<'_>, clock: &AccessClock) {
        let Some((name, default_value)) = self.kind else { return };
        let value = match name {
            b"IDLE" => clock.idle_ms(entry.access_bits()) / 1_000,
            _ => clock.frequency(entry.access_bits()).into(),
        };
        if value != default_value {
            write_bulk(&mut self.args, itoa::Buffer::new().format(value).as_bytes());
            write_bulk(&mut self.args, entry.key());
            self.arg_count += 2;
        }
    }

    /// Writes the recorded statistics as one command.
    pub(super) fn write(&mut self, tap: &mut Tap) {
        let Some((name, _)) = self.kind.filter(|_| self.arg_count > 0) else { return };
        let head: [&[u8]; 4] = [b"CLUSTER", b"IMPORTLINK", b"USED", name];
        write_array_header(&mut tap.current, head.len() + self.arg_count);
        head.into_iter().for_each(|arg| write_bulk(&mut tap.current, arg));
        tap.current.append(&mut self.args);
        self.arg_count = 0;
    }
}
