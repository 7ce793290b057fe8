//! The dictionaries of a keyspace, and the accounting of the entries that refer to them.

mod backoff;

use pycluster_compression::{Compressor, Dictionary, Frame, VALUE_BYTES_MAX, VALUE_BYTES_MIN};

use self::backoff::Backoff;
use super::entry::EntryRef;
use super::value::Value;
use crate::evict::is_coordination_value;

/// The first bytes of a HyperLogLog, which even PFCOUNT modifies in place.
const HYPERLOGLOG_MAGIC: &[u8] = b"HYLL";

/// Sums over all compressed values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompressionTotals {
    pub values: u64,
    /// The length of the values as clients see them.
    pub raw_bytes: u64,
    /// The length of their frames.
    pub stored_bytes: u64,
    /// The additional memory that the entries would use uncompressed.
    pub saved_bytes: u64,
}

/// A dictionary and the number of entries that refer to it.
struct Generation {
    dictionary: Dictionary,
    entries: u64,
}

/// The compression state that writes use.
#[derive(Default)]
pub(super) struct Codec {
    /// `Some` while compression is on, except while a write borrows a frame from it.
    pub compressor: Option<Box<Compressor>>,
    /// Oldest first. While compression is on, the last dictionary is the current one.
    generations: Vec<Generation>,
    backoff: Backoff,
    /// Whether a compressed value is compressed again after an edit in place.
    pub keeps_edits_compressed: bool,
    /// The length of the eligible values that were written since the last training began.
    pub(super) written_bytes: u64,
    /// The bytes that edits in place have added to strings since the last catch-up.
    pub(super) grown_bytes: u64,
    pub(super) totals: CompressionTotals,
}

/// Whether a value may be stored compressed. Eviction reads the start of the coordination values that it samples.
#[inline]
pub(super) fn is_eligible(value: &[u8]) -> bool {
    (VALUE_BYTES_MIN..=VALUE_BYTES_MAX).contains(&value.len())
        && !value.starts_with(HYPERLOGLOG_MAGIC)
        && !is_coordination_value(value)
}

impl Codec {
    #[inline]
    pub(super) fn is_enabled(&self) -> bool {
        self.compressor.is_some()
    }

    /// Counts a value that is being written, and returns whether to try compressing it.
    #[inline]
    pub(super) fn admit(&mut self, value: &[u8]) -> bool {
        if !(VALUE_BYTES_MIN..=VALUE_BYTES_MAX).contains(&value.len()) {
            return false;
        }
        self.written_bytes += value.len() as u64;
        self.backoff.should_try(value.len())
    }

    /// Compresses a value with the current dictionary. Returns `None` if it must be stored uncompressed.
    pub(super) fn compress<'c>(&mut self, compressor: &'c mut Compressor, value: &[u8]) -> Option<Frame<'c>> {
        let current = self.generations.last().filter(|_| is_eligible(value))?;
        let frame = compressor.compress(&current.dictionary, value)?;
        self.backoff.record_success(value.len());
        Some(frame)
    }

    /// Records a new compressed entry.
    #[inline(never)]
    pub(super) fn add(&mut self, entry: EntryRef<'_>) {
        self.account(entry, u64::wrapping_add);
    }

    /// Records that a compressed entry is being freed or overwritten.
    #[inline(never)]
    pub(super) fn remove(&mut self, entry: EntryRef<'_>) {
        self.account(entry, u64::wrapping_sub);
    }

    #[inline]
    fn account(&mut self, entry: EntryRef<'_>, apply: impl Fn(u64, u64) -> u64) {
        let Value::Compressed(frame) = entry.value() else { return };
        let generation =
            self.generations.iter_mut().rfind(|one| one.dictionary.id() == frame.dictionary_id());
        let generation = generation.expect("a dictionary is kept while entries refer to it");
        generation.entries = apply(generation.entries, 1);
        let CompressionTotals { values, raw_bytes, stored_bytes, saved_bytes } = self.totals;
        let saved = entry.memory_bytes_uncompressed(frame.value_len()).saturating_sub(entry.memory_bytes());
        self.totals = CompressionTotals {
            values: apply(values, 1),
            raw_bytes: apply(raw_bytes, frame.value_len() as u64),
            stored_bytes: apply(stored_bytes, frame.as_bytes().len() as u64),
            saved_bytes: apply(saved_bytes, saved as u64),
        };
    }

    /// Switches compression on with an empty dictionary, or off. Existing values are not changed. Compression stays
    /// off while no dictionary ID is free, which takes hundreds of flushes whose keys are not yet freed.
    pub(super) fn restart(&mut self, is_enabled: bool) {
        (self.compressor, self.written_bytes, self.grown_bytes) = (None, 0, 0);
        self.drop_unused();
        if let Some(dictionary) = is_enabled.then(|| Dictionary::new(&[])).flatten() {
            self.compressor = Some(Box::default());
            self.adopt(dictionary);
        }
    }

    /// Makes `dictionary` the current one.
    pub(super) fn adopt(&mut self, dictionary: Dictionary) {
        self.generations.push(Generation { dictionary, entries: 0 });
        self.backoff = Backoff::default();
    }

    /// Drops the previous dictionaries to which no entry refers.
    pub(super) fn drop_unused(&mut self) {
        let current = self.current().map(Dictionary::id);
        self.generations.retain(|one| one.entries > 0 || Some(one.dictionary.id()) == current);
    }

    /// Returns the dictionary for new values, or `None` if compression is off.
    pub(super) fn current(&self) -> Option<&Dictionary> {
        self.generations.last().filter(|_| self.is_enabled()).map(|one| &one.dictionary)
    }

    /// Returns the number of previous dictionaries to which entries still refer.
    pub(super) fn stale_count(&self) -> usize {
        let previous = self.generations.iter().rev().skip(usize::from(self.is_enabled()));
        previous.filter(|one| one.entries > 0).count()
    }

    /// Whether compression is on or its dictionaries still exist.
    #[inline]
    pub(super) fn is_in_use(&self) -> bool {
        !self.generations.is_empty()
    }

    /// Returns the number of dictionaries that have content.
    pub(super) fn dictionary_count(&self) -> usize {
        self.generations.iter().filter(|one| !one.dictionary.is_empty()).count()
    }

    /// Returns the heap memory of the dictionaries and the compressor.
    pub(super) fn memory_bytes(&self) -> usize {
        self.generations.len() * Dictionary::MEMORY_BYTES
            + usize::from(self.is_enabled()) * Compressor::MEMORY_BYTES
    }
}
