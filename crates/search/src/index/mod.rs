//! An index: the documents, and one structure per field that finds them by value.
//!
//! Every structure is a B-tree of small blocks or a table of small chunks, so the time of an update depends
//! on the size of the document and only logarithmically on the size of the index.

mod dictionary;
mod expiry;
mod extract;
mod graphs;
mod keys;
mod paged;
mod record;
mod slab;
mod sorted_set;
mod stats;
mod term_table;
mod update;
mod vector_backlog;
mod vectors;
mod verbatim;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

pub(crate) use dictionary::{Dictionary, Posting};
use expiry::Deadlines;
pub(crate) use keys::{Circle, Point, number_key, parse_number};
use paged::Paged;
pub use record::SortValue;
pub(crate) use record::{Entry, Norms, Occurrence, Record};
use slab::Slab;
use sorted_set::SortedSet;
pub(crate) use stats::Failures;
pub use stats::IndexStats;
pub(crate) use term_table::TermId;
use vector_backlog::PendingVectors;
pub(crate) use vectors::Vectors;
pub(crate) use verbatim::Verbatim;

use crate::definition::{Definition, FieldKind};
use crate::error::excerpt;
use crate::{Budget, Documents, Error, Result};

/// Identifies a document until the next update of its index. IDs are reused.
pub type DocId = u32;

/// Numbers or points with their documents, ordered by key.
type OrderedIndex = SortedSet<OrderedEntry>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
pub(crate) struct OrderedEntry {
    pub key: u64,
    pub doc: DocId,
}

enum FieldIndex {
    /// All TEXT fields share [`Index::words`].
    Text,
    Tag(Dictionary),
    Ordered(OrderedIndex),
    Vector(Box<Vectors>),
}

pub struct Index {
    definition: Arc<Definition>,
    pub(crate) records: Slab<Record>,
    /// Parallel to `records`.
    norms: Paged<Norms>,
    /// The hash of each key with its document. Unlike a hash table, this set is never rehashed.
    key_hashes: SortedSet<(u32, DocId)>,
    hasher: RandomState,
    pub(crate) words: Dictionary,
    /// Parallel to the fields of the definition.
    fields: Vec<FieldIndex>,
    /// The documents that lack an `INDEXMISSING` field, keyed by the field's position.
    missing: OrderedIndex,
    deadlines: Deadlines,
    /// The documents whose vectors a backfill has not all inserted yet. Queries skip them.
    pending: BTreeMap<DocId, PendingVectors>,
    /// False if no vector field has stale vectors.
    has_stale_vectors: bool,
    /// The weight of each TEXT field, by ordinal.
    pub(crate) text_weights: Vec<f64>,
    totals: Totals,
    failures: Failures,
    field_failures: Vec<Failures>,
}

/// Sums over all records.
#[derive(Default)]
struct Totals {
    /// In 1/1024 of a word. Floating-point sums would drift as documents come and go.
    length: u128,
    postings: usize,
    occurrences: usize,
    /// The keys and entries.
    record_bytes: usize,
    occurrence_bytes: usize,
    sort_value_bytes: usize,
}

impl Totals {
    const LENGTH_SCALE: f64 = 1_024.0;
}

impl Index {
    pub fn new(definition: Arc<Definition>) -> Self {
        let fields = definition.fields.iter().map(|field| match &field.kind {
            FieldKind::Text { .. } => FieldIndex::Text,
            FieldKind::Tag { .. } => FieldIndex::Tag(Dictionary::default()),
            FieldKind::Numeric | FieldKind::Geo => FieldIndex::Ordered(SortedSet::Empty),
            FieldKind::Vector(vector) => FieldIndex::Vector(Box::new(Vectors::new(vector.params))),
        });
        let text_weights = definition.fields.iter().filter_map(|field| match field.kind {
            FieldKind::Text { weight, .. } => Some(weight),
            _ => None,
        });
        Self {
            records: Slab::default(),
            norms: Paged::default(),
            key_hashes: SortedSet::Empty,
            hasher: RandomState::new(),
            words: Dictionary::default(),
            fields: fields.collect(),
            missing: SortedSet::Empty,
            deadlines: Deadlines::default(),
            pending: BTreeMap::new(),
            has_stale_vectors: false,
            text_weights: text_weights.collect(),
            totals: Totals::default(),
            failures: Failures::default(),
            field_failures: vec![Failures::default(); definition.fields.len()],
            definition,
        }
    }

    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().map(|(_, record)| &*record.key)
    }

    /// The key of a document, or an empty slice if the ID is not in use.
    pub fn key(&self, doc: DocId) -> &[u8] {
        self.records.get(doc).map_or(&[], |record| &record.key)
    }

    /// The value of the SORTABLE field at position `field` of the schema, if the document has one.
    pub fn sort_value(&self, doc: DocId, field: usize) -> Option<&SortValue> {
        let values = &self.records.get(doc)?.sort_values;
        let position = values.binary_search_by_key(&field, |(field, _)| usize::from(*field)).ok()?;
        Some(&values[position].1)
    }

    /// The distinct values of a TAG field in the visible documents, in ascending order.
    pub fn tag_values(
        &self,
        field: &[u8],
        documents: &dyn Documents,
        budget: &mut Budget,
    ) -> Result<Vec<Vec<u8>>> {
        let unknown = || Error::invalid(format!("No such field `{}`", excerpt(field)));
        let (position, _) = self.definition.field(field).ok_or_else(unknown)?;
        let FieldIndex::Tag(tags) = &self.fields[position] else {
            return Err(Error::invalid(format!("Not a tag field: `{}`", excerpt(field))));
        };
        let (mut values, has_invisible) = (Vec::new(), documents.has_invisible());
        for (tag, id) in tags.with_prefix(b"") {
            for posting in tags.postings(id).blocks().flatten() {
                budget.charge(1 + tag.len() / 256)?;
                if !has_invisible || documents.is_visible(self.key(posting.doc)) {
                    values.push(tag.to_vec());
                    break;
                }
            }
        }
        Ok(values)
    }

    /// An estimate of the allocated memory. Its cost does not depend on the number of documents.
    pub fn memory_bytes(&self) -> usize {
        self.sizes().iter().sum()
    }

    /// Frees about `budget` allocations of each structure, and returns true if the rest is cheap to drop.
    /// After the first call, the index may only be freed further or dropped.
    pub fn free_step(&mut self, budget: usize) -> bool {
        let budget = budget.max(2);
        (0..budget).any(|_| self.records.drain_one().is_none())
            && self.key_hashes.free_blocks(budget) < budget
            && self.missing.free_blocks(budget) < budget
            && self.deadlines.free_step(budget)
            && self.norms.free_step(budget)
            && self.words.free_step(budget)
            && self.fields.last_mut().is_none_or(|field| match field {
                FieldIndex::Text => true,
                FieldIndex::Tag(tags) => tags.free_step(budget),
                FieldIndex::Ordered(ordered) => ordered.free_blocks(budget) < budget,
                FieldIndex::Vector(vectors) => vectors.free_step(budget),
            })
            && self.fields.pop().is_none()
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<DocId> {
        self.find_hashed(key, self.hash(key))
    }

    #[inline]
    pub(crate) fn norms(&self, doc: DocId) -> Norms {
        self.norms.get(doc as usize)
    }

    pub(crate) fn tags(&self, field: u16) -> Option<&Dictionary> {
        if let FieldIndex::Tag(tags) = self.fields.get(usize::from(field))? { Some(tags) } else { None }
    }

    pub(crate) fn vectors(&self, field: u16) -> Option<&Vectors> {
        if let FieldIndex::Vector(vectors) = self.fields.get(usize::from(field))? {
            Some(vectors)
        } else {
            None
        }
    }

    /// The entries of a numeric or geo field, or of [`Entry::MISSING`], within an inclusive range of keys.
    pub(crate) fn key_range(
        &self,
        field: u16,
        (min, max): (u64, u64),
    ) -> impl Iterator<Item = &[OrderedEntry]> {
        let ordered = match self.fields.get(usize::from(field)) {
            Some(FieldIndex::Ordered(ordered)) => ordered,
            Some(_) => &SortedSet::Empty,
            None => &self.missing,
        };
        ordered.range(OrderedEntry { key: min, doc: 0 }, OrderedEntry { key: max, doc: DocId::MAX })
    }

    /// The mean of the weighted number of words per document.
    pub(crate) fn average_length(&self) -> f64 {
        self.totals.length as f64 / Totals::LENGTH_SCALE / self.len().max(1) as f64
    }

    /// The frequency with which a term is scored, given the sum of the weights of its occurrences.
    #[inline]
    pub(crate) fn scored_frequency(&self, weighted: f64) -> f64 {
        if self.definition.storage.no_frequencies { 1.0 } else { weighted }
    }

    fn hash(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    fn find_hashed(&self, key: &[u8], hash: u32) -> Option<DocId> {
        let same_hash = self.key_hashes.range((hash, 0), (hash, DocId::MAX)).flatten();
        same_hash.map(|&(_, doc)| doc).find(|&doc| self.key(doc) == key)
    }
}

/// The memory that an allocation occupies, including the header and padding of `malloc`.
fn allocation_bytes(size: usize) -> usize {
    if size == 0 { 0 } else { (size + 8).next_multiple_of(16) }
}
