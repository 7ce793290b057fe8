//! The index: vectors by label, with KNN and range queries.

use std::collections::BTreeMap;

use crate::{Interrupted, Metric, Vector, VectorParams};

/// Restricts the results of a query.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// The labels that may be returned, in ascending order. Labels without a vector are ignored.
    pub labels: &'a [u32],
}

/// Vectors by label.
pub struct VectorIndex {
    params: VectorParams,
    vectors: BTreeMap<u32, Vector>,
}

impl VectorIndex {
    pub fn new(params: VectorParams) -> Self {
        Self { params, vectors: BTreeMap::new() }
    }

    pub fn params(&self) -> &VectorParams {
        &self.params
    }

    pub fn insert(&mut self, label: u32, vector: Vector) {
        self.vectors.insert(label, vector);
    }

    pub fn remove(&mut self, label: u32) {
        self.vectors.remove(&label);
    }

    pub fn contains(&self, label: u32) -> bool {
        self.vectors.contains_key(&label)
    }

    pub fn len(&self) -> usize {
        self.vectors.len()
    }

    pub fn is_empty(&self) -> bool {
        self.vectors.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.len() * self.params.dimensions * 8
    }

    pub fn distance(&self, label: u32, query: &Vector) -> Option<f64> {
        let (a, b) = (&self.vectors.get(&label)?.0, &query.0);
        let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(x, y)| x * y).sum::<f64>();
        Some(match self.params.metric {
            Metric::L2 => a.iter().zip(b).map(|(x, y)| (x - y) * (x - y)).sum(),
            Metric::InnerProduct => 1.0 - dot(a, b),
            Metric::Cosine => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt().max(f64::MIN_POSITIVE),
        })
    }

    pub fn knn(
        &self,
        query: &Vector,
        k: usize,
        _ef: Option<usize>,
        filter: Option<Filter<'_>>,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<(u32, f64)>, Interrupted> {
        let mut hits = self.range(query, f64::INFINITY, None, filter, keep_going)?;
        hits.truncate(k);
        Ok(hits)
    }

    pub fn range(
        &self,
        query: &Vector,
        radius: f64,
        _epsilon: Option<f64>,
        filter: Option<Filter<'_>>,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<(u32, f64)>, Interrupted> {
        let labels = self.vectors.keys().filter(|l| filter.is_none_or(|f| f.labels.binary_search(l).is_ok()));
        let mut hits: Vec<_> = labels.filter_map(|&l| Some((l, self.distance(l, query)?))).collect();
        hits.retain(|hit| hit.1 <= radius);
        hits.sort_by(|a, b| a.1.total_cmp(&b.1));
        if keep_going(self.len()) { Ok(hits) } else { Err(Interrupted) }
    }

    pub fn free_step(&mut self, budget: usize) -> bool {
        (0..budget).any(|_| self.vectors.pop_last().is_none())
    }
}
