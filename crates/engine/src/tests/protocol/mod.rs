//! The tests of `pycluster_protocol` that need a running node.

mod registry;
mod renamed;
mod unsupported;
