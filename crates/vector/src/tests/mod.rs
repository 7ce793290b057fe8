//! Tests against a naive reference, with seeded random data.

mod input;
mod kernels;
mod model;
mod recall;
mod resources;
mod saved;

use crate::{Algorithm, ElementType, Filter, Metric, VectorIndex, VectorParams};

/// A seeded generator (xorshift64*).
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(crate) fn bits(&mut self) -> u32 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32) as u32
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.bits() as usize % limit
    }

    /// Numbers between -1 and 1.
    pub(crate) fn numbers(&mut self, count: usize) -> Vec<f64> {
        (0..count).map(|_| f64::from(self.bits() as i32) / f64::from(i32::MAX)).collect()
    }

    /// Numbers that `element_type` represents exactly.
    fn elements(&mut self, element_type: ElementType, count: usize) -> Vec<f64> {
        let (offset, scale) = match element_type {
            ElementType::Uint8 => (0.0, 1.0),
            ElementType::Int8 => (-128.0, 1.0),
            _ => (-128.0, 1.0 / 64.0),
        };
        (0..count).map(|_| (self.below(256) as f64 + offset) * scale).collect()
    }
}

fn params(dimensions: usize, metric: Metric, algorithm: Algorithm) -> VectorParams {
    VectorParams { element_type: ElementType::Float32, dimensions, metric, algorithm }
}

fn hnsw(m: usize, ef_construction: usize) -> Algorithm {
    Algorithm::Hnsw { m, ef_construction, ef_runtime: 10, epsilon: 0.01 }
}

fn reference_distance(metric: Metric, a: &[f64], b: &[f64]) -> f64 {
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(x, y)| x * y).sum::<f64>();
    match metric {
        Metric::L2 => a.iter().zip(b).map(|(x, y)| (x - y) * (x - y)).sum(),
        Metric::InnerProduct => 1.0 - dot(a, b),
        Metric::Cosine if a == b => 0.0,
        Metric::Cosine => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt().max(f64::MIN_POSITIVE),
    }
}

fn insert(index: &mut VectorIndex, label: usize, numbers: &[f64]) {
    index.insert(label as u32, index.params().convert(numbers).unwrap());
}

/// The result of a KNN query, and the number of distances that it computed.
fn knn(
    index: &VectorIndex,
    query: &[f64],
    k: usize,
    ef: usize,
    labels: Option<&[u32]>,
) -> (Vec<(u32, f64)>, usize) {
    let (query, mut cost) = (index.params().convert(query).unwrap(), 0);
    let hits = index.knn(&query, k, Some(ef), labels.map(|labels| Filter { labels }), &mut |count| {
        cost += count;
        true
    });
    (hits.unwrap(), cost)
}
