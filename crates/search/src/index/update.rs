//! Applies the change of one key to an index.

use std::sync::Arc;

use pycluster_vector::Vector;

use super::expiry::ExpiryRecorder;
use super::extract::{Extracted, Failure, Tag, Word, extract};
use super::{
    DocId, Entry, FieldIndex, Index, Norms, Occurrence, OrderedEntry, Posting, Record, TermId, Totals,
    allocation_bytes,
};
use crate::definition::{Field, FieldKind};
use crate::document::Document;

/// The terms of this many words are loaded into the CPU cache together.
const PREFETCHED_WORDS_MAX: usize = 128;

impl Index {
    /// Makes the index reflect the current value of `key`. The caller checks the key's prefix.
    ///
    /// `None` or a document that the definition does not accept removes the key. So does an invalid value,
    /// which also counts as an indexing failure. Only the values that changed are reindexed.
    pub fn update(&mut self, key: &[u8], document: Option<Document<'_>>) {
        let extracted = self.extract(key, document);
        self.apply(key, extracted);
    }

    /// Reads the values of a document, and records its deadline and a failure.
    pub(super) fn extract(&mut self, key: &[u8], document: Option<Document<'_>>) -> Option<Extracted> {
        let Some(Document::Hash(hash)) = document else {
            self.deadlines.set(key, None);
            return self.read_values(key, document);
        };
        let recorder = ExpiryRecorder::new(hash);
        let extracted = self.read_values(key, Some(Document::Hash(&recorder)));
        self.deadlines.set(key, recorder.earliest_ms.get());
        extracted
    }

    fn read_values(&mut self, key: &[u8], document: Option<Document<'_>>) -> Option<Extracted> {
        let document = document.filter(|document| self.definition.accepts(key, *document));
        match document.map(|document| extract(&self.definition, document)) {
            Some(Ok(extracted)) => Some(extracted),
            Some(Err(Failure { field, message })) => {
                self.failures.record(key, &message);
                self.field_failures[field].record(key, &message);
                None
            }
            None => None,
        }
    }

    pub(super) fn apply(&mut self, key: &[u8], extracted: Option<Extracted>) {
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
                self.norms.truncate(self.records.id_limit());
            }
        }
    }

    fn replace(&mut self, doc: DocId, mut extracted: Extracted) {
        self.set_vectors(doc, std::mem::take(&mut extracted.vectors));
        let mut new = self.build_record(&mut extracted);
        let weight = |occurrence: &Occurrence| self.text_weights[usize::from(occurrence.text_field())];
        let frequencies = new.terms().map(|occurrences| occurrences.iter().map(weight).sum::<f64>());
        let frequency_max = frequencies.fold(0.0, f64::max) as f32;
        let norms = Norms { score: extracted.score, length: extracted.length as f32, frequency_max };
        let old_norms = self.norms.replace(doc as usize, norms);
        let Some(old) = self.records.get_mut(doc).map(std::mem::take) else { return };
        self.replace_entries(doc, &old, &new);
        self.replace_words(doc, &old, &new);
        self.totals.replace(&Totals::of(&old, old_norms), &Totals::of(&new, norms));
        new.key = old.key;
        if let Some(record) = self.records.get_mut(doc) {
            *record = new;
        }
    }

    fn set_vectors(&mut self, doc: DocId, vectors: Vec<(u16, Vector)>) {
        self.pending.remove(&doc);
        let mut vectors = vectors.into_iter().peekable();
        for (position, field) in self.fields.iter_mut().enumerate() {
            if let FieldIndex::Vector(index) = field {
                let next = || vectors.next_if(|(field, _)| usize::from(*field) == position);
                index.set(doc, std::iter::from_fn(next).map(|(_, vector)| vector));
                self.has_stale_vectors |= index.has_stale();
            }
        }
    }

    /// Replaces words and tags with term IDs. The record has no key yet.
    fn build_record(&mut self, extracted: &mut Extracted) -> Record {
        let Extracted { strings, tags, entries, .. } = extracted;
        for &Tag { field, ref text, capitals } in tags.iter() {
            if let FieldIndex::Tag(dictionary) = &mut self.fields[usize::from(field)] {
                let id = dictionary.intern(&strings[text.clone()]);
                entries.push(Entry { field, value: u64::from(capitals) << 32 | u64::from(id) });
            }
        }
        entries.sort_unstable();
        entries.dedup();
        // The vectors are copied, because shrinking them in place would leave fragments in the allocator.
        Record {
            entries: extracted.entries[..].into(),
            occurrences: self.intern_words(extracted)[..].into(),
            sort_values: std::mem::take(&mut extracted.sort_values).into(),
            verbatim_fields: extracted.verbatim_fields,
            ..Record::default()
        }
    }

    /// Returns the sorted occurrences of the words and of their stems.
    fn intern_words(&mut self, extracted: &Extracted) -> Vec<Occurrence> {
        let text_of = |word: &Word| &extracted.strings[word.text.clone()];
        let mut occurrences = Vec::with_capacity(2 * extracted.words.len());
        for batch in extracted.words.chunks(PREFETCHED_WORDS_MAX) {
            for (word, hash) in batch.iter().zip(self.words.prepare(batch.iter().map(text_of))) {
                let id = self.words.intern_hashed(text_of(word), hash);
                occurrences.push(Occurrence::new(id, word.position, word.text_field));
                let stem = || extracted.language.distinct_stem_term(text_of(word));
                let stem_id = if !word.is_stemmed {
                    None
                } else if extracted.language == self.definition.language {
                    self.words.intern_stem(id, stem)
                } else {
                    stem().map(|stem| self.words.intern(&stem))
                };
                occurrences.extend(stem_id.map(|id| Occurrence::new(id, word.position, word.text_field)));
            }
        }
        occurrences.sort_unstable_by_key(|occurrence| occurrence.sort_key());
        occurrences
    }

    fn replace_words(&mut self, doc: DocId, old: &Record, new: &Record) {
        let posting = |occurrences: &[Occurrence]| (occurrences[0].term, Posting::of_word(doc, occurrences));
        let (mut added, mut removed) = (Vec::with_capacity(new.occurrences.len()), Vec::new());
        for_each_change(old.terms().map(posting), new.terms().map(posting), |change, is_added| {
            if is_added { added.push(change) } else { removed.push(change) }
        });
        for batch in added.chunks(PREFETCHED_WORDS_MAX) {
            self.words.prefetch_postings(batch.iter().map(|&(term, _)| term));
            batch.iter().for_each(|&(term, posting)| self.words.add(term, posting));
        }
        // Removals come last, because they delete a term that has no postings.
        removed.into_iter().for_each(|(term, posting)| self.words.remove(term, posting));
    }

    fn replace_entries(&mut self, doc: DocId, old: &Record, new: &Record) {
        let definition = Arc::clone(&self.definition);
        let without_capitals = |&entry: &Entry| match definition.fields.get(usize::from(entry.field)) {
            Some(Field { kind: FieldKind::Tag { .. }, .. }) => {
                Entry { value: (entry.value as TermId).into(), ..entry }
            }
            _ => entry,
        };
        let (old, new) = (old.entries.iter().map(without_capitals), new.entries.iter().map(without_capitals));
        for_each_change(old, new, |entry, is_added| self.change_entry(doc, entry, is_added));
    }

    fn change_entry(&mut self, doc: DocId, Entry { field, value }: Entry, is_added: bool) {
        let ordered = match self.fields.get_mut(usize::from(field)) {
            Some(FieldIndex::Tag(tags)) if is_added => {
                return tags.add(value as TermId, Posting::of_tag(doc));
            }
            Some(FieldIndex::Tag(tags)) => return tags.remove(value as TermId, Posting::of_tag(doc)),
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
    fn of(record: &Record, norms: Norms) -> Self {
        Self {
            length: (f64::from(norms.length) * Self::LENGTH_SCALE) as u128,
            postings: record.entries.len() + record.term_count(),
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
