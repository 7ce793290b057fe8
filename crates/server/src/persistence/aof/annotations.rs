//! AOF annotations: comment lines between commands that record a timestamp (`#TS:1700000000`), the
//! replication position or the setting `value-compression`.

use pycluster_store::rdb::write::ReplicationInfo;

use crate::replication::is_replication_id;

/// Maximum length of an annotation, including the line terminator.
const ANNOTATION_BYTES_MAX: usize = 1024;

/// The result of scanning a line that starts with `#`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Annotation {
    /// A complete line of this many bytes.
    Complete(usize),
    /// The line terminator has not arrived yet.
    Partial,
    /// The line exceeds `ANNOTATION_BYTES_MAX`.
    TooLong,
}

/// Parses a timestamp annotation into Unix seconds. Returns `None` for any other line.
pub(super) fn parse_timestamp(line: &[u8]) -> Option<i64> {
    std::str::from_utf8(line).ok()?.strip_prefix("#TS:")?.trim_end().parse().ok()
}

/// Returns the annotation that records `value-compression`.
pub(super) fn compression_line(is_on: bool) -> &'static [u8] {
    if is_on { b"#COMPRESSION:yes\r\n" } else { b"#COMPRESSION:no\r\n" }
}

/// Parses a [`compression_line`]. Returns `None` for any other line.
pub(super) fn parse_compression(line: &[u8]) -> Option<bool> {
    [true, false].into_iter().find(|&is_on| line == compression_line(is_on))
}

/// Finds the end of the annotation at the start of `bytes`.
pub(super) fn scan_annotation(bytes: &[u8]) -> Annotation {
    match memchr::memchr(b'\n', &bytes[..bytes.len().min(ANNOTATION_BYTES_MAX)]) {
        Some(end) => Annotation::Complete(end + 1),
        None if bytes.len() >= ANNOTATION_BYTES_MAX => Annotation::TooLong,
        None => Annotation::Partial,
    }
}

/// An annotation that records the replication position:
/// `#PLACE:VERSION:HISTORY:OFFSET:SHARD:FOLLOWED:SKIPPED:EXACT`.
///
/// The commands after it are the replication stream byte for byte, so the position is known wherever the file
/// ends. Other servers ignore the line, and the commands that they append are not part of the stream. See
/// [`Manifest::is_exclusive`](super::manifest::Manifest::is_exclusive).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PositionMarker {
    pub position: ReplicationInfo,
    /// Length of the `SELECT` that follows the line. It restores the current database and is not part of the
    /// stream.
    pub(crate) skipped_bytes: u64,
}

impl PositionMarker {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Self { position, skipped_bytes } = self;
        let (followed, exact) = (u8::from(position.is_resumable), u8::from(position.is_exact));
        format!("#PLACE:{}:{followed}:{skipped_bytes}:{exact}\r\n", position.position_text()).into_bytes()
    }

    /// Parses a `#PLACE` line. Returns `None` for any other line.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("#PLACE:")?.strip_suffix("\r\n")?;
        let (position, rest) = ReplicationInfo::parse_position(text)?;
        // Ignore extra fields that later releases may add.
        let mut parts = rest?.split(':');
        let is_followed = parts.next()? == "1";
        let skipped_bytes = parts.next()?.parse().ok()?;
        let is_exact = parts.next() == Some("1");
        Some(Self {
            position: ReplicationInfo { is_resumable: is_followed, is_exact, ..position },
            skipped_bytes,
        })
    }
}

/// An annotation that records the final replication ID and offset when a node closes its AOF:
/// `#REPL:ID:OFFSET:DB:BYTES`.
///
/// It is valid only as the very last line. Releases that predate [`PositionMarker`] resume replication from
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EndMarker {
    pub position: ReplicationInfo,
    /// The number of bytes directly before the line that are the tail of the replication stream.
    pub(crate) tail_bytes: u64,
}

impl EndMarker {
    pub(super) fn encode(&self) -> Vec<u8> {
        let ReplicationInfo { db, id, offset, .. } = &self.position;
        let db = db.map_or(-1, |db| db as i64);
        format!("#REPL:{id}:{offset}:{db}:{}\r\n", self.tail_bytes).into_bytes()
    }

    /// Parses a `#REPL` line. Returns `None` for any other line.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("#REPL:")?.strip_suffix("\r\n")?;
        let mut parts = text.split(':');
        let id = parts.next().filter(|id| is_replication_id(id))?.to_owned();
        let offset = parts.next()?.parse().ok().filter(|offset| *offset >= 0)?;
        let db = usize::try_from(parts.next()?.parse::<i64>().ok()?).ok();
        let tail_bytes = parts.next()?.parse().ok().filter(|bytes| *bytes <= offset as u64)?;
        let position = ReplicationInfo { db, ..ReplicationInfo::from_id_and_offset(id, offset) };
        parts.next().is_none().then_some(Self { position, tail_bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_position(db: Option<usize>, version: u64) -> ReplicationInfo {
        ReplicationInfo { db, version, ..ReplicationInfo::from_id_and_offset("a1".repeat(20), 1_000) }
    }

    #[test]
    fn position_markers_round_trip_and_malformed_lines_are_rejected() {
        for db in [None, Some(3)] {
            let line = EndMarker { position: sample_position(db, 0), tail_bytes: 20 };
            let bytes = line.encode();
            assert_eq!(EndMarker::parse(&bytes), Some(line));
            assert_eq!(EndMarker::parse(&bytes[..bytes.len() - 1]), None);
        }
        let mark = PositionMarker {
            position: ReplicationInfo { shard: "b".repeat(40), ..sample_position(None, 7) },
            skipped_bytes: 23,
        };
        let bytes = mark.encode();
        assert_eq!(PositionMarker::parse(&bytes), Some(mark));
        assert_eq!(
            (PositionMarker::parse(&bytes[..bytes.len() - 1]), EndMarker::parse(&bytes)),
            (None, None)
        );
        let id = "a".repeat(40);
        for text in [
            "#TS:1".to_owned(),
            format!("#REPL:{id}:-1:0:0"),
            format!("#REPL:{id}:1:0:2"),
            format!("#REPL:{id}:1:0:0:0"),
            format!("#PLACE:1:{id}:1:"),
            format!("#PLACE:1:{id}:-1::1:0"),
            "#PLACE:1:short:1::1:0".to_owned(),
        ] {
            let line = format!("{text}\r\n");
            assert!(
                EndMarker::parse(line.as_bytes()).is_none()
                    && PositionMarker::parse(line.as_bytes()).is_none(),
                "{text}"
            );
        }
    }
}
