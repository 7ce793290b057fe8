//! Deduplication for idempotent producers. If a producer resends an entry because it never received the
//! reply, the producer gets the ID of the existing entry.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::StreamId;

/// How long idempotent IDs are retained, and the maximum number per producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub duration_s: u64,
    pub ids_max: usize,
}

impl Default for Retention {
    fn default() -> Self {
        Self { duration_s: 100, ids_max: 100 }
    }
}

/// The tracked idempotent IDs of one producer.
#[derive(Clone, Debug, Default)]
struct Producer {
    entries: BTreeMap<Box<[u8]>, StreamId>,
    /// The reverse of `entries`, keyed by stream ID and therefore ordered by age.
    by_stream_id: BTreeMap<StreamId, Box<[u8]>>,
}

/// The deduplication state of all producers of a stream.
#[derive(Clone, Debug, Default)]
pub struct Producers {
    pub retention: Retention,
    by_name: BTreeMap<Arc<[u8]>, Producer>,
    /// All tracked entries and their producers, oldest first, so that expiry does not have to visit every
    /// producer.
    by_age: BTreeSet<(StreamId, Arc<[u8]>)>,
    /// The number of entries ever added, and the number of duplicates that were skipped.
    pub added: u64,
    pub duplicates: u64,
}

impl Producers {
    /// Creates an empty state with these retention limits.
    pub fn new(memory: Retention) -> Self {
        Self { retention: memory, ..Self::default() }
    }

    /// Returns the number of tracked entries, including expired ones that have not been removed yet.
    pub(crate) fn entries_len(&self) -> usize {
        self.by_age.len()
    }

    /// Returns the number of unexpired entries at `now_ms` and the number of their producers. Visits every
    /// such entry.
    pub fn tracked_counts(&self, now_ms: u64) -> (usize, usize) {
        let oldest = StreamId::new(now_ms.saturating_sub(self.duration_ms()), 0);
        let tracked = self.by_age.range((oldest, Arc::from(&b""[..]))..);
        let (mut entries, mut producers) = (0, BTreeSet::new());
        for (_, producer) in tracked {
            entries += 1;
            producers.insert(producer);
        }
        (entries, producers.len())
    }

    /// Returns the stream ID that `producer` added with the idempotent ID `idempotent_id`, unless it has
    /// expired.
    pub fn find(&self, producer: &[u8], idempotent_id: &[u8], now_ms: u64) -> Option<StreamId> {
        let id = self.by_name.get(producer)?.entries.get(idempotent_id)?;
        (id.ms.saturating_add(self.duration_ms()) >= now_ms).then_some(*id)
    }

    /// Tracks a new entry and removes expired ones. Expiry uses the timestamp in `id` instead of the clock,
    /// so it is deterministic across nodes.
    pub fn add(&mut self, producer: &[u8], idempotent_id: &[u8], id: StreamId) {
        self.remove_expired(id.ms);
        let name =
            self.by_name.get_key_value(producer).map_or_else(|| producer.into(), |(name, _)| name.clone());
        let tracked = self.by_name.entry(Arc::clone(&name)).or_default();
        if let Some(previous) = tracked.entries.insert(idempotent_id.into(), id) {
            tracked.by_stream_id.remove(&previous);
            self.by_age.remove(&(previous, Arc::clone(&name)));
        }
        tracked.by_stream_id.insert(id, idempotent_id.into());
        let oldest = if tracked.by_stream_id.len() > self.retention.ids_max {
            tracked.by_stream_id.first_key_value()
        } else {
            None
        };
        let oldest = oldest.map(|(id, _)| *id);
        self.by_age.insert((id, name));
        self.added += 1;
        if let Some(oldest) = oldest {
            self.untrack(oldest, producer);
        }
    }

    /// Iterates over the tracked entries after the cursor `after`, oldest first. Yields the stream ID, the
    /// producer and the idempotent ID.
    pub fn tracked_after(
        &self,
        after: Option<&(StreamId, Arc<[u8]>)>,
    ) -> impl Iterator<Item = (StreamId, &Arc<[u8]>, &[u8])> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_age.range((after, Bound::Unbounded)).filter_map(|(id, producer)| {
            let idempotent_id = self.by_name.get(producer)?.by_stream_id.get(id)?;
            Some((*id, producer, &**idempotent_id))
        })
    }

    /// Sets the retention limits. As in Redis, changing them clears all tracked entries.
    pub fn set_retention(&mut self, memory: Retention) {
        if self.retention != memory {
            self.retention = memory;
            self.by_name.clear();
            self.by_age.clear();
        }
    }

    fn duration_ms(&self) -> u64 {
        self.retention.duration_s.saturating_mul(1_000)
    }

    fn remove_expired(&mut self, now_ms: u64) {
        let duration_ms = self.duration_ms();
        while let Some((id, producer)) = self.by_age.first().cloned()
            && id.ms.saturating_add(duration_ms) < now_ms
        {
            self.untrack(id, &producer);
        }
    }

    fn untrack(&mut self, id: StreamId, producer: &[u8]) {
        let Some(tracked) = self.by_name.get_mut(producer) else { return };
        if let Some(idempotent_id) = tracked.by_stream_id.remove(&id) {
            tracked.entries.remove(&idempotent_id);
        }
        let is_empty = tracked.by_stream_id.is_empty();
        self.by_age.remove(&(id, producer.into()));
        if is_empty {
            self.by_name.remove(producer);
        }
    }

    /// Returns the estimated memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let entries = self.by_name.values().flat_map(|tracked| tracked.entries.keys());
        let names: usize = entries.map(|idempotent_id| 2 * idempotent_id.len()).sum();
        size_of::<Self>() + names + self.by_age.len() * 160 + self.by_name.len() * 80
    }

    /// Frees up to `budget` entries. Returns true when all are freed.
    pub(super) fn free_step(&mut self, budget: &mut usize) -> bool {
        while *budget > 0
            && let Some((id, producer)) = self.by_age.first().cloned()
        {
            self.untrack(id, &producer);
            *budget -= 1;
        }
        self.by_age.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotent_ids_expire_and_are_capped_per_producer() {
        let mut producers = Producers::default();
        producers.set_retention(Retention { duration_s: 10, ids_max: 3 });
        for ms in 1..=5 {
            producers.add(b"one", format!("{ms}").as_bytes(), StreamId::new(ms, 0));
            producers.add(b"two", b"same", StreamId::new(ms, 1));
        }
        assert_eq!(producers.find(b"one", b"2", 5), None);
        assert_eq!(producers.find(b"one", b"3", 5), Some(StreamId::new(3, 0)));
        assert_eq!(producers.find(b"two", b"same", 5), Some(StreamId::new(5, 1)));
        assert_eq!(producers.find(b"one", b"5", 10_005), Some(StreamId::new(5, 0)));
        assert_eq!(producers.find(b"one", b"3", 10_005), None);
        assert_eq!(producers.find(b"one", b"5", 10_006), None);
        assert_eq!((producers.tracked_counts(10_006), producers.entries_len()), ((0, 0), 4));
        producers.add(b"two", b"later", StreamId::new(10_006, 0));
        assert_eq!((producers.tracked_counts(10_006), producers.entries_len()), ((1, 1), 1));
    }
}
