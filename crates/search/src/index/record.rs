//! The forward index: what one document contributes to an index.
//!
//! A record lets a document be removed without its old value, and lets a query test a candidate without
//! reading posting lists. Word positions are stored only here.

use super::allocation_bytes;
use super::term_table::TermId;

/// The positions of a document's words must be below this number.
pub(super) const POSITION_LIMIT: u32 = 1 << 24;

/// The value of a SORTABLE field. Text is in lower case unless the field is `UNF`.
#[derive(Clone, Debug, PartialEq)]
pub enum SortValue {
    Number(f64),
    Text(Box<[u8]>),
}

/// A value of a field: the key of a number or a point, or a tag. A tag has its term ID in the low 32 bits, and
/// in the high bits the positions of the capital letters in a [verbatim](Record::verbatim_fields) field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(2))]
pub(crate) struct Entry {
    pub field: u16,
    pub value: u64,
}

impl Entry {
    /// The pseudo-field whose values are the positions of the `INDEXMISSING` fields that a document lacks.
    pub(crate) const MISSING: u16 = u16::MAX;
}

/// A word or a stem at a position in a TEXT field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Occurrence {
    pub term: TermId,
    position_and_field: u32,
}

impl Occurrence {
    pub(crate) fn new(term: TermId, position: u32, text_field: u8) -> Self {
        Self { term, position_and_field: position << 8 | u32::from(text_field) }
    }

    /// An integer with the order of the occurrences, which sorts faster.
    pub(super) fn sort_key(self) -> u64 {
        u64::from(self.term) << 32 | u64::from(self.position_and_field)
    }

    pub(crate) fn position(self) -> u32 {
        self.position_and_field >> 8
    }

    /// The ordinal among the TEXT fields.
    pub(crate) fn text_field(self) -> u8 {
        self.position_and_field as u8
    }
}

#[derive(Default)]
pub(crate) struct Record {
    pub key: Box<[u8]>,
    /// Sorted, without duplicates.
    pub entries: Box<[Entry]>,
    /// Sorted by term, then by position.
    pub occurrences: Box<[Occurrence]>,
    /// Sorted by field.
    pub sort_values: Box<[(u16, SortValue)]>,
    /// One bit for each of the first fields, set if `entries` can reproduce its value. See `verbatim.rs`.
    pub verbatim_fields: u64,
}

/// The properties of a document that scoring reads for every match. They are stored densely.
#[derive(Clone, Copy, Default)]
pub(crate) struct Norms {
    pub score: f64,
    /// The number of words, each multiplied by the weight of its field.
    pub length: f32,
    /// The highest weighted frequency of a term.
    pub frequency_max: f32,
}

impl Record {
    pub(crate) fn values(&self, field: u16) -> impl Iterator<Item = u64> {
        let start = self.entries.partition_point(|entry| entry.field < field);
        self.entries[start..].iter().take_while(move |entry| entry.field == field).map(|entry| entry.value)
    }

    pub(crate) fn occurrences_of(&self, term: TermId) -> &[Occurrence] {
        let rest = &self.occurrences[self.occurrences.partition_point(|other| other.term < term)..];
        &rest[..rest.partition_point(|other| other.term == term)]
    }

    /// The occurrences, grouped by term.
    pub(crate) fn terms(&self) -> impl Iterator<Item = &[Occurrence]> {
        self.occurrences.chunk_by(|left, right| left.term == right.term)
    }

    /// Counts the items of [`Self::terms`] without unpredictable branches.
    pub(super) fn term_count(&self) -> usize {
        let repeats = self.occurrences.windows(2).filter(|pair| pair[0].term == pair[1].term);
        self.occurrences.len() - repeats.count()
    }

    pub(crate) fn sort_value_bytes(&self) -> usize {
        let text_bytes = |(_, value): &(u16, SortValue)| match value {
            SortValue::Number(_) => 0,
            SortValue::Text(text) => allocation_bytes(text.len()),
        };
        allocation_bytes(size_of_val(&*self.sort_values))
            + self.sort_values.iter().map(text_bytes).sum::<usize>()
    }
}
