//! The append-only file (AOF): the replication stream stored on disk and replayed at the next startup.
//!
//! The AOF consists of a base, which is a snapshot of the keyspace, and incremental files with the later
//! commands. A [`Manifest`] lists them. [`Aof`] is the data thread's handle: it passes the stream to the
//! [`writer`] thread, which only appends. The sync thread ([`syncer`]) fsyncs and replaces files, and reports
//! the offset up to which the stream is durable. At startup, `loading/` replays the files.

mod annotations;
mod appender;
mod check;
mod checksum;
mod convert;
mod directory;
mod errors;
mod footprint;
mod later_commands;
mod manifest;
mod messages;
mod open_files;
mod position;
mod probe;
mod reader;
pub(crate) mod rewrite;
mod rewrite_steps;
mod scan;
mod stall;
mod state;
mod stream_commands;
mod syncer;
mod task;
mod thread;
mod timestamps;
mod value_commands;
mod volume;
mod writer;
mod zero_tail;

pub use check::{Corruption, FileReport, ManifestReport, check_file, check_manifest};
pub(crate) use directory::{AofPaths, DirectoryError};
pub use directory::{DataOrigin, Directory};
pub use errors::{LoadError, StartError};
pub use footprint::Sizes;
pub(crate) use manifest::BaseFormat;
pub use manifest::Manifest;
pub use messages::Event;
pub use position::PositionTracker;
pub use probe::{ExistingAof, aof_paths, has_rdb_magic, rdb_file_position, truncate};
pub use reader::{CommandReader, ReplayError};
pub use state::Aof;
pub(crate) use value_commands::{KeyWriter, write_memcached_metadata};
pub(crate) use volume::SpaceNeed;
