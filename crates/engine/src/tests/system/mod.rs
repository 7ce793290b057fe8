//! The tests of `pycluster_system` that need a running node.

mod log_lines;
