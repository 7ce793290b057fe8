//! Loads data at startup, either from an RDB file or by replaying the AOF.

pub(crate) mod aof_files;
mod aof_start;
mod rdb_file;
mod replay;

pub use aof_start::AofStartupJob;
pub use rdb_file::RdbFile;
