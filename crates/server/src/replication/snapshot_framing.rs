//! Separates the snapshot of a full sync from its header, its EOF marker and the stream that follows.

use std::borrow::Cow;

use super::snapshot_header::{HeaderError, SnapshotHeader, read_snapshot_header};

/// The length of the EOF marker that ends a snapshot of unknown size.
pub(super) const EOF_MARKER_BYTES: usize = 40;

/// The part of a full sync that the next input belongs to.
#[derive(Debug)]
pub(super) enum Framing {
    Header(Vec<u8>),
    LengthPrefixed {
        total_bytes: u64,
        remaining_bytes: u64,
    },
    /// The snapshot ends with `marker`. The input so far ends with its first `matched` bytes, which are held back.
    EofMarked {
        marker: [u8; EOF_MARKER_BYTES],
        matched: usize,
    },
    Done,
}

impl Framing {
    /// Consumes a prefix of `input`. Returns its length, and the bytes of the snapshot that have become known.
    ///
    /// # Errors
    /// The header is invalid.
    pub(super) fn advance<'a>(&mut self, input: &'a [u8]) -> Result<(usize, Cow<'a, [u8]>), HeaderError> {
        let (consumed, payload, has_ended) = match self {
            Self::Header(line) => {
                let (consumed, header) = read_snapshot_header(line, input)?;
                match header {
                    None => {}
                    Some(SnapshotHeader::LengthPrefixed(total_bytes)) => {
                        *self = Self::LengthPrefixed { total_bytes, remaining_bytes: total_bytes };
                    }
                    Some(SnapshotHeader::EofMarked(marker)) => *self = Self::EofMarked { marker, matched: 0 },
                }
                (consumed, Cow::default(), false)
            }
            Self::LengthPrefixed { remaining_bytes, .. } => {
                let count = input.len().min(usize::try_from(*remaining_bytes).unwrap_or(usize::MAX));
                *remaining_bytes -= count as u64;
                (count, Cow::Borrowed(&input[..count]), *remaining_bytes == 0)
            }
            Self::EofMarked { marker, matched } => {
                let held = *matched;
                let bytes =
                    if held == 0 { Cow::Borrowed(input) } else { [&marker[..held], input].concat().into() };
                let found = memchr::memmem::find(&bytes, &marker[..]);
                *matched =
                    (1..EOF_MARKER_BYTES).rfind(|count| bytes.ends_with(&marker[..*count])).unwrap_or(0);
                let end = found.unwrap_or(bytes.len() - *matched);
                let payload = match bytes {
                    Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[..end]),
                    Cow::Owned(mut bytes) => {
                        bytes.truncate(end);
                        Cow::Owned(bytes)
                    }
                };
                (found.map_or(input.len(), |at| at + EOF_MARKER_BYTES - held), payload, found.is_some())
            }
            Self::Done => (0, Cow::default(), true),
        };
        if has_ended {
            *self = Self::Done;
        }
        Ok((consumed, payload))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_is_the_same_however_the_input_is_cut() {
        let marker = "ab".repeat(20);
        let snapshot = format!("REDIS{}x{}y", &marker[..39], &marker[..7]);
        let framed =
            [format!("\n$EOF:{marker}\r\n{snapshot}{marker}"), format!("${}\r\n{snapshot}", snapshot.len())];
        for input in framed.map(|framed| framed + "*1\r\n") {
            for size in 1..=input.len() {
                let (mut framing, mut rest, mut received) =
                    (Framing::Header(Vec::new()), input.as_bytes(), Vec::new());
                while !matches!(framing, Framing::Done) {
                    let (consumed, payload) = framing.advance(&rest[..size.min(rest.len())]).unwrap();
                    received.extend_from_slice(&payload);
                    rest = &rest[consumed..];
                }
                assert_eq!(
                    (&received[..], rest),
                    (snapshot.as_bytes(), &b"*1\r\n"[..]),
                    "in chunks of {size}"
                );
            }
        }
    }
}
