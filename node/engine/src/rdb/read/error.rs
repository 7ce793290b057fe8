//! What can be wrong with an RDB image.

use std::fmt;

use crate::keyspace::describe_count;
use crate::rdb::versions::KNOWN_VERSIONS;

/// An image that can't be loaded: where, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RdbError {
    /// Bytes of the image before what is wrong.
    pub offset: u64,
    pub reason: Reason,
}

/// Why an image, or a value, can't be loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It does not begin with a magic word and a version.
    NoHeader,
    /// Of a version that is not known.
    Version(u32),
    /// It ends in the middle.
    Truncated,
    /// It does not have the checksum that stands at its end.
    Checksum { stored: u64, computed: u64 },
    /// A type of value or an opcode that does not exist.
    Type(u8),
    /// A value, or data beside values, that only a module or a later version understands; what it is.
    Unsupported(&'static str),
    /// A key whose value has an unsupported type; the description names both.
    UnsupportedKey(Box<str>),
    /// A number of a database that there is not.
    Database { index: u64, count: usize },
    /// A key that was there already.
    DuplicateKey(Box<[u8]>),
    /// A string longer than any may be.
    StringTooLong { bytes: u64, bytes_max: u64 },
    /// A structure that breaks its own rules; which.
    Malformed(&'static str),
}

impl fmt::Display for RdbError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}", self.reason, self.offset)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHeader => f.write_str("no RDB header"),
            Self::Version(version) => write!(f, "RDB version {version} is not known: {KNOWN_VERSIONS}"),
            Self::Truncated => f.write_str("the image ends too early"),
            Self::Checksum { stored, computed } => {
                write!(f, "the checksum is {computed:016x} where the image says {stored:016x}")
            }
            Self::Type(number) => write!(f, "there is no type or opcode {number}"),
            Self::Unsupported(what) => write!(f, "{what} can't be loaded"),
            Self::UnsupportedKey(what) => write!(f, "{what} and can't be loaded"),
            Self::Database { index, count } => {
                write!(f, "{}, and keys of database {index}", describe_count(*count))
            }
            Self::DuplicateKey(key) => write!(f, "key '{}' already exists", key.escape_ascii()),
            Self::StringTooLong { bytes, bytes_max } => {
                write!(f, "a string of {bytes} bytes is longer than {bytes_max}")
            }
            Self::Malformed(what) => f.write_str(what),
        }
    }
}

impl std::error::Error for RdbError {}
