//! The statistics of an index, which can be sent to another node and summed across shards.

use super::{FieldIndex, Index};
use crate::error::excerpt;
use crate::{Error, Result};

const FORMAT_VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq)]
pub struct IndexStats {
    /// True during a backfill. Set by the engine.
    pub is_indexing: bool,
    /// True while the backfill is paused because memory is full. Set by the engine.
    pub is_out_of_memory: bool,
    /// The progress of the backfill, from 0 to 1. Set by the engine.
    pub scanned_share: f64,
    pub documents: u64,
    pub(crate) terms: u64,
    pub(crate) postings: u64,
    pub(crate) occurrences: u64,
    /// The bytes of the inverted indexes, vectors, word positions, document table, sort values and key table.
    pub(crate) sizes: [u64; 6],
    pub(crate) failures: Failures,
    pub(crate) field_failures: Vec<Failures>,
}

/// The number of documents that could not be indexed, and the most recent case.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Failures {
    pub count: u64,
    pub last_error: String,
    pub last_key: String,
}

impl Index {
    pub fn stats(&self) -> IndexStats {
        IndexStats {
            documents: self.len() as u64,
            terms: self.words.len() as u64,
            postings: self.totals.postings as u64,
            occurrences: self.totals.occurrences as u64,
            sizes: self.sizes().map(|bytes| bytes as u64),
            failures: self.failures.clone(),
            field_failures: self.field_failures.clone(),
            ..IndexStats::default()
        }
    }

    /// The values of [`IndexStats::sizes`].
    pub(super) fn sizes(&self) -> [usize; 6] {
        let mut inverted_bytes =
            self.words.heap_bytes() + self.missing.heap_bytes() + self.deadlines.heap_bytes();
        let mut vector_bytes = self.pending_vector_bytes();
        for field in &self.fields {
            match field {
                FieldIndex::Text => {}
                FieldIndex::Tag(tags) => inverted_bytes += tags.heap_bytes(),
                FieldIndex::Ordered(ordered) => inverted_bytes += ordered.heap_bytes(),
                FieldIndex::Vector(vectors) => vector_bytes += vectors.heap_bytes(),
            }
        }
        [
            inverted_bytes,
            vector_bytes,
            self.totals.occurrence_bytes,
            self.records.heap_bytes() + self.norms.heap_bytes() + self.totals.record_bytes,
            self.totals.sort_value_bytes,
            self.key_hashes.heap_bytes(),
        ]
    }
}

impl Default for IndexStats {
    fn default() -> Self {
        Self {
            is_indexing: false,
            is_out_of_memory: false,
            scanned_share: 1.0,
            documents: 0,
            terms: 0,
            postings: 0,
            occurrences: 0,
            sizes: [0; 6],
            failures: Failures::default(),
            field_failures: Vec::new(),
        }
    }
}

impl IndexStats {
    /// Returns the progress of the backfill in whole percent, rounded down.
    pub fn scanned_percent(&self) -> u64 {
        (self.scanned_share * 100.0) as u64
    }

    /// Adds the statistics of another shard. The progress of a backfill is that of the slowest shard.
    pub fn add(&mut self, other: &Self) {
        self.is_indexing |= other.is_indexing;
        self.is_out_of_memory |= other.is_out_of_memory;
        self.scanned_share = self.scanned_share.min(other.scanned_share);
        for (sum, count) in self.counters().zip(other.clone().counters()) {
            *sum = sum.saturating_add(*count);
        }
        self.failures.add(&other.failures);
        self.field_failures
            .resize(self.field_failures.len().max(other.field_failures.len()), Failures::default());
        self.field_failures.iter_mut().zip(&other.field_failures).for_each(|(sum, other)| sum.add(other));
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT_VERSION, u8::from(self.is_indexing) + u8::from(self.is_out_of_memory)];
        bytes.extend(self.scanned_share.to_le_bytes());
        bytes.extend(self.clone().counters().flat_map(|count| count.to_le_bytes()));
        for failures in [&self.failures].into_iter().chain(&self.field_failures) {
            bytes.extend(failures.count.to_le_bytes());
            for text in [&failures.last_error, &failures.last_key] {
                bytes.extend((text.len() as u32).to_le_bytes());
                bytes.extend(text.as_bytes());
            }
        }
        bytes
    }

    /// The inverse of [`Self::encode`], for untrusted input.
    pub fn decode(mut bytes: &[u8]) -> Result<Self> {
        Self::read(&mut bytes).ok_or(Error::invalid("A shard sent index statistics in an unknown format"))
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let [FORMAT_VERSION, state] = take(bytes)? else { return None };
        let scanned_share = f64::from_le_bytes(take(bytes)?);
        let mut stats =
            Self { is_indexing: state > 0, is_out_of_memory: state > 1, scanned_share, ..Self::default() };
        for count in stats.counters() {
            *count = u64::from_le_bytes(take(bytes)?);
        }
        stats.failures = Failures::read(bytes)?;
        while !bytes.is_empty() {
            stats.field_failures.push(Failures::read(bytes)?);
        }
        Some(stats)
    }

    fn counters(&mut self) -> impl Iterator<Item = &mut u64> {
        [&mut self.documents, &mut self.terms, &mut self.postings, &mut self.occurrences]
            .into_iter()
            .chain(&mut self.sizes)
    }
}

impl Failures {
    pub(super) fn record(&mut self, key: &[u8], error: &str) {
        *self = Self { count: self.count + 1, last_error: error.to_owned(), last_key: excerpt(key) };
    }

    fn add(&mut self, other: &Self) {
        if other.count > 0 {
            *self = Self { count: self.count.saturating_add(other.count), ..other.clone() };
        }
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let count = u64::from_le_bytes(take(bytes)?);
        let mut text = || {
            let len = u32::from_le_bytes(take(bytes)?) as usize;
            String::from_utf8(bytes.split_off(..len)?.to_vec()).ok()
        };
        Some(Self { count, last_error: text()?, last_key: text()? })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}
