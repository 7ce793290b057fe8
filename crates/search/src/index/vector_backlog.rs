//! Spreads the graph updates for a document with many vectors over many steps. Each takes about a millisecond.

use pycluster_vector::Vector;

use super::{DocId, FieldIndex, Index, allocation_bytes};
use crate::document::Document;

/// The vectors that remain to be inserted for a document, with their fields.
pub(super) type PendingVectors = std::vec::IntoIter<(u16, Vector)>;

impl Index {
    /// Like [`Self::update`] for a key that is not indexed yet, but inserts at most one vector. A document with
    /// more vectors is invisible until [`Self::insert_pending_vector`] has inserted them.
    pub fn backfill(&mut self, key: &[u8], document: Option<Document<'_>>) {
        let mut extracted = self.extract(key, document);
        let deferred = extracted.as_mut().filter(|extracted| extracted.vectors.len() > 1);
        let vectors = deferred.map(|extracted| std::mem::take(&mut extracted.vectors));
        self.apply(key, extracted);
        if let Some(vectors) = vectors
            && let Some(doc) = self.find(key)
        {
            self.pending.insert(doc, vectors.into_iter());
        }
    }

    pub fn has_pending_vectors(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Inserts one vector that [`Self::backfill`] has deferred. Returns false if there is none.
    pub fn insert_pending_vector(&mut self) -> bool {
        let Some(mut entry) = self.pending.first_entry() else { return false };
        if let Some((field, vector)) = entry.get_mut().next()
            && let FieldIndex::Vector(vectors) = &mut self.fields[usize::from(field)]
        {
            vectors.push(*entry.key(), vector);
        }
        if entry.get().as_slice().is_empty() {
            entry.remove();
        }
        true
    }

    /// Returns false if [`Self::remove_stale_vector`] has no work.
    pub fn has_stale_vectors(&self) -> bool {
        self.has_stale_vectors
    }

    /// Removes one of the vectors that a removed or shrunk document has left in a graph.
    pub fn remove_stale_vector(&mut self) {
        self.has_stale_vectors = self.fields.iter_mut().any(|field| match field {
            FieldIndex::Vector(vectors) => vectors.remove_stale(),
            _ => false,
        });
    }

    pub(crate) fn is_pending(&self, doc: DocId) -> bool {
        self.pending.contains_key(&doc)
    }

    /// An estimate that takes the size of each document's next vector for all of its vectors.
    pub(super) fn pending_vector_bytes(&self) -> usize {
        let bytes = |pending: &PendingVectors| {
            let vectors = self.vectors(pending.as_slice().first()?.0)?;
            Some(
                pending.len()
                    * (size_of::<(u16, Vector)>() + allocation_bytes(vectors.params().blob_bytes())),
            )
        };
        self.pending.values().filter_map(bytes).sum()
    }
}
