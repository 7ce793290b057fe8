//! The vectors of one field. A JSON path can select several vectors from one document.

use std::collections::BTreeMap;

use pycluster_vector::{Filter, Interrupted, Vector, VectorIndex, VectorParams};

use super::DocId;
use super::slab::Slab;
use crate::{Budget, Error, Result};

/// The estimated cost of an entry in `Surplus::labels`.
const LABEL_LIST_BYTES: usize = 80;
/// The most vectors that one update removes from a graph. The others become stale.
const REMOVALS_PER_UPDATE_MAX: usize = 16;
/// The document of a stale vector.
const NO_DOC: DocId = DocId::MAX;

/// The distance to a document is the distance to its nearest vector.
pub(crate) struct Vectors {
    params: VectorParams,
    /// The first vector of each document, labelled with the document's ID.
    first: VectorIndex,
    surplus: Option<Box<Surplus>>,
}

/// The vectors after the first of each document.
struct Surplus {
    index: VectorIndex,
    /// The document of each label.
    docs: Slab<DocId>,
    labels: BTreeMap<DocId, Vec<u32>>,
    /// The labels of vectors that belong to no document, and await their removal in the background.
    stale: Vec<u32>,
}

impl Vectors {
    pub(crate) fn new(params: VectorParams) -> Self {
        Self { params, first: VectorIndex::new(params), surplus: None }
    }

    /// The number of documents that have a vector.
    pub(crate) fn len(&self) -> usize {
        self.first.len()
    }

    pub(crate) fn params(&self) -> &VectorParams {
        &self.params
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let surplus_bytes = |surplus: &Surplus| {
            surplus.index.memory_bytes()
                + surplus.docs.heap_bytes()
                + surplus.labels.len() * LABEL_LIST_BYTES
                + surplus.stale.capacity() * size_of::<u32>()
        };
        self.first.memory_bytes() + self.surplus.as_deref().map_or(0, surplus_bytes)
    }

    /// Replaces the vectors of `doc`. A vector that is unchanged keeps its label and its place in the graph.
    pub(crate) fn set(&mut self, doc: DocId, mut vectors: impl Iterator<Item = Vector>) {
        match vectors.next() {
            Some(vector) => self.first.insert(doc, vector),
            None => self.first.remove(doc),
        }
        let mut vectors = vectors.peekable();
        if self.surplus.is_some() || vectors.peek().is_some() {
            self.surplus_mut().set(doc, vectors);
        }
    }

    /// The index of the first vectors, and then that of the surplus vectors if there is one.
    pub(super) fn graphs(&self) -> impl Iterator<Item = &VectorIndex> {
        std::iter::once(&self.first).chain(self.surplus.as_ref().map(|surplus| &surplus.index))
    }

    pub(super) fn graphs_mut(&mut self) -> impl Iterator<Item = &mut VectorIndex> {
        std::iter::once(&mut self.first).chain(self.surplus.as_mut().map(|surplus| &mut surplus.index))
    }

    /// The index that has this position in [`Self::graphs`]. It is created if necessary.
    pub(super) fn graph_to_load(&mut self, position: u8) -> Option<&mut VectorIndex> {
        match position {
            0 => Some(&mut self.first),
            1 => Some(&mut self.surplus_mut().index),
            _ => None,
        }
    }

    /// Adds a vector after those that `doc` has.
    pub(crate) fn push(&mut self, doc: DocId, vector: Vector) {
        if self.first.contains(doc) {
            let surplus = self.surplus_mut();
            let label = surplus.new_label(doc);
            surplus.index.insert(label, vector);
            surplus.labels.entry(doc).or_default().push(label);
        } else {
            self.first.insert(doc, vector);
        }
    }

    pub(crate) fn has_stale(&self) -> bool {
        self.surplus.as_ref().is_some_and(|surplus| !surplus.stale.is_empty())
    }

    /// Removes one stale vector. Returns false if there is none.
    pub(crate) fn remove_stale(&mut self) -> bool {
        let Some(surplus) = &mut self.surplus else { return false };
        let Some(label) = surplus.stale.pop() else {
            surplus.stale = Vec::new();
            return false;
        };
        surplus.remove(label);
        true
    }

    pub(crate) fn distance(&self, doc: DocId, query: &Vector, budget: &mut Budget) -> Result<Option<f64>> {
        let mut nearest = self.first.distance(doc, query);
        budget.charge(self.distance_cost())?;
        if let Some(surplus) = &self.surplus {
            for &label in surplus.labels_of(doc) {
                budget.charge(self.distance_cost())?;
                nearest = nearest.into_iter().chain(surplus.index.distance(label, query)).reduce(f64::min);
            }
        }
        Ok(nearest)
    }

    /// The `k` nearest documents, nearest first. `among` must be sorted.
    pub(crate) fn knn(
        &self,
        query: &Vector,
        k: usize,
        ef: Option<usize>,
        among: Option<&[DocId]>,
        budget: &mut Budget,
    ) -> Result<Vec<(DocId, f64)>> {
        let search = |index: &VectorIndex, k, labels: Option<&[u32]>, budget: &mut Budget| {
            let filter = labels.map(|labels| Filter { labels });
            index.knn(query, k, ef, filter, &mut self.charging(budget)).map_err(timeout)
        };
        let first = search(&self.first, k, among, budget)?;
        let Some(surplus) = &self.surplus else { return Ok(first) };
        let labels = among.map(|docs| surplus.sorted_labels(docs, budget)).transpose()?;
        // The nearest vectors may belong to fewer than `k` documents.
        let mut vector_count = k;
        loop {
            let found = search(&surplus.index, vector_count, labels.as_deref(), budget)?;
            let is_exhausted = found.len() < vector_count;
            budget.charge(found.len())?;
            let found = nearest_per_doc(surplus.to_docs(found).collect());
            if is_exhausted || found.len() >= k {
                let mut merged = nearest_per_doc([first, found].concat());
                merged.truncate(k);
                return Ok(merged);
            }
            vector_count = vector_count.saturating_mul(4);
        }
    }

    /// The documents within `radius`, in any order and possibly repeated.
    pub(crate) fn range(
        &self,
        query: &Vector,
        radius: f64,
        epsilon: Option<f64>,
        budget: &mut Budget,
    ) -> Result<Vec<DocId>> {
        let mut search = |index: &VectorIndex| {
            index.range(query, radius, epsilon, None, &mut self.charging(budget)).map_err(timeout)
        };
        let mut found = search(&self.first)?;
        if let Some(surplus) = &self.surplus {
            found.extend(surplus.to_docs(search(&surplus.index)?));
        }
        Ok(found.into_iter().map(|(doc, _)| doc).collect())
    }

    /// Frees about `budget` allocations. Returns true if the rest is cheap to drop.
    pub(crate) fn free_step(&mut self, budget: usize) -> bool {
        self.first.free_step(budget)
            && self.surplus.as_mut().is_none_or(|surplus| {
                surplus.index.free_step(budget) && (0..budget).any(|_| surplus.labels.pop_last().is_none())
            })
    }

    fn surplus_mut(&mut self) -> &mut Surplus {
        self.surplus.get_or_insert_with(|| {
            let index = VectorIndex::new(self.params);
            Box::new(Surplus { index, docs: Slab::default(), labels: BTreeMap::new(), stale: Vec::new() })
        })
    }

    fn distance_cost(&self) -> usize {
        1 + self.params.dimensions / 512
    }

    fn charging(&self, budget: &mut Budget) -> impl FnMut(usize) -> bool {
        let cost = self.distance_cost();
        move |distance_count| budget.charge(distance_count.saturating_mul(cost)).is_ok()
    }
}

impl Surplus {
    fn set(&mut self, doc: DocId, vectors: impl Iterator<Item = Vector>) {
        let mut old_labels = self.labels.remove(&doc).unwrap_or_default().into_iter();
        let mut labels = Vec::new();
        for vector in vectors {
            let label = old_labels.next().unwrap_or_else(|| self.new_label(doc));
            self.index.insert(label, vector);
            labels.push(label);
        }
        old_labels.by_ref().take(REMOVALS_PER_UPDATE_MAX).for_each(|label| self.remove(label));
        for label in old_labels {
            self.assign(label, NO_DOC);
            self.stale.push(label);
        }
        if !labels.is_empty() {
            self.labels.insert(doc, labels);
        }
    }

    /// Stale vectors are replaced first, so that they never make the graph grow.
    fn new_label(&mut self, doc: DocId) -> u32 {
        let Some(label) = self.stale.pop() else { return self.docs.insert(doc) };
        self.assign(label, doc);
        label
    }

    fn assign(&mut self, label: u32, doc: DocId) {
        if let Some(owner) = self.docs.get_mut(label) {
            *owner = doc;
        }
    }

    fn remove(&mut self, label: u32) {
        self.index.remove(label);
        self.docs.remove(label);
    }

    fn labels_of(&self, doc: DocId) -> &[u32] {
        self.labels.get(&doc).map_or(&[], Vec::as_slice)
    }

    fn sorted_labels(&self, docs: &[DocId], budget: &mut Budget) -> Result<Vec<u32>> {
        let mut labels = Vec::new();
        for &doc in docs {
            budget.charge(1)?;
            labels.extend_from_slice(self.labels_of(doc));
        }
        labels.sort_unstable();
        Ok(labels)
    }

    fn to_docs(&self, found: Vec<(u32, f64)>) -> impl Iterator<Item = (DocId, f64)> {
        let docs = found.into_iter().filter_map(|(label, distance)| Some((*self.docs.get(label)?, distance)));
        docs.filter(|&(doc, _)| doc != NO_DOC)
    }
}

fn nearest_per_doc(mut found: Vec<(DocId, f64)>) -> Vec<(DocId, f64)> {
    found.sort_unstable_by(|left, right| left.0.cmp(&right.0).then(left.1.total_cmp(&right.1)));
    found.dedup_by_key(|(doc, _)| *doc);
    found.sort_by(|left, right| left.1.total_cmp(&right.1));
    found
}

fn timeout(_: Interrupted) -> Error {
    Error::Timeout
}
