//! The errors of this crate. Their messages have no error code.

use std::fmt;

use crate::DEPTH_MAX;

/// The input is not an acceptable JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseError {
    pub reason: &'static str,
    /// The position in the input, in bytes.
    pub offset: usize,
}

/// A path is invalid, or too expensive to evaluate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathError {
    Syntax { reason: &'static str, offset: usize },
    TooExpensive,
    TooManyMatches,
}

/// The output would exceed [`crate::output_bytes_max`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge;

/// A modification was rejected. The document is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditError {
    Path(PathError),
    TooDeep,
    TooLarge,
    IndexOutOfRange,
    /// The path matches nothing, and does not name a single member that could be created.
    AmbiguousPath,
    NotFinite,
}

impl From<PathError> for EditError {
    fn from(error: PathError) -> Self {
        Self::Path(error)
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid JSON: {} at offset {}", self.reason, self.offset)
    }
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax { reason, offset } => write!(f, "invalid JSON path: {reason} at offset {offset}"),
            Self::TooExpensive => f.write_str("the JSON path is too expensive to evaluate; simplify it"),
            Self::TooManyMatches => f.write_str("the JSON path matches too many values; narrow it"),
        }
    }
}

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the JSON reply is too large; select fewer values")
    }
}

impl fmt::Display for EditError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(error) => error.fmt(f),
            Self::TooDeep => write!(f, "the JSON document would be nested more than {DEPTH_MAX} levels deep"),
            Self::TooLarge => f.write_str("the JSON document would exceed 500 MiB, or grow too much at once"),
            Self::IndexOutOfRange => f.write_str("index out of bounds"),
            Self::AmbiguousPath => {
                f.write_str("wrong static path: a path that creates a member may only use names and indexes")
            }
            Self::NotFinite => f.write_str("result is not a number"),
        }
    }
}

impl std::error::Error for ParseError {}
impl std::error::Error for PathError {}
impl std::error::Error for TooLarge {}
impl std::error::Error for EditError {}
