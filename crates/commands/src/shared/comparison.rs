//! The IFEQ, IFNE, IFDEQ and IFDNE conditions of SET and DELEX, which compare a key's string value.

use pycluster_protocol::CommandError;
use pycluster_store::keyspace::Value;
use twox_hash::XxHash3_64;

use super::string_value::bytes_of;

/// Length of a digest in hexadecimal digits.
const DIGEST_DIGITS: usize = 16;

const INVALID_DIGEST_ERROR: CommandError =
    CommandError::from_static("ERR must be exactly 16 hexadecimal characters");

/// A condition on a string value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Comparison<'a> {
    operand: Operand<'a>,
    /// True for IFEQ and IFDEQ, false for IFNE and IFDNE.
    wants_equal: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operand<'a> {
    String(&'a [u8]),
    Digest(&'a [u8]),
}

impl<'a> Comparison<'a> {
    /// Parses a condition from its keyword and operand. Returns `None` for any other keyword.
    pub(crate) fn parse(keyword: &[u8], operand: &'a [u8]) -> Option<Self> {
        let (operand, wants_equal) = match keyword.to_ascii_uppercase().as_slice() {
            b"IFEQ" => (Operand::String(operand), true),
            b"IFNE" => (Operand::String(operand), false),
            b"IFDEQ" => (Operand::Digest(operand), true),
            b"IFDNE" => (Operand::Digest(operand), false),
            _ => return None,
        };
        Some(Self { operand, wants_equal })
    }

    /// Returns whether the condition holds for a missing key, which equals nothing.
    pub(crate) fn holds_for_missing(self) -> bool {
        !self.wants_equal
    }

    /// Returns whether the condition holds for `value`.
    ///
    /// # Errors
    /// The digest operand has the wrong length.
    pub(crate) fn holds_for(self, value: Value<'_>) -> Result<bool, CommandError> {
        let equal = match self.operand {
            Operand::String(expected) => *bytes_of(value) == *expected,
            Operand::Digest(expected) if expected.len() != DIGEST_DIGITS => return Err(INVALID_DIGEST_ERROR),
            Operand::Digest(expected) => digest(value).as_bytes().eq_ignore_ascii_case(expected),
        };
        Ok(equal == self.wants_equal)
    }
}

/// Returns the digest of a string as DIGEST reports it: XXH3 in hexadecimal.
pub(crate) fn digest(value: Value<'_>) -> String {
    format!("{:0DIGEST_DIGITS$x}", XxHash3_64::oneshot(&bytes_of(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_xxh3_without_a_seed() {
        // The first value is from the XXH3 specification. The others were generated with the Python package
        // `xxhash`.
        for (text, expected) in
            [("", "2d06800538d394c2"), ("12345", "f34099ede96b5581"), ("hello world", "d447b1ea40e6988b")]
        {
            assert_eq!(digest(Value::Bytes { bytes: text.as_bytes(), raw: false }), expected);
        }
        assert_eq!(digest(Value::Int(12345)), "f34099ede96b5581");
    }
}
