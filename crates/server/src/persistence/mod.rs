//! Snapshots, the append-only file, and the background thread that writes to the disk.

pub mod aof;
pub mod disk;
pub mod snapshot;
