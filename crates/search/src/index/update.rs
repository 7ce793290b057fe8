//! Applies the change of one key to an index.

use pycluster_vector::Vector;

use super::extract::{Extracted, Failure, extract};
use super::{
    DocId, Entry, FieldIndex, Index, Occurrence, OrderedEntry, Record, TermId, Totals, allocation_bytes,
};
use crate::document::Document;

impl Index {
    /// Makes the index reflect the current value of `key`. The caller checks the key's prefix.
    ///
    /// `None` or a document that the definition does not accept removes the key. So does an invalid value,
    /// which also counts as an indexing failure. Only the values that changed are reindexed.
    pub fn update(&mut self, key: &[u8], document: Option<Document<'_>>) {
        let document = document.filter(|document| self.definition.accepts(key, *document));
        let extracted = match document.map(|document| extract(&self.definition, document)) {
            Some(Ok(extracted)) => Some(extracted),
            Some(Err(Failure { field, message })) => {
                self.failures.record(key, &message);
                self.field_failures[field].record(key, &message);
                None
            }
            None => None,
        };
        let hash = self.hash(key);
        match (self.find_hashed(key, hash), extracted) {
            (None, None) => {}
            (Some(doc), Some(extracted)) => self.replace(doc, extracted),
            (None, Some(extracted)) => {
                let doc = self.records.insert(Record { key: key.into(), ..Record::default() });
                self.key_hashes.insert((hash, doc));
                self.totals.record_bytes += allocation_bytes(key.len());
                self.replace(doc, extracted);
            }
            (Some(doc), None) => {
                self.replace(doc, Extracted::default());
                self.totals.record_bytes -= allocation_bytes(key.len());
                self.key_hashes.remove((hash, doc));
                self.records.remove(doc);
            }
        }
    }

    fn replace(&mut self, doc: DocId, mut extracted: Extracted) {
        self.set_vectors(doc, std::mem::take(&mut extracted.vectors));
        let mut new = self.build_record(extracted);
        let Some(old) = self.records.get_mut(doc).map(std::mem::take) else { return };
        for_each_change(old.entries.iter().copied(), new.entries.iter().copied(), |entry, is_added| {
            self.change_entry(doc, entry, is_added);
        });
        let term = |occurrences: &[Occurrence]| occurrences[0].term;
        for_each_change(old.terms().map(term), new.terms().map(term), |term, is_added| {
            if is_added { self.words.add(term, doc) } else { self.words.remove(term, doc) }
        });
        self.totals.replace(&Totals::of(&old), &Totals::of(&new));
        new.key = old.key;
        if let Some(record) = self.records.get_mut(doc) {
            *record = new;
        }
    }

    fn set_vectors(&mut self, doc: DocId, vectors: Vec<(u16, Vector)>) {
        let mut vectors = vectors.into_iter().peekable();
        for (position, field) in self.fields.iter_mut().enumerate() {
            if let FieldIndex::Vector(index) = field {
                let next = || vectors.next_if(|(field, _)| usize::from(*field) == position);
                index.set(doc, std::iter::from_fn(next).map(|(_, vector)| vector));
            }
        }
    }

    /// Replaces words and tags with term IDs. The record has no key yet.
    fn build_record(&mut self, extracted: Extracted) -> Record {
        let Extracted { strings, words, tags, mut entries, .. } = extracted;
        for (field, text) in tags {
            if let FieldIndex::Tag(dictionary) = &mut self.fields[usize::from(field)] {
                entries.push(Entry { field, value: dictionary.intern(&strings[text]).into() });
            }
        }
        entries.sort_unstable();
        entries.dedup();
        let mut occurrences: Box<[_]> = (words.iter())
            .map(|word| {
                Occurrence::new(
                    self.words.intern(&strings[word.text.clone()]),
                    word.position,
                    word.text_field,
                )
            })
            .collect();
        occurrences.sort_unstable();
        // `entries` is copied, because shrinking it in place would leave a fragment in the allocator.
        let mut record = Record {
            entries: entries[..].into(),
            occurrences,
            sort_values: extracted.sort_values.into(),
            score: extracted.score,
            length: extracted.length as f32,
            ..Record::default()
        };
        let weight = |occurrence: &Occurrence| self.text_weights[usize::from(occurrence.text_field())];
        let frequencies = record.terms().map(|occurrences| occurrences.iter().map(weight).sum::<f64>());
        record.frequency_max = frequencies.fold(0.0, f64::max) as f32;
        record
    }

    fn change_entry(&mut self, doc: DocId, Entry { field, value }: Entry, is_added: bool) {
        let ordered = match self.fields.get_mut(usize::from(field)) {
            Some(FieldIndex::Tag(tags)) if is_added => return tags.add(value as TermId, doc),
            Some(FieldIndex::Tag(tags)) => return tags.remove(value as TermId, doc),
            Some(FieldIndex::Ordered(ordered)) => ordered,
            Some(FieldIndex::Text | FieldIndex::Vector(_)) => return,
            None => &mut self.missing,
        };
        let entry = OrderedEntry { key: value, doc };
        if is_added { ordered.insert(entry) } else { ordered.remove(entry) }
    }
}

impl Totals {
    /// The contribution of one record, without its key.
    fn of(record: &Record) -> Self {
        Self {
            length: (f64::from(record.length) * Self::LENGTH_SCALE) as u128,
            postings: record.entries.len() + record.terms().count(),
            occurrences: record.occurrences.len(),
            record_bytes: allocation_bytes(size_of_val(&*record.entries)),
            occurrence_bytes: allocation_bytes(size_of_val(&*record.occurrences)),
            sort_value_bytes: record.sort_value_bytes(),
        }
    }

    fn replace(&mut self, old: &Self, new: &Self) {
        self.length = self.length - old.length + new.length;
        self.postings = self.postings - old.postings + new.postings;
        self.occurrences = self.occurrences - old.occurrences + new.occurrences;
        self.record_bytes = self.record_bytes - old.record_bytes + new.record_bytes;
        self.occurrence_bytes = self.occurrence_bytes - old.occurrence_bytes + new.occurrence_bytes;
        self.sort_value_bytes = self.sort_value_bytes - old.sort_value_bytes + new.sort_value_bytes;
    }
}

/// Calls `change` for each item that is in only one of two ascending sequences, with true if that is `new`.
fn for_each_change<T: Ord>(
    old: impl Iterator<Item = T>,
    new: impl Iterator<Item = T>,
    mut change: impl FnMut(T, bool),
) {
    let mut old = old.peekable();
    for item in new {
        while let Some(removed) = old.next_if(|other| *other < item) {
            change(removed, false);
        }
        if old.next_if_eq(&item).is_none() {
            change(item, true);
        }
    }
    old.for_each(|removed| change(removed, false));
}
