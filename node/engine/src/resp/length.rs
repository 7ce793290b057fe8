//! Lines that say how much follows, `*3` and `$12`, of which any part may not have come yet.

use super::number::parse_i64;
use super::protocol_error::{BULK_COUNT_TOO_LONG, INVALID_CRLF, ProtocolError};

/// The longest inline line, and the longest line of digits.
pub(super) const LINE_BYTES_MAX: usize = 64 << 10;

/// What stands where a bulk string should begin: an error once its line is whole, so that no half of it stays unread.
#[cold]
pub(super) fn no_bulk_header(bytes: &[u8]) -> Result<Option<(u64, usize)>, ProtocolError> {
    match memchr::memchr(b'\r', bytes) {
        Some(end) if end > LINE_BYTES_MAX => Err(ProtocolError::text(BULK_COUNT_TOO_LONG)),
        Some(end) if end + 1 < bytes.len() => {
            Err(ProtocolError([b"Protocol error: expected '$', got '", &bytes[..1], b"'"].concat().into()))
        }
        None if bytes.len() > LINE_BYTES_MAX => Err(ProtocolError::text(BULK_COUNT_TOO_LONG)),
        _ => Ok(None),
    }
}

/// The highest number that [`short_length`] reads.
pub(super) const SHORT_LENGTH_MAX: usize = 9_999;

/// Read the line at `start` if it is whole, and has this type byte and a plain number of up to four digits: the number, and
/// the position after its line break.
#[inline(always)]
pub(super) fn short_length(bytes: &[u8], start: usize, kind: u8) -> Option<(usize, usize)> {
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

/// Read the line at `start`, a type byte and an integer: the number (`None` if it is none) and the position after its
/// line break, or `None` while the line is not whole.
#[inline]
pub(super) fn read_length(
    bytes: &[u8],
    start: usize,
    too_long: &'static str,
) -> Result<Option<(Option<i64>, usize)>, ProtocolError> {
    // Nearly every length has at most three digits and a line break behind it.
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
            return Err(ProtocolError::text(too_long));
        }
        return Ok(None);
    };
    if end > LINE_BYTES_MAX {
        return Err(ProtocolError::text(too_long));
    }
    match line.get(end + 1) {
        None => Ok(None),
        Some(b'\n') => Ok(Some((parse_i64(&line[1..end]), start + end + 2))),
        Some(_) => Err(INVALID_CRLF),
    }
}
