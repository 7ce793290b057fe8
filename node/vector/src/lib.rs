//! Vector indexes: SIMD distances, exact scans and HNSW. This crate does not depend on the engine.

mod error;
mod index;
mod params;
mod vector;

pub use error::{Interrupted, VectorError};
pub use index::{Filter, VectorIndex};
pub use params::{
    Algorithm, DIMENSIONS_MAX, EF_CONSTRUCTION_MAX, EF_RUNTIME_MAX, ElementType, M_MAX, M_MIN, Metric,
    VectorParams,
};
pub use vector::Vector;
