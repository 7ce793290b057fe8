//! The index: vectors by label, with KNN and range queries.

use crate::hnsw::Graph;
use crate::query::Query;
use crate::ranking::Ranked;
use crate::saved::IndexGraph;
use crate::storage::Store;
use crate::{Algorithm, Interrupted, InvalidGraph, Vector, VectorParams};

/// Restricts the results of a query.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// The labels that may be returned, in strictly ascending order. Labels without a vector are ignored.
    pub labels: &'a [u32],
}

impl Filter<'_> {
    pub(crate) fn contains(&self, label: u32) -> bool {
        self.labels.binary_search(&label).is_ok()
    }
}

/// Vectors by label. Labels should be small and dense, because they index a paged array.
///
/// Every [`Vector`] passed to an index must come from that index's [`VectorParams`].
pub struct VectorIndex {
    params: VectorParams,
    contents: Contents,
    /// The former contents, while `free_step` frees them.
    discarded: Option<Box<Contents>>,
}

struct Contents {
    store: Store,
    graph: Option<IndexGraph>,
}

impl VectorIndex {
    /// An empty index. `params` must have passed [`VectorParams::validate`]. Allocates nothing for the
    /// declared sizes.
    pub fn new(params: VectorParams) -> Self {
        Self { params, contents: Contents::new(&params), discarded: None }
    }

    pub fn params(&self) -> &VectorParams {
        &self.params
    }

    pub fn len(&self) -> usize {
        self.contents.store.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains(&self, label: u32) -> bool {
        self.contents.store.position(label).is_some()
    }

    /// The heap memory of this index, in constant time.
    pub fn memory_bytes(&self) -> usize {
        self.contents.memory_bytes() + self.discarded.as_deref().map_or(0, Contents::memory_bytes)
    }

    /// Add or replace the vector of `label`. An unchanged vector costs only a comparison.
    pub fn insert(&mut self, label: u32, vector: Vector) {
        let (row, store) = (self.row_of(&vector), &self.contents.store);
        if store.position(label).is_some_and(|position| store.row(position) == row) {
            return;
        }
        self.remove(label);
        let Contents { store, graph } = &mut self.contents;
        store.push(label, row);
        if let Some(graph) = graph {
            graph.add_last(store);
        }
    }

    /// Remove the vector of `label`, if there is one. Memory is freed in chunks of up to 120 KiB.
    pub fn remove(&mut self, label: u32) {
        let Contents { store, graph } = &mut self.contents;
        let Some(position) = store.position(label) else { return };
        match graph {
            Some(graph) => graph.remove(store, position),
            None => store.swap_remove(position),
        }
    }

    /// The distance from `query` to the vector of `label`, exactly as `knn` and `range` report it.
    pub fn distance(&self, label: u32, query: &Vector) -> Option<f64> {
        let store = &self.contents.store;
        Some(store.distance.between(self.row_of(query), store.row(store.position(label)?)) + 0.0)
    }

    /// The labels and distances of the `k` nearest vectors, nearest first, with ties ordered by label.
    ///
    /// Returns fewer than `k` only if fewer pass `filter`. `ef` overrides the index's `ef_runtime`. Both `k`
    /// and `ef` may be arbitrarily large. `keep_going` receives the number of distances computed since its
    /// previous call, and interrupts the query by returning false.
    pub fn knn(
        &self,
        query: &Vector,
        k: usize,
        ef: Option<usize>,
        filter: Option<Filter<'_>>,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<(u32, f64)>, Interrupted> {
        if k == 0 {
            return Ok(Vec::new());
        }
        let mut query = Query { store: &self.contents.store, row: self.row_of(query), filter, keep_going };
        match (self.contents.complete_graph(), self.params.algorithm) {
            (Some(graph), Algorithm::Hnsw { ef_runtime, .. }) => {
                query.knn(graph, k, ef.unwrap_or(ef_runtime))
            }
            _ => query.scan(k, f64::INFINITY),
        }
        .map(into_pairs)
    }

    /// The labels and distances of the vectors at a distance of at most `radius`, ordered as in `knn`.
    ///
    /// `epsilon` overrides the share by which a graph search explores beyond the radius.
    pub fn range(
        &self,
        query: &Vector,
        radius: f64,
        epsilon: Option<f64>,
        filter: Option<Filter<'_>>,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<(u32, f64)>, Interrupted> {
        let mut query = Query { store: &self.contents.store, row: self.row_of(query), filter, keep_going };
        match (self.contents.complete_graph(), self.params.algorithm) {
            (Some(graph), Algorithm::Hnsw { ef_runtime, epsilon: default_epsilon, .. }) => {
                query.range(graph, radius, ef_runtime, epsilon.unwrap_or(default_epsilon))
            }
            _ => query.scan(usize::MAX, radius),
        }
        .map(into_pairs)
    }

    /// Free about `budget` vectors of an index that is being dropped. The first call leaves the index empty.
    /// Returns true when the rest is cheap to drop.
    pub fn free_step(&mut self, budget: usize) -> bool {
        let discarded = self.discarded.get_or_insert_with(|| {
            Box::new(std::mem::replace(&mut self.contents, Contents::new(&self.params)))
        });
        let len = discarded.store.len().saturating_sub(budget.max(1));
        discarded.store.truncate(len);
        let is_done = discarded.graph.as_mut().is_none_or(|graph| graph.free_step(budget.max(1))) && len == 0;
        if is_done {
            self.discarded = None;
        }
        is_done
    }

    /// Start saving the graph as it is now. The index may change while `save_chunk` writes the graph.
    pub fn begin_save(&mut self) {
        self.contents.graph.iter_mut().for_each(IndexGraph::begin_save);
    }

    /// Append the next chunk of the graph, of less than 128 KiB, to `out`. Returns false if none remains.
    pub fn save_chunk(&mut self, out: &mut Vec<u8>) -> bool {
        let Contents { store, graph } = &mut self.contents;
        graph.as_mut().is_some_and(|graph| graph.save_chunk(store, out))
    }

    /// Abort the save in progress, if there is one.
    pub fn abort_save(&mut self) {
        self.contents.graph.iter_mut().for_each(IndexGraph::end_save);
    }

    /// The memory that the save in progress uses in addition to `memory_bytes`.
    pub fn save_bytes(&self) -> usize {
        self.contents.graph.as_ref().map_or(0, IndexGraph::save_bytes)
    }

    /// Read the next chunk of a saved graph into an empty index. The caller then inserts all vectors, and
    /// calls `restore`. Queries scan the vectors until that is done.
    ///
    /// # Errors
    /// The chunk is invalid. The remaining chunks are then ignored, and the graph is built from the vectors.
    pub fn load_chunk(&mut self, chunk: &[u8]) -> Result<(), InvalidGraph> {
        let Contents { store, graph } = &mut self.contents;
        graph.as_mut().map_or(Ok(()), |graph| graph.load_chunk(store, chunk))
    }

    /// Adapt a loaded graph to the inserted vectors, for at least one step and while `has_time` returns true.
    /// Returns true if the graph is complete.
    pub fn restore(&mut self, has_time: &dyn Fn() -> bool) -> bool {
        let Contents { store, graph: Some(graph) } = &mut self.contents else { return true };
        while graph.complete(store).is_none() {
            graph.step(store);
            if !has_time() {
                break;
            }
        }
        graph.complete(store).is_some()
    }

    /// Return whether a saved graph has been discarded since the last call.
    pub fn take_discarded(&mut self) -> bool {
        self.contents.graph.as_mut().is_some_and(|graph| std::mem::take(&mut graph.was_discarded))
    }

    /// The number of vectors whose links were taken from a saved graph.
    pub fn restored_count(&self) -> usize {
        self.contents.graph.as_ref().map_or(0, |graph| graph.restored_count)
    }

    fn row_of<'a>(&self, vector: &'a Vector) -> &'a [u8] {
        assert_eq!(vector.row.len(), self.contents.store.row_bytes(), "the vector belongs to another index");
        &vector.row
    }

    /// Check the graph's invariants, and return the number of unreachable nodes.
    #[cfg(test)]
    pub(crate) fn check_graph(&self) -> usize {
        assert_eq!(self.contents.graph.is_some(), self.contents.complete_graph().is_some());
        self.contents.complete_graph().map_or(0, |graph| graph.check(self.len()))
    }
}

impl Contents {
    fn new(params: &VectorParams) -> Self {
        Self { store: Store::new(params), graph: IndexGraph::new(params) }
    }

    fn complete_graph(&self) -> Option<&Graph> {
        self.graph.as_ref()?.complete(&self.store)
    }

    fn memory_bytes(&self) -> usize {
        self.store.memory_bytes() + self.graph.as_ref().map_or(0, IndexGraph::memory_bytes)
    }
}

fn into_pairs(hits: Vec<Ranked>) -> Vec<(u32, f64)> {
    hits.into_iter().map(|hit| (hit.id, hit.distance())).collect()
}
