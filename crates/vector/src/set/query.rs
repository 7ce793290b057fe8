//! Similarity queries, and the choice between the graph and an exact scan.

use std::cell::{Cell, RefCell};

use super::VectorSet;
use super::filter::Expression;
use super::quantization::Embedding;
use super::vectors::Encoded;
use crate::Interrupted;
use crate::hnsw::{Distances, Search, Stop};
use crate::ranking::{Nearest, Ranked};

/// Up to this many elements are always scanned, which is exact and takes about as long as a graph search.
const SCAN_ELEMENTS_MAX: usize = 1_024;
/// The approximate cost of an unfiltered graph search per unit of `ef`, in scanned vectors.
const GRAPH_COST_PER_EF: usize = 10;
/// The approximate number of new nodes that a search reaches from each candidate.
const DISTANCES_PER_CANDIDATE: usize = 16;
/// Estimated distances are replaced by exact ones for twice the requested results, and this many more.
const RERANK_MARGIN: usize = 8;
const SCAN_BATCH: usize = 256;
/// The work between two calls of `keep_going`, in bytes compared.
const CHECK_INTERVAL: usize = 1 << 20;
/// The work of a distance or a filter operation, in addition to its bytes.
pub(super) const OPERATION_WORK: usize = 64;

/// The options of a similarity query. All numbers may be arbitrarily large.
pub struct Query<'a> {
    /// The vector, which must have the set's dimensions.
    pub values: &'a [f32],
    pub count: usize,
    /// The number of nearest elements that a graph search retains.
    pub ef: usize,
    pub filter: Option<&'a Expression<'a>>,
    /// The approximate number of candidates after which a filtered graph search returns what it has found.
    pub filter_ef: usize,
    /// Compare the vector with every element.
    pub is_exact: bool,
}

/// An element with its cosine distance, from 0 to 2.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hit {
    pub position: u32,
    pub distance: f64,
}

impl Hit {
    pub(super) fn new(position: u32, distance: f64) -> Self {
        Self { position, distance }
    }

    /// The similarity, from 0 for opposite vectors to 1 for the same direction.
    pub fn score(&self) -> f64 {
        1.0 - self.distance / 2.0
    }
}

impl VectorSet {
    /// The nearest elements, nearest first. `keep_going` is called regularly during a long query.
    ///
    /// # Errors
    /// Fails if `keep_going` returns false.
    pub fn search(&self, query: &Query<'_>, keep_going: &dyn Fn() -> bool) -> Result<Vec<Hit>, Interrupted> {
        assert_eq!(query.values.len(), self.params.dimensions);
        let mut bytes = Vec::new();
        let vector =
            self.vectors.encode(Embedding::encode(self.params.quantization, query.values, &mut bytes));
        let run = Run {
            set: self,
            query,
            vector,
            keep_going,
            work: Cell::new(0),
            is_interrupted: Cell::new(false),
        };
        let ef = query.ef.max(query.count);
        let prefers_scan = self.len() <= ef.saturating_mul(GRAPH_COST_PER_EF).max(SCAN_ELEMENTS_MAX);
        let found = if query.is_exact || prefers_scan { None } else { run.search_graph(ef) };
        let found = found.unwrap_or_else(|| run.scan());
        if run.is_interrupted.get() {
            return Err(Interrupted);
        }
        Ok(found.iter().take(query.count).map(|hit| Hit::new(hit.id, hit.distance())).collect())
    }
}

/// A running query.
struct Run<'a> {
    set: &'a VectorSet,
    query: &'a Query<'a>,
    vector: Encoded,
    keep_going: &'a dyn Fn() -> bool,
    work: Cell<usize>,
    is_interrupted: Cell<bool>,
}

impl Run<'_> {
    /// The sorted result of a graph search, or `None` if a scan must complete it.
    fn search_graph(&self, ef: usize) -> Option<Vec<Ranked>> {
        let (set, query) = (self.set, self.query);
        let matches = RefCell::new(Vec::new());
        let accepts = |position| {
            let is_match = self.passes_filter(position);
            matches.borrow_mut().extend(is_match.then_some(position));
            is_match
        };
        let distances_max = match query.filter {
            Some(_) => query.filter_ef.max(ef).saturating_mul(DISTANCES_PER_CANDIDATE),
            None => usize::MAX,
        };
        let may_scan = distances_max >= set.len();
        let estimates = set.vectors.estimating_probe(&self.vector);
        let search = Search {
            probe: estimates.unwrap_or(set.vectors.exact_probe(&self.vector)),
            len: set.len(),
            ef,
            reach: f64::NEG_INFINITY,
            accepts: query.filter.is_some().then_some(&accepts),
            distances_max: if may_scan { set.len() / 2 } else { distances_max },
        };
        match set.graph.search(&search, &mut |count| self.charge_distances(count)) {
            Ok(found) if found.len() < query.count && may_scan => None,
            Ok(found) if estimates.is_none() => Some(found),
            Ok(found) => {
                let nearest = found.iter().take(2 * query.count + RERANK_MARGIN);
                Some(self.rank(&nearest.map(|hit| hit.id).collect::<Vec<_>>()))
            }
            Err(Stop::TooExpensive) if may_scan => None,
            Err(Stop::TooExpensive) => Some(self.rank(&matches.borrow())),
            Err(Stop::Interrupted) => Some(Vec::new()),
        }
    }

    /// The nearest of `positions` by their exact distances.
    fn rank(&self, positions: &[u32]) -> Vec<Ranked> {
        let mut nearest = Nearest::new(self.query.count);
        let offer = |position, distance| nearest.offer(Ranked::new(position, distance));
        self.set.vectors.exact_probe(&self.vector).for_each_distance(positions, offer);
        nearest.into_sorted()
    }

    fn scan(&self) -> Vec<Ranked> {
        let (probe, len) = (self.set.vectors.exact_probe(&self.vector), self.set.len());
        let mut nearest = Nearest::new(self.query.count);
        for start in (0..len).step_by(SCAN_BATCH) {
            let end = len.min(start + SCAN_BATCH);
            for position in start as u32..end as u32 {
                let distance = probe.distance(position);
                if distance < nearest.bound() && self.passes_filter(position) {
                    nearest.offer(Ranked::new(position, distance));
                }
            }
            if !self.charge_distances(end - start) {
                return Vec::new();
            }
        }
        nearest.into_sorted()
    }

    fn passes_filter(&self, position: u32) -> bool {
        self.query.filter.is_none_or(|filter| {
            let attributes = self.set.attributes(position);
            attributes.is_some_and(|attributes| filter.matches(attributes, &|work| self.charge(work)))
        })
    }

    fn charge_distances(&self, count: usize) -> bool {
        let params = self.set.params;
        self.charge(count * (OPERATION_WORK + params.quantization.size_bytes(params.dimensions)))
    }

    /// Account for work. Returns false once the query has been interrupted.
    fn charge(&self, work: usize) -> bool {
        self.work.set(self.work.get() + work);
        if self.work.get() >= CHECK_INTERVAL && !self.is_interrupted.get() {
            self.work.set(0);
            self.is_interrupted.set(!(self.keep_going)());
        }
        !self.is_interrupted.get()
    }
}
