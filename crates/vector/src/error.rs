//! The errors of this crate.

use std::fmt;

use crate::ElementType;

/// A parameter or a vector is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VectorError {
    OutOfRange { name: &'static str, min: usize, max: usize },
    InvalidEpsilon,
    WrongBlobSize { actual_bytes: usize, expected_bytes: usize },
    WrongDimensions { actual: usize, expected: usize },
    NotFinite,
    NotRepresentable(ElementType),
}

impl fmt::Display for VectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfRange { name, min, max } => write!(f, "{name} must be between {min} and {max}"),
            Self::InvalidEpsilon => write!(f, "EPSILON must be a finite number and not negative"),
            Self::WrongBlobSize { actual_bytes, expected_bytes } => write!(
                f,
                "vector blob size ({actual_bytes}) does not match the index's expected size ({expected_bytes})"
            ),
            Self::WrongDimensions { actual, expected } => {
                write!(f, "vector has {actual} elements, but the index expects {expected}")
            }
            Self::NotFinite => write!(f, "vector contains NaN or infinity"),
            Self::NotRepresentable(element_type) => {
                write!(f, "vector contains a number that {} cannot represent", element_type.name())
            }
        }
    }
}

impl std::error::Error for VectorError {}

/// A query stopped because its `keep_going` callback returned false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interrupted;

impl fmt::Display for Interrupted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the vector query was interrupted")
    }
}

impl std::error::Error for Interrupted {}
