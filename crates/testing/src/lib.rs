//! Helpers for the tests of all crates. The test nodes are in the `testing` modules of `pycluster_commands` and
//! `pycluster_engine`.

pub mod memcached;
mod system;
mod tier;

pub use system::{TempDir, resident_kb};
pub use tier::{case_count, offset_step, runs_all};
