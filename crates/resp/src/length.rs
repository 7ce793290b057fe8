//! Parses RESP length headers such as `*3` and `$12` from possibly incomplete input.

use super::number::parse_i64;
use super::protocol_error::{BULK_COUNT_TOO_LONG_ERROR, INVALID_CRLF_ERROR, ProtocolError};

/// The maximum length of an inline command or a length header.
pub(super) const LINE_BYTES_MAX: usize = 64 << 10;

/// Handles input that is not the expected bulk string header. The error is returned only once the line is
/// complete, so that no part of it stays unread.
#[cold]
pub(super) fn reject_bulk_header(bytes: &[u8]) -> Result<Option<(u64, usize)>, ProtocolError> {
    match memchr::memchr(b'\r', bytes) {
        Some(end) if end > LINE_BYTES_MAX => Err(ProtocolError::from_static(BULK_COUNT_TOO_LONG_ERROR)),
        Some(end) if end + 1 < bytes.len() => {
            Err(ProtocolError([b"Protocol error: expected '$', got '", &bytes[..1], b"'"].concat().into()))
        }
        None if bytes.len() > LINE_BYTES_MAX => Err(ProtocolError::from_static(BULK_COUNT_TOO_LONG_ERROR)),
        _ => Ok(None),
    }
}

/// The largest length that [`parse_short_length`] parses.
pub(super) const SHORT_LENGTH_MAX: usize = 9_999;

/// Parses a complete header at `start` that has the type byte `kind` and up to four digits. Returns the
/// length and the offset after the CRLF.
#[inline(always)]
pub(super) fn parse_short_length(bytes: &[u8], start: usize, kind: u8) -> Option<(usize, usize)> {
    let digit = |byte: &u8| usize::from(byte - b'0');
    let (number, digits) = match bytes.get(start..)?.strip_prefix(&[kind])? {
        [a @ b'0'..=b'9', b'\r', b'\n', ..] => (digit(a), 1),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', rest @ ..] => {
            let two = 10 * digit(a) + digit(b);
            match rest {
                [b'\r', b'\n', ..] => (two, 2),
                [c @ b'0'..=b'9', b'\r', b'\n', ..] => (10 * two + digit(c), 3),
                [c @ b'0'..=b'9', d @ b'0'..=b'9', b'\r', b'\n', ..] => {
                    (100 * two + 10 * digit(c) + digit(d), 4)
                }
                _ => return None,
            }
        }
        _ => return None,
    };
    Some((number, start + 1 + digits + 2))
}

/// Parses the header at `start`: a type byte and an integer. Returns the integer (`None` if invalid) and the
/// offset after the CRLF, or `None` if the line is incomplete.
#[inline]
pub(super) fn read_length(
    bytes: &[u8],
    start: usize,
    too_long: &'static str,
) -> Result<Option<(Option<i64>, usize)>, ProtocolError> {
    // Fast path: nearly every length is a few digits followed by CRLF.
    let from = start + 1;
    let mut value = 0i64;
    let mut at = from;
    while let Some(digit) = bytes.get(at).map(|byte| byte.wrapping_sub(b'0')).filter(|digit| *digit < 10) {
        value = value * 10 + i64::from(digit);
        at += 1;
        if at - from > 9 {
            return read_long_length(bytes, start, too_long);
        }
    }
    if at > from && (at == from + 1 || bytes[from] != b'0') && bytes.get(at..at + 2) == Some(b"\r\n") {
        return Ok(Some((Some(value), at + 2)));
    }
    read_long_length(bytes, start, too_long)
}

#[cold]
fn read_long_length(
    bytes: &[u8],
    start: usize,
    too_long: &'static str,
) -> Result<Option<(Option<i64>, usize)>, ProtocolError> {
    let line = &bytes[start..];
    let Some(end) = memchr::memchr(b'\r', line) else {
        if line.len() > LINE_BYTES_MAX {
            return Err(ProtocolError::from_static(too_long));
        }
        return Ok(None);
    };
    if end > LINE_BYTES_MAX {
        return Err(ProtocolError::from_static(too_long));
    }
    match line.get(end + 1) {
        None => Ok(None),
        Some(b'\n') => Ok(Some((parse_i64(&line[1..end]), start + end + 2))),
        Some(_) => Err(INVALID_CRLF_ERROR),
    }
}
