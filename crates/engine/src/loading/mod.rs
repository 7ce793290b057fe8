//! Loads data at startup, either from an RDB file or by replaying the AOF.

pub(crate) mod aof_files;
mod aof_start;
mod rdb_file;
mod replay;

#[cfg(test)]
pub(crate) use aof_start::start_aof;
pub(crate) use aof_start::{AofStartupJob, reload_aof, stop_aof};
pub(crate) use rdb_file::RdbFile;
