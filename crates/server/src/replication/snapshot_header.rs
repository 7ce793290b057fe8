//! Parses the header line that precedes the snapshot in a full sync.

use std::fmt;

use super::snapshot_framing::EOF_MARKER_BYTES;

/// Longer lines are rejected.
const LINE_BYTES_MAX: usize = 256;

/// How the end of the snapshot is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotHeader {
    /// By its length in bytes (`$<length>`).
    LengthPrefixed(u64),
    /// By this trailing marker (`$EOF:<marker>`).
    EofMarked([u8; EOF_MARKER_BYTES]),
}

/// The primary sent something other than a snapshot header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderError(String);

impl fmt::Display for HeaderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected a snapshot header from the primary, but received: {}", self.0)
    }
}

/// Parses the header incrementally, buffering partial input in `line`. Returns the number of bytes consumed,
/// and the header once it is complete. Empty lines before it are keepalives.
///
/// # Errors
/// The line is not a valid header.
pub(crate) fn read_snapshot_header(
    line: &mut Vec<u8>,
    bytes: &[u8],
) -> Result<(usize, Option<SnapshotHeader>), HeaderError> {
    let end = memchr::memchr(b'\n', bytes);
    let consumed = end.map_or(bytes.len(), |end| end + 1);
    line.extend_from_slice(&bytes[..consumed]);
    let invalid = |line: &[u8]| Err(HeaderError(String::from_utf8_lossy(line).into_owned()));
    if line.len() > LINE_BYTES_MAX {
        return invalid(&line[..LINE_BYTES_MAX]);
    }
    if end.is_none() {
        return Ok((consumed, None));
    }
    let complete_line = std::mem::take(line);
    let text = complete_line.trim_ascii_end();
    if text.is_empty() {
        return Ok((consumed, None));
    }
    let eof_marked =
        text.strip_prefix(b"$EOF:").and_then(|mark| mark.try_into().ok()).map(SnapshotHeader::EofMarked);
    let length_prefixed = || {
        let length = std::str::from_utf8(text.strip_prefix(b"$")?).ok()?.parse().ok()?;
        Some(SnapshotHeader::LengthPrefixed(length))
    };
    match eof_marked.or_else(length_prefixed) {
        Some(header) => Ok((consumed, Some(header))),
        None => invalid(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `bytes` both byte by byte and at once. Returns the header and the number of bytes left over.
    fn read(bytes: &[u8]) -> Result<(Option<SnapshotHeader>, usize), String> {
        let mut results = [1, bytes.len()].into_iter().map(|step| {
            let mut line = Vec::new();
            let mut at = 0;
            while at < bytes.len() {
                let part = &bytes[at..bytes.len().min(at + step)];
                let (consumed, header) = read_snapshot_header(&mut line, part).map_err(|error| error.0)?;
                at += consumed;
                if header.is_some() {
                    return Ok((header, bytes.len() - at));
                }
            }
            Ok((None, 0))
        });
        let first = results.next().unwrap();
        assert_eq!(results.next().unwrap(), first);
        first
    }

    #[test]
    fn snapshot_header_is_parsed_as_a_length_or_eof_marker() {
        assert_eq!(read(b"\n\n$5\r\nREDIS"), Ok((Some(SnapshotHeader::LengthPrefixed(5)), 5)));
        let eof_marked = [b"\n$EOF:", &[b'x'; 40][..], b"\r\nR"].concat();
        assert_eq!(read(&eof_marked), Ok((Some(SnapshotHeader::EofMarked([b'x'; 40])), 1)));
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
