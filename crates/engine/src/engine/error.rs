//! The engine's error type.

use std::{fmt, io};

use pycluster_config::ConfigError;
use pycluster_server::server::LoadError;

/// An error returned by an [`Engine`] method.
#[derive(Debug)]
pub enum EngineError {
    /// A system call failed.
    Io(io::Error),
    /// A setting was rejected.
    Config(ConfigError),
    /// A file could not be loaded.
    Load(LoadError),
    /// An argument is invalid.
    Invalid(String),
    /// [`Engine::close`] has already been called.
    Closed,
}

impl fmt::Display for EngineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::Config(error) => error.fmt(f),
            Self::Load(error) => error.fmt(f),
            Self::Invalid(text) => f.write_str(text),
            Self::Closed => f.write_str("the engine is closed"),
        }
    }
}

impl std::error::Error for EngineError {}

impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<ConfigError> for EngineError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<LoadError> for EngineError {
    fn from(error: LoadError) -> Self {
        Self::Load(error)
    }
}
