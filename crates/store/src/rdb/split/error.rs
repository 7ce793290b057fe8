//! Errors from splitting a snapshot into keys.

use std::fmt;

use crate::rdb::versions::SUPPORTED_VERSIONS_HINT;

/// The reason why a snapshot cannot be split into keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitError {
    /// The data does not start with an RDB header.
    NoHeader,
    /// The RDB version is not supported.
    Version(u16),
    /// An unknown value type.
    Type(u8),
    /// A value of a type that pycluster does not support. The description names the key and the type.
    Unsupported(String),
    /// Malformed data, with a description of the problem.
    Malformed(&'static str),
    /// The stored checksum does not match the data.
    Checksum,
}

impl fmt::Display for SplitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHeader => f.write_str("the data is not an RDB snapshot"),
            Self::Version(version) => {
                write!(f, "RDB version {version} is not known: {SUPPORTED_VERSIONS_HINT}")
            }
            Self::Type(type_code) => write!(f, "unknown value type {type_code}"),
            Self::Unsupported(description) => write!(f, "{description} and can't be imported"),
            Self::Malformed(description) => write!(f, "malformed: {description}"),
            Self::Checksum => f.write_str("wrong checksum"),
        }
    }
}

impl std::error::Error for SplitError {}
