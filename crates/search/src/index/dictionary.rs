//! An inverted index: terms and the documents that contain them.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::DocId;
use super::record::Occurrence;
use super::sorted_set::SortedSet;
use super::term_table::{TermHash, TermId, TermTable, TermText};

/// The mean cost of an entry of `Dictionary::sorted`, whose nodes are a little more than half full.
const SORTED_ENTRY_BYTES: usize = 54;

/// The words of all TEXT fields, or the values of one TAG field. A term exists while a document contains it,
/// or while it is the cached stem of another term.
#[derive(Default)]
pub(crate) struct Dictionary {
    terms: TermTable<TermState>,
    /// Serves patterns and `FT.TAGVALS`.
    sorted: BTreeMap<TermText, TermId>,
    term_bytes: usize,
    /// The posting list that [`Self::free_step`] is freeing.
    draining: SortedSet<Posting>,
}

#[derive(Default)]
struct TermState {
    postings: SortedSet<Posting>,
    stem: StemCache,
}

/// Stemming a word takes much longer than indexing it, so each word is stemmed only once.
#[derive(Clone, Copy, Default)]
enum StemCache {
    #[default]
    Unknown,
    /// The word is its own stem.
    Unchanged,
    Stem(TermId),
    /// The term is the cached stem of this many words. A stem is never a word, because of its marker.
    Referenced(u32),
}

/// A document that contains a term. It summarises the occurrences, so that most queries need no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(2))]
pub(crate) struct Posting {
    pub doc: DocId,
    text_field: u8,
    /// 0 if there is no summary.
    count: u8,
}

impl Posting {
    pub(super) fn of_tag(doc: DocId) -> Self {
        Self { doc, text_field: 0, count: 0 }
    }

    /// `occurrences` must not be empty.
    pub(super) fn of_word(doc: DocId, occurrences: &[Occurrence]) -> Self {
        let text_field = occurrences[0].text_field();
        let is_one_field = occurrences.iter().all(|other| other.text_field() == text_field);
        let count = u8::try_from(occurrences.len()).ok().filter(|_| is_one_field).unwrap_or(0);
        Self { doc, text_field, count }
    }

    /// The ordinal of a TEXT field and the number of occurrences, if there are few and all are in that field.
    pub(crate) fn summary(self) -> Option<(u8, u8)> {
        (self.count > 0).then_some((self.text_field, self.count))
    }
}

impl Dictionary {
    pub(crate) fn len(&self) -> usize {
        self.terms.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.term_bytes + self.terms.heap_bytes()
    }

    pub(crate) fn find(&self, text: &[u8]) -> Option<TermId> {
        self.terms.find(text, self.terms.hash(text))
    }

    pub(crate) fn text(&self, id: TermId) -> &[u8] {
        self.terms.get(id).map_or(&[], |term| term.text.bytes())
    }

    pub(crate) fn postings(&self, id: TermId) -> &SortedSet<Posting> {
        self.terms.get(id).map_or(&SortedSet::Empty, |term| &term.value.postings)
    }

    /// The postings of a term for the documents from `min` to `max`, both included.
    pub(crate) fn postings_between(
        &self,
        id: TermId,
        min: DocId,
        max: DocId,
    ) -> impl Iterator<Item = &[Posting]> {
        let max = Posting { doc: max, text_field: u8::MAX, count: u8::MAX };
        self.postings(id).range(Posting::of_tag(min), max)
    }

    /// The terms that start with `prefix`, in ascending order.
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a [u8], TermId)> {
        let terms = self.sorted.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        terms.map(|(text, &id)| (text.bytes(), id)).take_while(move |(text, _)| text.starts_with(prefix))
    }

    /// Returns the hashes for [`Self::intern_hashed`], and loads the terms into the CPU cache.
    pub(super) fn prepare<'a>(&self, texts: impl Iterator<Item = &'a [u8]>) -> Vec<TermHash> {
        let hashes = texts.map(|text| self.terms.hash(text));
        let hashes: Vec<_> = hashes.inspect(|&hash| self.terms.prefetch_bucket(hash)).collect();
        hashes.iter().for_each(|&hash| self.terms.prefetch_chain(hash));
        hashes
    }

    /// Finds or creates a term. The caller must then add a document to it.
    pub(super) fn intern(&mut self, text: &[u8]) -> TermId {
        self.intern_hashed(text, self.terms.hash(text))
    }

    pub(super) fn intern_hashed(&mut self, text: &[u8], hash: TermHash) -> TermId {
        self.terms.find(text, hash).unwrap_or_else(|| {
            let text = TermText::new(text);
            self.term_bytes += text.heap_bytes() + SORTED_ENTRY_BYTES;
            let id = self.terms.insert(text.clone(), hash, TermState::default());
            self.sorted.insert(text, id);
            id
        })
    }

    /// Interns the result of `stem` for a word, and caches it. All calls must use the same stemmer.
    pub(super) fn intern_stem(
        &mut self,
        word: TermId,
        stem: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Option<TermId> {
        match self.terms.get(word)?.value.stem {
            StemCache::Unchanged => return None,
            StemCache::Stem(id) => {
                self.terms.prefetch(id);
                return Some(id);
            }
            StemCache::Unknown | StemCache::Referenced(_) => {}
        }
        let id = stem().map(|text| self.intern(&text));
        if let Some(term) = id.and_then(|id| self.terms.value_mut(id)) {
            let count = if let StemCache::Referenced(count) = term.stem { count } else { 0 };
            term.stem = StemCache::Referenced(count + 1);
        }
        self.terms.value_mut(word)?.stem = id.map_or(StemCache::Unchanged, StemCache::Stem);
        id
    }

    /// Loads the ends of posting lists into the CPU cache. The cache misses of each pass overlap.
    pub(super) fn prefetch_postings(&self, ids: impl Iterator<Item = TermId> + Clone) {
        ids.clone().for_each(|id| self.postings(id).prefetch_header());
        ids.for_each(|id| self.postings(id).prefetch_end());
    }

    pub(super) fn add(&mut self, id: TermId, posting: Posting) {
        let Some(term) = self.terms.value_mut(id) else { return };
        self.term_bytes -= term.postings.heap_bytes();
        term.postings.insert(posting);
        self.term_bytes += term.postings.heap_bytes();
    }

    pub(super) fn remove(&mut self, id: TermId, posting: Posting) {
        let Some(term) = self.terms.value_mut(id) else { return };
        self.term_bytes -= term.postings.heap_bytes();
        term.postings.remove(posting);
        self.term_bytes += term.postings.heap_bytes();
        self.remove_if_unused(id);
    }

    /// Frees about `budget` allocations. Returns true if the rest is cheap to drop.
    pub(crate) fn free_step(&mut self, mut budget: usize) -> bool {
        while budget > 0 {
            budget -= self.draining.free_blocks(budget - 1) + 1;
            if budget > 0 && self.sorted.pop_last().is_none() {
                let Some(term) = self.terms.drain_one() else { return true };
                self.draining = term.value.postings;
            }
        }
        false
    }

    fn remove_if_unused(&mut self, id: TermId) {
        let is_unused =
            |term: &TermState| term.postings.is_empty() && !matches!(term.stem, StemCache::Referenced(1..));
        if !self.terms.get(id).is_some_and(|term| is_unused(&term.value)) {
            return;
        }
        let Some(term) = self.terms.remove(id) else { return };
        self.term_bytes -= term.text.heap_bytes() + SORTED_ENTRY_BYTES;
        self.sorted.remove(&term.text);
        if let StemCache::Stem(stem) = term.value.stem
            && let Some(TermState { stem: StemCache::Referenced(count), .. }) = self.terms.value_mut(stem)
        {
            *count -= 1;
            self.remove_if_unused(stem);
        }
    }
}
