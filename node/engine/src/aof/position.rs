//! Tracks the replication position while an AOF file is being read.

use std::collections::VecDeque;
use std::ops::Range;

use super::lines::{EndLine, Mark};
use crate::rdb::write::ReplicationInfo;

/// Maximum number of stream ranges to remember. It is enough to refill a backlog even if timestamp
/// annotations split the stream frequently.
const PIECES_MAX: usize = 4_096;

/// Derives the replication position from a file's position markers and the command bytes that follow them.
#[derive(Debug, Default)]
pub struct Position {
    /// The replication position at file offset `from`.
    place: Option<ReplicationInfo>,
    /// The file offset of the first command after the latest annotation.
    from: u64,
    /// True if the latest annotation was a position marker.
    is_said: bool,
    /// The file ranges before the latest annotation that together form a contiguous part of the stream.
    pieces: VecDeque<Range<u64>>,
}

impl Position {
    /// Processes an annotation that begins at file offset `start`.
    pub fn pass_line(&mut self, line: &[u8], start: u64) {
        self.pass_commands(start);
        self.from = start + line.len() as u64;
        self.is_said = false;
        if let Some(mark) = Mark::read(line) {
            self.take(mark.place);
            self.from += mark.skipped_bytes;
        } else if let Some(line) = EndLine::read(line) {
            let EndLine { place, tail_bytes } = line;
            let known = self.place.as_ref().filter(|known| known.id == place.id);
            let (version, shard) =
                known.map_or_else(Default::default, |known| (known.version, known.shard.clone()));
            if self.take(ReplicationInfo { version, shard, ..place }) {
                self.pieces.extend(start.checked_sub(tail_bytes).map(|tail| tail..start));
            }
        }
    }

    /// Advances the position over the commands that precede an annotation at file offset `end`.
    fn pass_commands(&mut self, end: u64) {
        if end > self.from {
            if let Some(place) = &mut self.place {
                place.offset += (end - self.from) as i64;
                self.pieces.push_back(self.from..end);
            }
            if self.pieces.len() > PIECES_MAX {
                self.pieces.pop_front();
            }
        }
    }

    /// Adopts the position from a marker. Returns true if there is a gap between the preceding commands and
    /// that position.
    fn take(&mut self, place: ReplicationInfo) -> bool {
        let has_gap = self.place.as_ref().is_none_or(|before| before.offset != place.offset);
        if has_gap {
            self.pieces.clear();
        }
        self.place = Some(place);
        self.is_said = true;
        has_gap
    }

    /// Returns the replication position after the commands up to file offset `end`, if known. If `is_ours` is
    /// false, another server may have appended commands, so a marker is trusted only if nothing follows it.
    pub fn place_at(&self, end: u64, is_ours: bool) -> Option<ReplicationInfo> {
        let passed_bytes = end.saturating_sub(self.from);
        let place = self.place.as_ref().filter(|_| is_ours || (self.is_said && passed_bytes == 0))?;
        Some(ReplicationInfo { offset: place.offset + passed_bytes as i64, ..place.clone() })
    }

    /// Returns the file ranges that hold the tail of the stream, ending at [`Self::place_at`].
    pub fn tail_at(&self, end: u64) -> Vec<Range<u64>> {
        let last = Some(self.from..end).filter(|last| last.start < last.end);
        self.pieces.iter().cloned().chain(last).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(version: u64, id: &str, offset: i64) -> ReplicationInfo {
        ReplicationInfo { version, ..ReplicationInfo::of_history(id.repeat(40), offset) }
    }

    /// Feeds an annotation at `start` to the tracker and returns its end offset.
    fn pass(position: &mut Position, start: u64, line: &[u8]) -> u64 {
        position.pass_line(line, start);
        start + line.len() as u64
    }

    #[test]
    fn position_is_marker_offset_plus_following_command_bytes() {
        let mut position = Position::default();
        assert_eq!(position.place_at(10, true), None);
        let mark = Mark { place: place(7, "a", 1_000), skipped_bytes: 23 }.write();
        let end = pass(&mut position, 10, &mark);
        // Includes files that end within the `SELECT`.
        for (passed, offset) in [(0, 1_000), (20, 1_000), (23, 1_000), (53, 1_030)] {
            assert_eq!(position.place_at(end + passed, true), Some(place(7, "a", offset)));
        }
        assert_eq!(position.tail_at(end + 53).first(), Some(&(end + 23..end + 53)));
        let next = pass(&mut position, end + 53, b"#TS:1700000000\r\n");
        assert_eq!(position.place_at(next + 5, true), Some(place(7, "a", 1_035)));
        // A new primary continues at the offset where the previous one stopped.
        let mark = Mark { place: place(8, "b", 1_035), skipped_bytes: 0 }.write();
        let behind = pass(&mut position, next + 5, &mark);
        assert_eq!(position.place_at(behind + 1, true), Some(place(8, "b", 1_036)));
        assert_eq!(position.tail_at(behind + 1), [end + 23..end + 53, next..next + 5, behind..behind + 1]);
    }

    #[test]
    fn position_is_unknown_if_another_server_may_have_appended() {
        let mut position = Position::default();
        let end = pass(&mut position, 0, &Mark { place: place(7, "a", 1_000), skipped_bytes: 0 }.write());
        assert_eq!(position.place_at(end, false), Some(place(7, "a", 1_000)));
        assert_eq!(position.place_at(end + 1, false), None);
        // An earlier release appended commands and then shut down cleanly.
        let line = EndLine { place: place(0, "a", 1_500), tail_bytes: 40 }.write();
        let behind = pass(&mut position, end + 100, &line);
        assert_eq!(position.place_at(behind, false), Some(place(7, "a", 1_500)));
        assert_eq!(position.tail_at(behind).last(), Some(&(end + 60..end + 100)));
        let line = EndLine { place: place(0, "c", 10), tail_bytes: 0 }.write();
        let last = pass(&mut position, behind, &line);
        assert_eq!(position.place_at(last, false), Some(place(0, "c", 10)));
    }
}
