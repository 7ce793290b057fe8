//! Probabilistic data structures. This crate does not depend on the engine.
//!
//! A filter or sketch cannot be rebuilt from its content, so each structure uses the hash functions and the
//! layout of its counterpart in Redis. Every operation is deterministic, which keeps replicas identical.

pub mod count_min;
pub mod filter;
pub mod grid;
pub mod t_digest;
#[cfg(test)]
mod testing;
pub mod top_k;
