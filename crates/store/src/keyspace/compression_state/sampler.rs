//! Collects the sample for a training: every Nth key in table order, including hidden keys.

use pycluster_compression::select_content;
use pycluster_hashing::Rng;
use pycluster_memory::chunk_bytes;
use pycluster_resp::slot::SlotIndex;

use crate::keyspace::codec::is_eligible;
use crate::keyspace::databases::Databases;
use crate::keyspace::entry::EntryRef;
use crate::keyspace::value::{Value, ValueType};

/// The size of a complete sample.
const TARGET_BYTES: u64 = 512 << 10;
/// A longer value contributes one part of this size, so that a dictionary covers many values.
const SAMPLE_BYTES_MAX: usize = 4 << 10;
/// The range of the number of keys to visit. The minimum suits values of `SAMPLE_BYTES_MAX`.
const VISITS_MIN: u64 = TARGET_BYTES / SAMPLE_BYTES_MAX as u64;
const VISITS_MAX: u64 = 64 << 10;
/// A later round visits at most this many times as many keys as the round before it.
const VISITS_GROWTH_MAX: u64 = 32;
/// One value in this many is held out, to evaluate the dictionary that is built from the others.
pub(in crate::keyspace) const HELD_OUT_INTERVAL: usize = 4;
/// Slots that one step may skip.
const STEP_SLOTS: usize = 1_024;

/// A sample of the eligible values.
#[derive(Default)]
pub(in crate::keyspace) struct Sample {
    values: Vec<SampledValue>,
    /// The total length of the sampled bytes, and their memory.
    len_bytes: u64,
    heap_bytes: usize,
    /// The number of keys that each visited key stands for.
    pub stride: u64,
}

pub(in crate::keyspace) struct SampledValue {
    /// The value, or `SAMPLE_BYTES_MAX` of it.
    pub bytes: Box<[u8]>,
    pub full_len: usize,
}

impl Sample {
    /// Returns the content for a dictionary.
    pub(in crate::keyspace) fn dictionary_content(&self) -> Vec<u8> {
        let groups = self.values.chunks(HELD_OUT_INTERVAL);
        let candidates = groups.flat_map(|group| group.iter().take(HELD_OUT_INTERVAL - 1));
        select_content(&candidates.map(|value| &*value.bytes).collect::<Vec<_>>())
    }

    /// Returns one of the values that no dictionary from this sample contains.
    pub(in crate::keyspace) fn held_out(&self, index: usize) -> Option<&SampledValue> {
        self.values.get(HELD_OUT_INTERVAL * (index + 1) - 1)
    }

    pub(in crate::keyspace) fn values(&self) -> &[SampledValue] {
        &self.values
    }

    pub(in crate::keyspace) fn memory_bytes(&self) -> usize {
        self.heap_bytes + self.values.capacity() * size_of::<SampledValue>()
    }

    fn add(&mut self, entry: EntryRef<'_>) {
        match entry.value() {
            _ if entry.value_type() != ValueType::String => {}
            Value::Int(_) => {}
            Value::Bytes { bytes, .. } => self.add_bytes(bytes),
            Value::Large(bytes) => self.add_bytes(bytes),
            Value::Compressed(frame) => frame.with_value(|bytes| self.add_bytes(bytes)),
        }
    }

    fn add_bytes(&mut self, value: &[u8]) {
        // The size of the sample is planned from an earlier round, which may have missed the long values.
        if is_eligible(value) && self.len_bytes < 2 * TARGET_BYTES {
            let part_count = value.len().div_ceil(SAMPLE_BYTES_MAX) as u64;
            let part_index = Rng::from_seed(self.values.len() as u64).next_below(part_count) as usize;
            let end = ((part_index + 1) * SAMPLE_BYTES_MAX).min(value.len());
            let part = &value[end.saturating_sub(SAMPLE_BYTES_MAX)..end];
            self.len_bytes += part.len() as u64;
            self.heap_bytes += chunk_bytes(part.len());
            self.values.push(SampledValue { bytes: part.into(), full_len: value.len() });
        }
    }
}

/// A sampling in progress. It starts with few keys, and repeats with more until the sample is large enough.
pub(in crate::keyspace) struct Sampler {
    pub sample: Sample,
    visits: u64,
    db: usize,
    slot: u16,
    /// The rank of the next key to visit, counted from the start of `slot`.
    rank: u64,
}

impl Sampler {
    pub(in crate::keyspace) fn new(databases: &Databases) -> Self {
        Self::with_visits(databases, VISITS_MIN)
    }

    fn with_visits(databases: &Databases, visits: u64) -> Self {
        let stride = databases.stored_len().div_ceil(visits).max(1);
        Self { sample: Sample { stride, ..Sample::default() }, visits, db: 0, slot: 0, rank: stride / 2 }
    }

    /// Visits at most one key. Returns true once the sample is complete.
    pub(in crate::keyspace) fn step(&mut self, databases: &Databases) -> bool {
        let database = &databases[self.db];
        for _ in 0..STEP_SLOTS {
            let Some(slot) = SlotIndex::new(self.slot).filter(|_| !database.has_no_tables()) else {
                (self.db, self.slot) = (databases.next_allocated_number(self.db), 0);
                return self.db == 0 && self.finish_round(databases);
            };
            let key_count = database.slot_len(slot) as u64;
            if self.rank < key_count {
                database.visit_in_slot(slot, self.rank as usize, |entry| self.sample.add(entry));
                self.rank += self.sample.stride;
                break;
            }
            self.rank -= key_count;
            self.slot += 1;
        }
        false
    }

    /// Starts a round with more keys if the sample is too small. Returns true otherwise.
    fn finish_round(&mut self, databases: &Databases) -> bool {
        let bytes = self.sample.len_bytes;
        if bytes >= TARGET_BYTES / 2 || self.sample.stride == 1 || self.visits == VISITS_MAX {
            return true;
        }
        let visits = (self.visits * TARGET_BYTES / bytes.max(1)).min(self.visits * VISITS_GROWTH_MAX);
        *self = Self::with_visits(databases, visits.min(VISITS_MAX));
        false
    }
}
