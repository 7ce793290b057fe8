//! Errors that prevent a run. Failures during a run are counted in the report instead.

use std::fmt;
use std::io;

use crate::config::ConfigError;

/// An error that prevents a run from producing a report.
#[derive(Debug)]
pub enum RunError {
    /// A setting is out of range.
    Config(ConfigError),
    /// The initial connection to the server failed.
    Connect { address: String, source: io::Error },
    /// The server rejected the credentials.
    Login { address: String, message: String },
    /// Cluster mode was required, but CLUSTER SLOTS returned no usable slot table.
    NoCluster { address: String, message: String },
    /// A system call on an epoll instance, a timer or a socket failed.
    System(io::Error),
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "{error}"),
            Self::Connect { address, source } => write!(f, "cannot connect to {address}: {source}"),
            Self::Login { address, message } => write!(f, "authentication with {address} failed: {message}"),
            Self::NoCluster { address, message } => write!(f, "{address} is not a cluster node: {message}"),
            Self::System(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for RunError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Config(error) => Some(error),
            Self::Connect { source, .. } | Self::System(source) => Some(source),
            Self::Login { .. } | Self::NoCluster { .. } => None,
        }
    }
}

impl From<ConfigError> for RunError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<io::Error> for RunError {
    fn from(error: io::Error) -> Self {
        Self::System(error)
    }
}

impl From<rustix::io::Errno> for RunError {
    fn from(error: rustix::io::Errno) -> Self {
        Self::System(error.into())
    }
}
