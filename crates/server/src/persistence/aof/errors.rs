//! Errors from opening and loading the AOF.

use std::path::PathBuf;
use std::{fmt, io};

use pycluster_store::rdb::read::RdbError;

use super::{DirectoryError, ReplayError};
use crate::replication::UnappliedCommand;

/// An AOF error that prevents the node from starting.
#[derive(Debug)]
pub enum StartError {
    Directory(DirectoryError),
    Load(LoadError),
    Open(std::io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(error) => error.fmt(f),
            Self::Load(error) => error.fmt(f),
            Self::Open(error) => write!(f, "cannot open the append only file: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

/// An error from loading the AOF. The keyspace may be left partially loaded.
#[derive(Debug)]
pub enum LoadError {
    Io {
        path: PathBuf,
        error: io::Error,
    },
    Rdb {
        path: PathBuf,
        error: RdbError,
    },
    Commands {
        path: PathBuf,
        error: ReplayError,
    },
    /// A well-formed command cannot be executed by this server.
    Rejected {
        path: PathBuf,
        offset: u64,
        command: Box<UnappliedCommand>,
    },
    /// The file ends in the middle of a command, and truncating it is not allowed.
    Truncated {
        path: PathBuf,
        valid_bytes: u64,
        is_last: bool,
    },
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REPAIR_HINT: &str = "use pycluster check --fix";
        match self {
            Self::Io { path, error } => write!(f, "cannot read {}: {error}", path.display()),
            Self::Rdb { path, error } => write!(f, "{}: {error}", path.display()),
            Self::Commands { path, error } => {
                write!(
                    f,
                    "bad file format reading the append only file {}: {error}; {REPAIR_HINT}",
                    path.display()
                )
            }
            // Do not suggest `--fix`: truncating here would discard the valid commands that follow.
            Self::Rejected { path, offset, command } => write!(
                f,
                "the command at offset {offset} of the append only file {}: {command}. The files \
                     were not modified. If no setting resolves this, load the file in a server that \
                     supports the command, remove the unsupported data, run BGREWRITEAOF there, and \
                     restart with the rewritten file",
                path.display()
            ),
            Self::Truncated { path, valid_bytes, is_last: true } => write!(
                f,
                "unexpected end of file reading the append only file {} at offset {valid_bytes}; {REPAIR_HINT}, or set \
                 aof-load-truncated to yes and start again",
                path.display()
            ),
            Self::Truncated { path, valid_bytes, is_last: false } => write!(
                f,
                "unexpected end of file reading the append only file {} at offset {valid_bytes}, \
                     which is not the last file: the later files cannot be replayed safely",
                path.display()
            ),
        }
    }
}

impl std::error::Error for LoadError {}
