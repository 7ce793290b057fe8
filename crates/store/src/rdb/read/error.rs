//! Errors from parsing RDB data.

use std::fmt;

use crate::keyspace::describe_database_limit;
use crate::rdb::versions::SUPPORTED_VERSIONS_HINT;

/// An RDB parse error and its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RdbError {
    /// The byte offset at which the error was detected.
    pub offset: u64,
    pub reason: RdbErrorKind,
}

/// The reason why a snapshot or value cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RdbErrorKind {
    /// The data does not start with a magic string and a version.
    NoHeader,
    /// The RDB version is not supported.
    Version(u32),
    /// The data ends prematurely.
    Truncated,
    /// The stored checksum does not match the data.
    Checksum { stored: u64, computed: u64 },
    /// An unknown value type or opcode.
    Type(u8),
    /// A value or record that only a module or a later version supports, with its description.
    Unsupported(&'static str),
    /// A key whose value has an unsupported type; the description names the key and the type.
    UnsupportedKey(Box<str>),
    /// A key whose value its type rejects; the description names the key and the problem.
    InvalidValue(Box<str>),
    /// The database index is out of range.
    Database { index: u64, count: usize },
    /// The key already exists.
    DuplicateKey(Box<[u8]>),
    /// A string exceeds the maximum length.
    StringTooLong { bytes: u64, bytes_max: u64 },
    /// A malformed structure, with a description of the problem.
    Malformed(&'static str),
}

impl fmt::Display for RdbError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}", self.reason, self.offset)
    }
}

impl fmt::Display for RdbErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHeader => f.write_str("no RDB header"),
            Self::Version(version) => {
                write!(f, "RDB version {version} is not known: {SUPPORTED_VERSIONS_HINT}")
            }
            Self::Truncated => f.write_str("unexpected end of RDB data"),
            Self::Checksum { stored, computed } => {
                write!(f, "checksum mismatch: computed {computed:016x}, stored {stored:016x}")
            }
            Self::Type(code) => write!(f, "unknown type or opcode {code}"),
            Self::Unsupported(description) => write!(f, "{description} can't be loaded"),
            Self::UnsupportedKey(description) => write!(f, "{description} and can't be loaded"),
            Self::InvalidValue(description) => f.write_str(description),
            Self::Database { index, count } => {
                write!(f, "{}, but the data has keys in database {index}", describe_database_limit(*count))
            }
            Self::DuplicateKey(key) => write!(f, "key '{}' already exists", key.escape_ascii()),
            Self::StringTooLong { bytes, bytes_max } => {
                write!(f, "a string of {bytes} bytes exceeds the limit of {bytes_max} bytes")
            }
            Self::Malformed(description) => f.write_str(description),
        }
    }
}

impl std::error::Error for RdbError {}
