//! Stream entry IDs.

use std::fmt;

use itoa::Buffer;
use pycluster_resp::parse_i64;

/// A stream entry ID: a Unix time in milliseconds and a sequence number within that millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    pub ms: u64,
    pub seq: u64,
}

/// Maximum length of an ID formatted as `ms-seq`.
pub const ID_TEXT_BYTES_MAX: usize = 41;

/// Longer input is rejected, regardless of its content.
const ID_INPUT_BYTES_MAX: usize = 127;

/// An ID argument, which may be incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedId {
    /// `ms-seq`.
    Full(StreamId),
    /// `ms` alone.
    MsOnly(u64),
    /// `ms-*`: the server assigns the sequence number.
    AutoSeq(u64),
}

impl StreamId {
    pub const MIN: Self = Self { ms: 0, seq: 0 };
    pub const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    pub const fn new(ms: u64, seq: u64) -> Self {
        Self { ms, seq }
    }

    /// Returns the next ID, or `None` for the maximum ID.
    pub fn next(self) -> Option<Self> {
        match self.seq.checked_add(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, seq: 0 }),
        }
    }

    /// Returns the previous ID, or `None` for 0-0.
    pub fn previous(self) -> Option<Self> {
        match self.seq.checked_sub(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_sub(1)?, seq: u64::MAX }),
        }
    }

    /// Returns the big-endian encoding, which sorts in the same order as the IDs.
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.seq)).to_be_bytes()
    }

    /// Formats the ID as `ms-seq` into `buffer` and returns the written part.
    #[inline]
    pub fn write(self, buffer: &mut [u8; ID_TEXT_BYTES_MAX]) -> &[u8] {
        let (mut ms, mut seq) = (Buffer::new(), Buffer::new());
        let (ms, seq) = (ms.format(self.ms).as_bytes(), seq.format(self.seq).as_bytes());
        buffer[..ms.len()].copy_from_slice(ms);
        buffer[ms.len()] = b'-';
        let end = ms.len() + 1 + seq.len();
        buffer[ms.len() + 1..end].copy_from_slice(seq);
        &buffer[..end]
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl ParsedId {
    /// Parses an ID in any form that Redis accepts. Returns `None` for invalid input.
    ///
    /// As in Redis's C parser, a NUL byte ends the input, and a number may have leading whitespace, a sign
    /// and leading zeros.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text.len() > ID_INPUT_BYTES_MAX {
            return None;
        }
        let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
        let Some(dash) = memchr::memchr(b'-', text) else {
            return Some(Self::MsOnly(parse_unsigned(text)?));
        };
        let ms = parse_unsigned(&text[..dash])?;
        match &text[dash + 1..] {
            b"*" => Some(Self::AutoSeq(ms)),
            seq => Some(Self::Full(StreamId { ms, seq: parse_unsigned(seq)? })),
        }
    }

    /// Returns the ID, using `default_seq` as the sequence number if the client omitted it. Returns `None`
    /// for `ms-*`.
    pub fn with_seq(self, default_seq: u64) -> Option<StreamId> {
        match self {
            Self::Full(id) => Some(id),
            Self::MsOnly(ms) => Some(StreamId { ms, seq: default_seq }),
            Self::AutoSeq(_) => None,
        }
    }
}

/// Parses a number like `strtoull`, except that a canonical negative integer is rejected.
fn parse_unsigned(text: &[u8]) -> Option<u64> {
    if parse_i64(text).is_some_and(|value| value < 0) {
        return None;
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let start = text.iter().position(|byte| !is_space(byte))?;
    let (negative, digits) = match &text[start..] {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let magnitude: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(if negative { magnitude.wrapping_neg() } else { magnitude })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_increment_and_decrement_carry_across_milliseconds() {
        assert_eq!(StreamId::new(5, u64::MAX).next(), Some(StreamId::new(6, 0)));
        assert_eq!(StreamId::new(6, 0).previous(), Some(StreamId::new(5, u64::MAX)));
        assert_eq!(StreamId::MAX.next(), None);
        assert_eq!(StreamId::MIN.previous(), None);
        assert!(StreamId::new(1, 9) < StreamId::new(2, 0));
    }

    #[test]
    fn maximum_id_fits_the_text_buffer() {
        let text = StreamId::MAX.to_string();
        assert_eq!(text.len(), ID_TEXT_BYTES_MAX);
        assert_eq!(StreamId::MAX.write(&mut [0; ID_TEXT_BYTES_MAX]), text.as_bytes());
        assert_eq!(StreamId::new(0, 7).write(&mut [0; ID_TEXT_BYTES_MAX]), b"0-7");
    }

    #[test]
    fn id_parsing_follows_strtoull() {
        let full = |ms, seq| Some(ParsedId::Full(StreamId::new(ms, seq)));
        for (text, id) in [
            ("1-2", full(1, 2)),
            ("7", Some(ParsedId::MsOnly(7))),
            ("7-*", Some(ParsedId::AutoSeq(7))),
            ("18446744073709551615-18446744073709551615", full(u64::MAX, u64::MAX)),
            ("01-+2", full(1, 2)),
            (" 1-\t2", full(1, 2)),
            ("1--02", full(1, u64::MAX - 1)),
            ("1-2\0junk", full(1, 2)),
            ("1--2", None),
            ("-1", None),
            ("18446744073709551616", None),
            ("1-2-3", None),
            ("1 -2", None),
            ("1-", None),
            ("-", None),
            ("*", None),
            ("", None),
            ("0x1", None),
        ] {
            assert_eq!(ParsedId::parse(text.as_bytes()), id, "{text:?}");
        }
        assert_eq!(ParsedId::parse(&[b'0'; 128]), None);
    }
}
