//! Vector indexes: SIMD distances, exact scans, HNSW and vector sets. This crate does not depend on the engine.
//!
//! The indexes serve a cache on one thread. Removal frees memory at once and repairs the graph, and no
//! operation copies or rehashes a table. The same sequence of operations always builds the same graph on the
//! same kind of CPU.

mod distance;
mod element;
mod error;
mod hnsw;
mod index;
mod kernels;
mod params;
mod query;
mod ranking;
mod saved;
mod scan;
pub mod set;
mod storage;
#[cfg(test)]
mod tests;
mod vector;

pub use error::{Interrupted, VectorError};
pub use index::{Filter, VectorIndex};
pub use kernels::prefetch;
pub use params::{
    Algorithm, DIMENSIONS_MAX, EF_CONSTRUCTION_MAX, EF_RUNTIME_MAX, ElementType, M_MAX, M_MIN, Metric,
    VectorParams,
};
pub use saved::InvalidGraph;
pub use vector::Vector;
