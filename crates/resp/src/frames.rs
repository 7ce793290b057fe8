//! Reads RESP replies: finds their boundaries, and decodes their elements in place.

use crate::parse_i64;

/// Finds the end of a reply that may arrive in several reads, without scanning any element twice.
#[derive(Debug, Default)]
pub struct FrameScanner {
    /// The offset of the next element, which may be beyond the received bytes.
    offset: usize,
    /// The number of elements that follow the next one, or `None` once the last element has begun.
    remaining: Option<usize>,
}

/// A peer has sent bytes that are not RESP.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidFrameError;

impl FrameScanner {
    /// Continues scanning the reply that starts at `bytes[0]`. Returns its length once it is complete.
    #[inline]
    pub fn advance(&mut self, bytes: &[u8]) -> Result<Option<usize>, InvalidFrameError> {
        if self.offset == 0 {
            self.remaining = Some(0);
        }
        while let Some(remaining) = self.remaining {
            let Some((kind, line, header_bytes)) = bytes.get(self.offset..).and_then(split_header) else {
                return Ok(None);
            };
            let length =
                || parse_i64(line).ok_or(InvalidFrameError).map(|length| usize::try_from(length).ok());
            let (body_bytes, children) = match kind {
                b'$' | b'=' | b'!' => (length()?.map_or(0, |length| length + 2), 0),
                b'*' | b'~' | b'>' => (0, length()?.unwrap_or(0)),
                b'%' => (0, 2 * length()?.unwrap_or(0)),
                // An attribute precedes the element that it describes.
                b'|' => (0, 2 * length()?.unwrap_or(0) + 1),
                b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' | b'?' => (0, 0),
                _ => return Err(InvalidFrameError),
            };
            self.offset += header_bytes + body_bytes;
            self.remaining = (remaining + children).checked_sub(1);
        }
        Ok((self.offset <= bytes.len()).then(|| std::mem::take(&mut self.offset)))
    }
}

/// Returns the type byte of the element at `bytes[0]`, the rest of its first line, and that line's length.
/// Returns `None` if the line is incomplete.
#[inline]
pub fn split_header(bytes: &[u8]) -> Option<(u8, &[u8], usize)> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((bytes[0], bytes.get(1..end.saturating_sub(1)).unwrap_or_default(), end + 1))
}

/// Consumes a complete reply element by element, descending into aggregates.
#[derive(Debug, Default)]
pub struct FrameReader<'a>(&'a [u8]);

impl<'a> FrameReader<'a> {
    pub fn new(frame: &'a [u8]) -> Self {
        Self(frame)
    }

    /// Consumes the first line of the next element, and returns its type byte and the rest of the line.
    #[inline]
    pub fn header(&mut self) -> Option<(u8, &'a [u8])> {
        let (kind, line, header_bytes) = split_header(self.0)?;
        self.0 = &self.0[header_bytes..];
        Some((kind, line))
    }

    /// Consumes the contents of the string whose header ended with `line`. Returns `None` for a null string.
    #[inline]
    pub fn body(&mut self, line: &[u8]) -> Option<&'a [u8]> {
        let (body, rest) = self.0.split_at_checked(usize::try_from(parse_i64(line)?).ok()?)?;
        self.0 = rest.get(2..)?;
        Some(body)
    }
}

/// Iterates over an array of bulk strings, such as an encoded command. Further arrays may follow it.
pub fn bulk_strings(frames: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = FrameReader::new(frames);
    std::iter::from_fn(move || {
        let (_, line) = std::iter::from_fn(|| reader.header()).find(|(kind, _)| *kind == b'$')?;
        reader.body(line)
    })
}

/// Returns the message of an error reply.
#[inline]
pub fn error_text(frame: &[u8]) -> Option<&[u8]> {
    frame.strip_prefix(b"-")?.strip_suffix(b"\r\n")
}

pub fn integer(frame: &[u8]) -> Option<i64> {
    parse_i64(frame.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
}

pub fn is_null(frame: &[u8]) -> bool {
    matches!(frame, b"$-1\r\n" | b"*-1\r\n" | b"_\r\n")
}

/// Returns the contents of a bulk or verbatim string.
#[inline]
pub fn string(frame: &[u8]) -> Option<&[u8]> {
    let (kind, _, header_bytes) = split_header(frame)?;
    let body = frame[header_bytes..].strip_suffix(b"\r\n")?;
    match kind {
        b'$' => Some(body),
        b'=' => body.get("txt:".len()..),
        _ => None,
    }
}

/// Iterates over the elements of a complete aggregate. Any other reply has none.
pub fn elements(frame: &[u8]) -> impl Iterator<Item = &[u8]> {
    let header = split_header(frame).filter(|(kind, ..)| b"*~>%".contains(kind));
    let mut rest = header.map_or(&[][..], |(.., header_bytes)| &frame[header_bytes..]);
    std::iter::from_fn(move || {
        let length = FrameScanner::default().advance(rest).ok()??;
        rest.split_off(..length)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_ends_at_the_same_byte_however_it_arrives() {
        for frame in [
            "+OK\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "*0\r\n",
            "$4\r\n\r\n\r\n\r\n",
            "*3\r\n$0\r\n\r\n*2\r\n:1\r\n_\r\n%1\r\n+a\r\n=5\r\ntxt:b\r\n",
            "|1\r\n+key\r\n,1.5\r\n#t\r\n",
        ] {
            let bytes = format!("{frame}:7\r\n").into_bytes();
            let mut scanner = FrameScanner::default();
            for received in 0..frame.len() {
                assert_eq!(scanner.advance(&bytes[..received]), Ok(None), "{frame:?} at {received}");
            }
            assert_eq!(scanner.advance(&bytes), Ok(Some(frame.len())));
            assert_eq!(scanner.advance(&bytes[frame.len()..]), Ok(Some(4)));
        }
        assert_eq!(FrameScanner::default().advance(b"STORED\r\n"), Err(InvalidFrameError));
    }

    #[test]
    fn bulk_strings_may_contain_line_breaks_and_end_at_a_truncated_string() {
        let found: Vec<_> =
            bulk_strings(b"*2\r\n$0\r\n\r\n$3\r\n\r\n$\r\n*1\r\n$1\r\na\r\n$5\r\nab").collect();
        assert_eq!(found, [&b""[..], b"\r\n$", b"a"]);
    }

    #[test]
    fn elements_of_an_aggregate_are_complete_frames() {
        let found: Vec<_> = elements(b"*3\r\n$1\r\na\r\n*1\r\n:5\r\n$-1\r\n").collect();
        assert_eq!(found, [&b"$1\r\na\r\n"[..], b"*1\r\n:5\r\n", b"$-1\r\n"]);
        assert_eq!(
            (string(found[0]), string(found[2]), elements(found[0]).count()),
            (Some(&b"a"[..]), None, 0)
        );
    }
}
