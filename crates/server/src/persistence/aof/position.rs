//! Tracks the replication position while an AOF file is being read.

use std::collections::VecDeque;
use std::ops::Range;

use pycluster_store::rdb::write::ReplicationInfo;

use super::annotations::{EndMarker, PositionMarker};

/// Maximum number of stream ranges to remember. This many ranges are enough to refill a backlog even if
/// checksums split the stream every few KiB.
const STREAM_RANGES_MAX: usize = 65_536;

/// Derives the replication position from a file's position markers and the command bytes that follow them.
#[derive(Debug, Default)]
pub struct PositionTracker {
    /// The replication position at file offset `from`.
    position: Option<ReplicationInfo>,
    /// The file offset of the first command after the latest annotation.
    from: u64,
    /// True if the latest annotation was a position marker.
    follows_marker: bool,
    /// The file ranges before the latest annotation that together form a contiguous part of the stream.
    ranges: VecDeque<Range<u64>>,
}

impl PositionTracker {
    /// Processes an annotation that begins at file offset `start`.
    pub(crate) fn on_annotation(&mut self, line: &[u8], start: u64) {
        self.advance_to(start);
        self.from = start + line.len() as u64;
        self.follows_marker = false;
        if let Some(mark) = PositionMarker::parse(line) {
            self.set_position(mark.position);
            self.from += mark.skipped_bytes;
        } else if let Some(line) = EndMarker::parse(line) {
            let EndMarker { position, tail_bytes } = line;
            let known = self.position.as_ref().filter(|known| known.id == position.id);
            let (version, shard, is_exact) = known
                .map_or_else(Default::default, |known| (known.version, known.shard.clone(), known.is_exact));
            if self.set_position(ReplicationInfo { version, shard, is_exact, ..position }) {
                self.ranges.extend(start.checked_sub(tail_bytes).map(|tail| tail..start));
            }
        }
    }

    /// Advances the position over the commands that precede an annotation at file offset `end`.
    fn advance_to(&mut self, end: u64) {
        if end > self.from {
            if let Some(position) = &mut self.position {
                position.offset += (end - self.from) as i64;
                self.ranges.push_back(self.from..end);
            }
            if self.ranges.len() > STREAM_RANGES_MAX {
                self.ranges.pop_front();
            }
        }
    }

    /// Adopts the position from a marker. Returns true if there is a gap between the preceding commands and
    /// that position.
    fn set_position(&mut self, position: ReplicationInfo) -> bool {
        let has_gap = self.position.as_ref().is_none_or(|before| before.offset != position.offset);
        if has_gap {
            self.ranges.clear();
        }
        self.position = Some(position);
        self.follows_marker = true;
        has_gap
    }

    /// Returns the replication position after the commands up to file offset `end`, if known. If
    /// `is_exclusive` is false, another server may have appended commands, so a marker is trusted only if
    /// nothing follows it.
    pub fn position_at(&self, end: u64, is_exclusive: bool) -> Option<ReplicationInfo> {
        let command_bytes = end.saturating_sub(self.from);
        let position =
            self.position.as_ref().filter(|_| is_exclusive || (self.follows_marker && command_bytes == 0))?;
        Some(ReplicationInfo { offset: position.offset + command_bytes as i64, ..position.clone() })
    }

    /// Returns the file ranges that hold the tail of the stream, ending at [`Self::position_at`].
    pub fn tail_ranges_at(&self, end: u64) -> Vec<Range<u64>> {
        let last = Some(self.from..end).filter(|last| last.start < last.end);
        self.ranges.iter().cloned().chain(last).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replication_info(version: u64, id: &str, offset: i64) -> ReplicationInfo {
        ReplicationInfo { version, ..ReplicationInfo::from_id_and_offset(id.repeat(40), offset) }
    }

    /// Feeds an annotation at `start` to the tracker and returns its end offset.
    fn feed_annotation(position: &mut PositionTracker, start: u64, line: &[u8]) -> u64 {
        position.on_annotation(line, start);
        start + line.len() as u64
    }

    #[test]
    fn replication_offset_is_marker_offset_plus_later_command_bytes() {
        let mut position = PositionTracker::default();
        assert_eq!(position.position_at(10, true), None);
        let mark = PositionMarker { position: replication_info(7, "a", 1_000), skipped_bytes: 23 }.encode();
        let end = feed_annotation(&mut position, 10, &mark);
        // Includes files that end within the `SELECT`.
        for (passed, offset) in [(0, 1_000), (20, 1_000), (23, 1_000), (53, 1_030)] {
            assert_eq!(position.position_at(end + passed, true), Some(replication_info(7, "a", offset)));
        }
        assert_eq!(position.tail_ranges_at(end + 53).first(), Some(&(end + 23..end + 53)));
        let next = feed_annotation(&mut position, end + 53, b"#TS:1700000000\r\n");
        assert_eq!(position.position_at(next + 5, true), Some(replication_info(7, "a", 1_035)));
        // A new primary continues at the offset where the previous one stopped.
        let mark = PositionMarker { position: replication_info(8, "b", 1_035), skipped_bytes: 0 }.encode();
        let after = feed_annotation(&mut position, next + 5, &mark);
        assert_eq!(position.position_at(after + 1, true), Some(replication_info(8, "b", 1_036)));
        assert_eq!(
            position.tail_ranges_at(after + 1),
            [end + 23..end + 53, next..next + 5, after..after + 1]
        );
    }

    #[test]
    fn replication_position_is_unknown_if_another_server_may_have_appended() {
        let mut position = PositionTracker::default();
        let end = feed_annotation(
            &mut position,
            0,
            &PositionMarker { position: replication_info(7, "a", 1_000), skipped_bytes: 0 }.encode(),
        );
        assert_eq!(position.position_at(end, false), Some(replication_info(7, "a", 1_000)));
        assert_eq!(position.position_at(end + 1, false), None);
        // An earlier release appended commands and then shut down cleanly.
        let line = EndMarker { position: replication_info(0, "a", 1_500), tail_bytes: 40 }.encode();
        let after = feed_annotation(&mut position, end + 100, &line);
        assert_eq!(position.position_at(after, false), Some(replication_info(7, "a", 1_500)));
        assert_eq!(position.tail_ranges_at(after).last(), Some(&(end + 60..end + 100)));
        let line = EndMarker { position: replication_info(0, "c", 10), tail_bytes: 0 }.encode();
        let last = feed_annotation(&mut position, after, &line);
        let inexact = ReplicationInfo { is_exact: false, ..replication_info(0, "c", 10) };
        assert_eq!(position.position_at(last, false), Some(inexact));
    }
}
