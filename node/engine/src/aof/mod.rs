//! The append-only file (AOF): the replication stream stored on disk and replayed at the next startup.
//!
//! The AOF consists of a base, which is a snapshot of the keyspace, and incremental files with the later
//! commands. A [`Manifest`] lists them. [`Aof`] is the data thread's handle: it passes the stream to the
//! [`writer`] thread, which appends, fsyncs and rotates files, and reports the offset up to which the stream
//! is durable. At startup, `loading/` replays the files.

mod check;
mod directory;
mod errors;
mod lines;
mod manifest;
mod order;
mod position;
mod reader;
pub mod rewrite;
mod scan;
mod seconds;
mod state;
mod stored;
mod stream_commands;
mod tail;
mod task;
#[cfg(test)]
mod tests;
mod thread;
mod translate;
mod value_commands;
mod writer;
mod zeros;

pub use check::{Damage, FileReport, ManifestReport, check_file, check_manifest};
pub use directory::{Directory, DirectoryError, Origin, Place};
pub use errors::{LoadError, StartError};
pub use manifest::{AofFile, BaseFormat, Manifest, ManifestError};
pub use order::Event;
pub use position::Position;
pub use reader::{CommandReader, ReplayError};
pub use rewrite::Rewrites;
pub use state::{Aof, Sizes};
pub use stored::{Stored, begins_with_image, cut, place, place_of_files, place_of_image};
pub use value_commands::{KeyWriter, write_item};
