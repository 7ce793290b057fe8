//! Reproduces stored values from a record, which is several times faster than a lookup in the keyspace.
//!
//! A field of a document is *verbatim* if it holds one number, or one tag that differs from its term at most by
//! ASCII capitals. An absent hash field is also verbatim.

use super::keys::key_number;
use super::{DocId, FieldIndex, Index, TermId};

/// The stored value of a verbatim field.
pub(crate) enum Verbatim<'a> {
    Absent,
    Number(f64),
    Tag(SpelledTag<'a>),
}

pub(crate) struct SpelledTag<'a> {
    term: &'a [u8],
    capitals: u32,
}

impl SpelledTag<'_> {
    /// Replaces the contents of `out` with the stored text.
    pub(crate) fn write_to(&self, out: &mut Vec<u8>) {
        out.clear();
        out.extend_from_slice(self.term);
        let mut capitals = self.capitals;
        while capitals != 0 {
            out[capitals.trailing_zeros() as usize].make_ascii_uppercase();
            capitals &= capitals - 1;
        }
    }
}

/// Returns one bit for each byte of `term` that is in upper case in `text`, if these are the only differences.
pub(super) fn capitals(text: &[u8], term: &[u8]) -> Option<u32> {
    if text.len() != term.len() {
        return None;
    }
    let mut differences = text.iter().zip(term).zip(0..).filter(|((stored, indexed), _)| stored != indexed);
    differences.try_fold(0, |bits, ((stored, indexed), position)| {
        1_u32.checked_shl(position).filter(|_| *stored == indexed.to_ascii_uppercase()).map(|bit| bits | bit)
    })
}

impl Index {
    /// The value of the field at position `field`, if the field is verbatim.
    pub(crate) fn verbatim(&self, doc: DocId, field: u16) -> Option<Verbatim<'_>> {
        let record = self.records.get(doc)?;
        if record.verbatim_fields.unbounded_shr(field.into()) & 1 == 0 {
            return None;
        }
        let value = record.values(field).next();
        Some(match (value, &self.fields[usize::from(field)]) {
            (None, _) => Verbatim::Absent,
            (Some(value), FieldIndex::Tag(tags)) => {
                Verbatim::Tag(SpelledTag { term: tags.text(value as TermId), capitals: (value >> 32) as u32 })
            }
            (Some(key), _) => Verbatim::Number(key_number(key)),
        })
    }

    /// Loads a document's entries into the CPU cache. The cache misses of consecutive calls overlap.
    pub(crate) fn prefetch_values(&self, doc: DocId) {
        if let Some(record) = self.records.get(doc) {
            std::hint::black_box(record.entries.first().map(|entry| entry.field));
            std::hint::black_box(record.sort_values.first().map(|(field, _)| *field));
        }
    }
}
