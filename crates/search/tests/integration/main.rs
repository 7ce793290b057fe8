//! Tests of definitions, indexes and queries through the public API, in one binary to save link time.

mod definitions;
mod fuzz;
mod info;
mod limits;
mod memory;
mod model;
mod properties;
mod queries;
#[path = "../../src/testing.rs"]
mod random;
mod scores;
mod support;
mod vector_backlog;
