//! Distances from one vector to the stored vectors, as a graph search needs them.

use super::Store;
use super::codes::Estimate;
use crate::Metric;
use crate::hnsw::{Distances, Space};

/// The vector that a search compares with the stored vectors.
#[derive(Clone, Copy)]
pub(crate) struct Probe<'a> {
    store: &'a Store,
    row: &'a [u8],
    /// The vector's code, if distances may be estimated.
    code: Option<&'a [u8]>,
    measure: Measure,
}

#[derive(Clone, Copy)]
enum Measure {
    Metric(Metric),
    /// The squared Euclidean distance after mapping each vector `x` to `x / |x|^2`.
    ///
    /// Links cannot follow the inner product: the longest vectors would be the nearest neighbours of all others,
    /// and could not accept that many links. For unit vectors, both measures give the same order.
    ///
    /// Source: Zhou et al., "Möbius Transformation for Fast Inner Product Search on Graph" (2019).
    InvertedL2,
}

impl<'a> Probe<'a> {
    /// A probe for a query. Distances are estimates if `code` is present, and exact otherwise.
    pub(crate) fn for_query(store: &'a Store, row: &'a [u8], code: Option<&'a [u8]>) -> Self {
        Self { store, row, code, measure: Measure::Metric(store.distance.metric) }
    }

    /// A probe for choosing the links of the vector at `position`. Its distance to an equal vector is 0.
    #[inline]
    pub(crate) fn for_linking(store: &'a Store, position: u32) -> Self {
        let measure = match store.distance.metric {
            Metric::InnerProduct => Measure::InvertedL2,
            metric => Measure::Metric(metric),
        };
        let code = store.codes.as_ref().map(|codes| codes.rows.get(position));
        Self { store, row: store.row(position), code, measure }
    }
}

impl Distances for Probe<'_> {
    #[inline]
    fn distance(&self, position: u32) -> f64 {
        if let (Some(code), Some(codes)) = (self.code, &self.store.codes)
            && let Some(estimate) = codes.estimate(code, codes.rows.get(position))
        {
            let Estimate { dot, squared_l2, squared_norms } = estimate;
            return match self.measure {
                Measure::Metric(Metric::L2) => squared_l2,
                Measure::Metric(Metric::InnerProduct) => 1.0 - dot,
                Measure::Metric(Metric::Cosine) => squared_l2 / 2.0,
                Measure::InvertedL2 => (squared_l2 / squared_norms.0 / squared_norms.1).min(f64::MAX),
            };
        }
        let other = self.store.row(position);
        match self.measure {
            Measure::Metric(_) => self.store.distance.between(self.row, other),
            Measure::InvertedL2 => self.store.distance.inverted_l2(self.row, other),
        }
    }

    #[inline]
    fn for_each_distance(&self, positions: &[u32], mut visit: impl FnMut(u32, f64)) {
        let (rows, lookahead) = match (self.code, &self.store.codes) {
            (Some(_), Some(codes)) => (&codes.rows, 4),
            _ => (&self.store.vectors, 2),
        };
        rows.for_each_prefetched(positions, lookahead, |position| visit(position, self.distance(position)));
    }
}

/// The vectors at the first `len` positions of a store.
struct Prefix<'a> {
    store: &'a Store,
    len: usize,
}

impl Store {
    /// The vectors at the first `len` positions.
    pub(crate) fn prefix(&self, len: usize) -> impl Space {
        Prefix { store: self, len }
    }
}

impl Space for Prefix<'_> {
    fn len(&self) -> usize {
        self.len
    }

    #[inline]
    fn linking_probe(&self, position: u32) -> impl Distances {
        Probe::for_linking(self.store, position)
    }
}
