//! An inverted index: terms and the documents that contain them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::slab::Slab;
use super::sorted_set::SortedSet;
use super::{DocId, allocation_bytes};

pub(crate) type TermId = u32;

/// The mean cost of an entry of `Dictionary::ids`, whose nodes are a little more than half full.
const ID_ENTRY_BYTES: usize = 38;

/// The words of all TEXT fields, or the values of one TAG field. A term exists while a document contains it.
#[derive(Default)]
pub(crate) struct Dictionary {
    ids: BTreeMap<Arc<[u8]>, TermId>,
    terms: Slab<Term>,
    term_bytes: usize,
    /// The posting list that [`Self::free_step`] is freeing.
    draining: SortedSet<DocId>,
}

struct Term {
    text: Arc<[u8]>,
    postings: SortedSet<DocId>,
}

impl Dictionary {
    pub(crate) fn len(&self) -> usize {
        self.terms.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.term_bytes + self.terms.heap_bytes()
    }

    pub(crate) fn find(&self, text: &[u8]) -> Option<TermId> {
        self.ids.get(text).copied()
    }

    pub(crate) fn postings(&self, id: TermId) -> &SortedSet<DocId> {
        self.terms.get(id).map_or(&SortedSet::Empty, |term| &term.postings)
    }

    /// The terms that start with `prefix`, in ascending order.
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a [u8], TermId)> {
        let terms = self.ids.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        terms.map(|(text, &id)| (&**text, id)).take_while(move |(text, _)| text.starts_with(prefix))
    }

    /// Finds or creates a term. The caller must then add a document to it.
    pub(crate) fn intern(&mut self, text: &[u8]) -> TermId {
        self.find(text).unwrap_or_else(|| {
            let text = Arc::<[u8]>::from(text);
            self.term_bytes += text_bytes(&text);
            let id = self.terms.insert(Term { text: text.clone(), postings: SortedSet::Empty });
            self.ids.insert(text, id);
            id
        })
    }

    pub(crate) fn add(&mut self, id: TermId, doc: DocId) {
        let Some(term) = self.terms.get_mut(id) else { return };
        self.term_bytes -= term.postings.heap_bytes();
        term.postings.insert(doc);
        self.term_bytes += term.postings.heap_bytes();
    }

    pub(crate) fn remove(&mut self, id: TermId, doc: DocId) {
        let Some(term) = self.terms.get_mut(id) else { return };
        self.term_bytes -= term.postings.heap_bytes();
        term.postings.remove(doc);
        self.term_bytes += term.postings.heap_bytes();
        if term.postings.is_empty() {
            self.term_bytes -= text_bytes(&term.text);
            self.ids.remove(&term.text);
            self.terms.remove(id);
        }
    }

    /// Frees about `budget` allocations. Returns true if the rest is cheap to drop.
    pub(crate) fn free_step(&mut self, mut budget: usize) -> bool {
        while budget > 0 {
            budget -= self.draining.free_blocks(budget - 1) + 1;
            if budget > 0 && self.ids.pop_last().is_none() {
                let Some(term) = self.terms.drain_one() else { return true };
                self.draining = term.postings;
            }
        }
        false
    }
}

/// The memory of a term's text, with the two reference counts of its `Arc` and its B-tree entry.
fn text_bytes(text: &[u8]) -> usize {
    allocation_bytes(2 * size_of::<usize>() + text.len()) + ID_ENTRY_BYTES
}
