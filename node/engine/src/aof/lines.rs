//! AOF annotations: comment lines between commands that record a timestamp (`#TS:1700000000`) or the
//! replication position.

use crate::rdb::write::ReplicationInfo;
use crate::replication::is_history_id;

/// Maximum length of an annotation, including the line terminator.
const ANNOTATION_BYTES_MAX: usize = 1024;

/// The result of scanning a line that starts with `#`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Annotation {
    /// A complete line of this many bytes.
    Whole(usize),
    /// The line terminator has not arrived yet.
    Partial,
    /// The line exceeds `ANNOTATION_BYTES_MAX`.
    TooLong,
}

/// Parses a timestamp annotation into Unix seconds. Returns `None` for any other line.
pub(super) fn second_of(line: &[u8]) -> Option<i64> {
    std::str::from_utf8(line).ok()?.strip_prefix("#TS:")?.trim_end().parse().ok()
}

/// Finds the end of the annotation at the start of `bytes`.
pub(super) fn annotation(bytes: &[u8]) -> Annotation {
    match memchr::memchr(b'\n', &bytes[..bytes.len().min(ANNOTATION_BYTES_MAX)]) {
        Some(end) => Annotation::Whole(end + 1),
        None if bytes.len() >= ANNOTATION_BYTES_MAX => Annotation::TooLong,
        None => Annotation::Partial,
    }
}

/// An annotation that records the replication position:
/// `#PLACE:VERSION:HISTORY:OFFSET:SHARD:FOLLOWED:SKIPPED`.
///
/// The commands after it are the replication stream byte for byte, so the position is known wherever the file
/// ends. Other servers ignore the line, and the commands that they append are not part of the stream. See
/// [`Manifest::is_ours`](super::manifest::Manifest::is_ours).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub place: ReplicationInfo,
    /// Length of the `SELECT` that follows the line. It restores the current database and is not part of the
    /// stream.
    pub skipped_bytes: u64,
}

impl Mark {
    pub fn write(&self) -> Vec<u8> {
        let Self { place, skipped_bytes } = self;
        let followed = u8::from(place.is_followed);
        format!("#PLACE:{}:{followed}:{skipped_bytes}\r\n", place.place_text()).into_bytes()
    }

    /// Parses a `#PLACE` line. Returns `None` for any other line.
    pub fn read(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("#PLACE:")?.strip_suffix("\r\n")?;
        let (place, rest) = ReplicationInfo::read_place(text)?;
        // Ignore extra fields that later releases may add.
        let mut parts = rest?.split(':');
        let is_followed = parts.next()? == "1";
        let skipped_bytes = parts.next()?.parse().ok()?;
        Some(Self { place: ReplicationInfo { is_followed, ..place }, skipped_bytes })
    }
}

/// An annotation that records the final replication ID and offset when a node closes its AOF:
/// `#REPL:ID:OFFSET:DB:BYTES`.
///
/// It is valid only as the very last line. Releases that predate [`Mark`] resume replication from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EndLine {
    pub place: ReplicationInfo,
    /// The number of bytes directly before the line that are the tail of the replication stream.
    pub tail_bytes: u64,
}

impl EndLine {
    pub fn write(&self) -> Vec<u8> {
        let ReplicationInfo { db, id, offset, .. } = &self.place;
        let db = db.map_or(-1, |db| db as i64);
        format!("#REPL:{id}:{offset}:{db}:{}\r\n", self.tail_bytes).into_bytes()
    }

    /// Parses a `#REPL` line. Returns `None` for any other line.
    pub fn read(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("#REPL:")?.strip_suffix("\r\n")?;
        let mut parts = text.split(':');
        let id = parts.next().filter(|id| is_history_id(id))?.to_owned();
        let offset = parts.next()?.parse().ok().filter(|offset| *offset >= 0)?;
        let db = usize::try_from(parts.next()?.parse::<i64>().ok()?).ok();
        let tail_bytes = parts.next()?.parse().ok().filter(|bytes| *bytes <= offset as u64)?;
        let place = ReplicationInfo { db, ..ReplicationInfo::of_history(id, offset) };
        parts.next().is_none().then_some(Self { place, tail_bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(db: Option<usize>, version: u64) -> ReplicationInfo {
        ReplicationInfo { db, version, ..ReplicationInfo::of_history("a1".repeat(20), 1_000) }
    }

    #[test]
    fn position_markers_round_trip_and_malformed_lines_are_rejected() {
        for db in [None, Some(3)] {
            let line = EndLine { place: place(db, 0), tail_bytes: 20 };
            let bytes = line.write();
            assert_eq!(EndLine::read(&bytes), Some(line));
            assert_eq!(EndLine::read(&bytes[..bytes.len() - 1]), None);
        }
        let mark =
            Mark { place: ReplicationInfo { shard: "b".repeat(40), ..place(None, 7) }, skipped_bytes: 23 };
        let bytes = mark.write();
        assert_eq!(Mark::read(&bytes), Some(mark));
        assert_eq!((Mark::read(&bytes[..bytes.len() - 1]), EndLine::read(&bytes)), (None, None));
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
                EndLine::read(line.as_bytes()).is_none() && Mark::read(line.as_bytes()).is_none(),
                "{text}"
            );
        }
    }
}
