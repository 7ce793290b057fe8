//! Vector indexes: SIMD distances, exact scans and HNSW. This crate does not depend on the engine.
