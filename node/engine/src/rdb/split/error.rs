//! Why an image can't be cut into its keys.

use std::fmt;

use crate::rdb::versions::KNOWN_VERSIONS;

/// Why an image can't be cut into its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitError {
    /// It does not begin as an image does.
    NoImage,
    /// Its version is too new or too old.
    Version(u16),
    /// A type of values that is not known.
    Type(u8),
    /// A value of a type that a cluster does not have; the description names the key and the type.
    Unsupported(String),
    /// Bytes that make no sense here.
    Malformed(&'static str),
    /// A value that is too long for one command.
    ValueTooLong { key: Vec<u8> },
    /// Some byte is not what was sent.
    Checksum,
}

impl fmt::Display for SplitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoImage => f.write_str("it is no RDB image"),
            Self::Version(version) => write!(f, "RDB version {version} is not known: {KNOWN_VERSIONS}"),
            Self::Type(number) => write!(f, "a value of type {number}, which is not known"),
            Self::Unsupported(what) => write!(f, "{what} and can't be imported"),
            Self::Malformed(what) => write!(f, "malformed: {what}"),
            Self::ValueTooLong { key } => {
                write!(f, "the value of key {:?} is too long for one command", String::from_utf8_lossy(key))
            }
            Self::Checksum => f.write_str("wrong checksum"),
        }
    }
}

impl std::error::Error for SplitError {}
