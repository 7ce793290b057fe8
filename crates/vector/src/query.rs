//! KNN and range queries, and the choice between the graph and an exact scan.

use crate::hnsw::{Distances, Graph, Search, Stop};
use crate::ranking::Ranked;
use crate::scan::scan;
use crate::storage::{Probe, Store};
use crate::{Filter, Interrupted};

/// Up to this many candidates are always scanned, which is exact and takes about as long as a graph search.
const SCAN_CANDIDATES_MAX: usize = 1_024;
/// The approximate cost of an unfiltered graph search per unit of `ef`, in scanned vectors.
const GRAPH_COST_PER_EF: usize = 10;
/// The smallest `ef` of a range query. A search that ends outside of the radius would return nothing.
const RANGE_EF_MIN: usize = 32;

/// One query. Results are labels with exact distances, nearest first.
pub(crate) struct Query<'a> {
    pub store: &'a Store,
    pub row: &'a [u8],
    pub filter: Option<Filter<'a>>,
    pub keep_going: &'a mut dyn FnMut(usize) -> bool,
}

impl Query<'_> {
    pub(crate) fn scan(&mut self, k: usize, radius: f64) -> Result<Vec<Ranked>, Interrupted> {
        scan(self.store, self.row, k, radius, self.filter, self.keep_going)
    }

    pub(crate) fn knn(&mut self, graph: &Graph, k: usize, ef: usize) -> Result<Vec<Ranked>, Interrupted> {
        let ef = ef.max(k);
        // A filter makes the search pass through proportionally more nodes.
        let unfiltered_ef = ef.saturating_mul(self.store.len()) / self.candidate_count().max(1);
        if !self.prefers_scan(unfiltered_ef) {
            match self.search_nearest(graph, ef) {
                Ok(mut hits) if hits.len() >= k => {
                    hits.truncate(k);
                    return Ok(hits);
                }
                Err(Stop::Interrupted) => return Err(Interrupted),
                Ok(_) | Err(Stop::TooExpensive) => {}
            }
        }
        self.scan(k, f64::INFINITY)
    }

    pub(crate) fn range(
        &mut self,
        graph: &Graph,
        radius: f64,
        ef: usize,
        epsilon: f64,
    ) -> Result<Vec<Ranked>, Interrupted> {
        let ef = ef.max(RANGE_EF_MIN);
        if !self.prefers_scan(ef) && radius.is_finite() {
            let search = Search {
                probe: Probe::for_query(self.store, self.row, None),
                len: self.store.len(),
                ef,
                reach: radius + (radius.abs() * epsilon).max(0.0),
                accepts: None,
                distances_max: self.candidate_count(),
            };
            match graph.search(&search, self.keep_going) {
                Ok(found) => {
                    let within_radius = found.iter().take_while(|hit| hit.distance() <= radius);
                    let mut hits: Vec<_> = within_radius
                        .map(|hit| Ranked::new(self.store.label(hit.id), hit.distance()))
                        .filter(|hit| self.filter.is_none_or(|filter| filter.contains(hit.id)))
                        .collect();
                    hits.sort_unstable();
                    return Ok(hits);
                }
                Err(Stop::Interrupted) => return Err(Interrupted),
                Err(Stop::TooExpensive) => {}
            }
        }
        self.scan(usize::MAX, radius)
    }

    /// An upper bound of the number of vectors that pass the filter.
    fn candidate_count(&self) -> usize {
        self.filter.map_or(usize::MAX, |filter| filter.labels.len()).min(self.store.len())
    }

    fn prefers_scan(&self, ef: usize) -> bool {
        self.candidate_count() <= ef.saturating_mul(GRAPH_COST_PER_EF).max(SCAN_CANDIDATES_MAX)
    }

    /// The `ef` nearest vectors that a graph search finds.
    fn search_nearest(&mut self, graph: &Graph, ef: usize) -> Result<Vec<Ranked>, Stop> {
        let (store, filter) = (self.store, self.filter);
        let accepts = |position| filter.is_none_or(|filter| filter.contains(store.label(position)));
        let exact = Probe::for_query(store, self.row, None);
        let search = Search {
            probe: exact,
            len: store.len(),
            ef,
            reach: f64::NEG_INFINITY,
            accepts: filter.is_some().then_some(&accepts),
            // The matches of a filter can all be far from the query. A scan of them is then cheaper.
            distances_max: 2 * self.candidate_count(),
        };
        let mut reranked = None;
        if let Some(code) = store.encode(self.row) {
            let probe = Probe::for_query(store, self.row, Some(&code));
            reranked = rerank(&exact, &graph.search(&Search { probe, ..search }, self.keep_going)?);
        }
        let mut hits = match reranked {
            Some(hits) => hits,
            None => graph.search(&search, self.keep_going)?,
        };
        hits.iter_mut().for_each(|hit| hit.id = store.label(hit.id));
        hits.sort_unstable();
        Ok(hits)
    }
}

/// Replace the sorted estimates in `found` with exact distances. Returns `None` if the errors are so large,
/// compared with the differences between the distances, that the estimates have misled the search.
fn rerank(exact: &Probe<'_>, found: &[Ranked]) -> Option<Vec<Ranked>> {
    let positions: Vec<u32> = found.iter().map(|hit| hit.id).collect();
    let mut hits = Vec::with_capacity(found.len());
    exact.for_each_distance(&positions, |position, distance| hits.push(Ranked::new(position, distance)));
    let errors = found.iter().zip(&hits).map(|(estimate, hit)| (estimate.distance() - hit.distance()).abs());
    let mean_error = errors.sum::<f64>() / found.len() as f64;
    let spread = found.last()?.distance() - found.first()?.distance();
    (mean_error * 16.0 <= spread).then_some(hits)
}
