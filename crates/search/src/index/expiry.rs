//! The expiry times of indexed hash fields.
//!
//! A field stays in the index until the keyspace deletes it, which can be long after it has expired. Each field
//! with a TTL therefore has an entry in the pseudo-field [`Entry::EXPIRY`], by which queries ignore it in time.

use super::{DocId, Entry, Index, Record};
use crate::definition::FieldKind;

const FIELD_BITS: u32 = u16::BITS;
/// Later times, after the year 10000, are all equal.
const EXPIRY_MS_MAX: i64 = (1 << (u64::BITS - FIELD_BITS)) - 1;

/// The value of an entry: the Unix time in milliseconds, followed by the position of the field.
pub(super) fn expiry_key(expiry_ms: i64, field: u16) -> u64 {
    (expiry_ms.clamp(0, EXPIRY_MS_MAX) as u64) << FIELD_BITS | u64::from(field)
}

impl Record {
    fn expired_fields(&self, now_ms: i64) -> impl Iterator<Item = u16> {
        let key_max = expiry_key(now_ms, u16::MAX);
        self.values(Entry::EXPIRY).take_while(move |&key| key <= key_max).map(|key| key as u16)
    }
}

impl Index {
    /// The range of the keys of [`Entry::EXPIRY`] that have expired at `now_ms`.
    pub(crate) fn expired_keys(now_ms: i64) -> (u64, u64) {
        (0, expiry_key(now_ms, u16::MAX))
    }

    #[inline]
    pub(crate) fn has_field_expired(&self, doc: DocId, field: u16, now_ms: i64) -> bool {
        !self.expiries.is_empty()
            && self.records.get(doc).is_some_and(|record| record.expired_fields(now_ms).any(|id| id == field))
    }

    /// The words and entries that a record would have without its expired fields, or `None` if it has none.
    pub(crate) fn without_expired_fields(&self, record: &Record, now_ms: i64) -> Option<Record> {
        if self.expiries.is_empty() {
            return None;
        }
        record.expired_fields(now_ms).next()?;
        let mut expired: Vec<_> = record.expired_fields(now_ms).collect();
        expired.sort_unstable();
        let is_expired = |field: u16| expired.binary_search(&field).is_ok();
        let mut entries: Vec<_> =
            record.entries.iter().copied().filter(|entry| !is_expired(entry.field)).collect();
        let (mut text_field, mut expired_text_fields) = (0, 0_u128);
        for (field, id) in self.definition.fields.iter().zip(0..) {
            if field.indexes_missing && is_expired(id) {
                entries.push(Entry { field: Entry::MISSING, value: id.into() });
            }
            if matches!(field.kind, FieldKind::Text { .. }) {
                expired_text_fields |= u128::from(is_expired(id)) << text_field;
                text_field += 1;
            }
        }
        entries.sort_unstable();
        let occurrences = record.occurrences.iter().copied();
        let occurrences = occurrences.filter(|found| expired_text_fields >> found.text_field() & 1 == 0);
        Some(Record { entries: entries.into(), occurrences: occurrences.collect(), ..Record::default() })
    }
}
