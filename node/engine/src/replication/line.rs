//! Parses the header line that precedes the snapshot in a full sync.

use std::fmt;

use super::full_sync::MARK_BYTES;

/// Longer lines are rejected.
const LINE_BYTES_MAX: usize = 256;

/// How the end of the snapshot is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announced {
    /// By its length in bytes (`$<length>`).
    Counted(u64),
    /// By this trailing marker (`$EOF:<marker>`).
    Marked([u8; MARK_BYTES]),
}

/// The primary sent something other than a snapshot header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineError(String);

impl fmt::Display for LineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected a snapshot header from the primary, but received: {}", self.0)
    }
}

/// Parses the header incrementally, buffering partial input in `line`. Returns the number of bytes consumed,
/// and the header once it is complete. Empty lines before it are keepalives.
///
/// # Errors
/// The line is not a valid header.
pub fn read_announcement(line: &mut Vec<u8>, bytes: &[u8]) -> Result<(usize, Option<Announced>), LineError> {
    let end = memchr::memchr(b'\n', bytes);
    let taken = end.map_or(bytes.len(), |end| end + 1);
    line.extend_from_slice(&bytes[..taken]);
    let refused = |line: &[u8]| Err(LineError(String::from_utf8_lossy(line).into_owned()));
    if line.len() > LINE_BYTES_MAX {
        return refused(&line[..LINE_BYTES_MAX]);
    }
    if end.is_none() {
        return Ok((taken, None));
    }
    let whole = std::mem::take(line);
    let text = whole.trim_ascii_end();
    if text.is_empty() {
        return Ok((taken, None));
    }
    let marked = text.strip_prefix(b"$EOF:").and_then(|mark| mark.try_into().ok()).map(Announced::Marked);
    let counted = || {
        let length = std::str::from_utf8(text.strip_prefix(b"$")?).ok()?.parse().ok()?;
        Some(Announced::Counted(length))
    };
    match marked.or_else(counted) {
        Some(announced) => Ok((taken, Some(announced))),
        None => refused(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `bytes` both byte by byte and at once. Returns the header and the number of bytes left over.
    fn read(bytes: &[u8]) -> Result<(Option<Announced>, usize), String> {
        let mut results = [1, bytes.len()].into_iter().map(|step| {
            let mut line = Vec::new();
            let mut at = 0;
            while at < bytes.len() {
                let part = &bytes[at..bytes.len().min(at + step)];
                let (taken, announced) = read_announcement(&mut line, part).map_err(|error| error.0)?;
                at += taken;
                if announced.is_some() {
                    return Ok((announced, bytes.len() - at));
                }
            }
            Ok((None, 0))
        });
        let first = results.next().unwrap();
        assert_eq!(results.next().unwrap(), first);
        first
    }

    #[test]
    fn header_is_a_length_or_eof_marker_after_keepalives() {
        assert_eq!(read(b"\n\n$5\r\nREDIS"), Ok((Some(Announced::Counted(5)), 5)));
        let marked = [b"\n$EOF:", &[b'x'; 40][..], b"\r\nR"].concat();
        assert_eq!(read(&marked), Ok((Some(Announced::Marked([b'x'; 40])), 1)));
        assert_eq!(read(b"\n\n$1"), Ok((None, 0)));
    }

    #[test]
    fn invalid_header_is_quoted_in_the_error() {
        assert_eq!(read(b"-ERR no\r\n"), Err("-ERR no".to_owned()));
        assert_eq!(read(b"$EOF:short\r\n"), Err("$EOF:short".to_owned()));
        assert_eq!(read(b"$-5\r\n"), Err("$-5".to_owned()));
        assert_eq!(read(&[b'x'; 300]), Err("x".repeat(256)));
    }
}
