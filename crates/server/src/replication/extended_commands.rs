//! Tracks the replicated commands that Redis or Valkey does not know.
//!
//! Such a replica skips the command, discards the enclosing transaction, and keeps its link. The command can't
//! simply be omitted, because all readers share the same offsets. Each command therefore has a [`Fallback`].

use std::collections::VecDeque;
use std::ops::Range;

/// The capability (`REPLCONF capa`) announced by replicas that need no [`Fallback::Padding`].
pub const EXTENDED_COMMANDS_CAPABILITY: &[u8] = b"xidmprecord";

const COMMANDS: [(&[u8], Fallback); 7] = [
    (b"XNACK", Fallback::Padding),
    (b"XCFGSET", Fallback::Padding),
    (b"XIDMPRECORD", Fallback::Padding),
    (b"FT._MERGECATALOG", Fallback::Padding),
    (b"RESTOREFROM", Fallback::FullSync),
    (b"VLOADCHUNK", Fallback::FullSync),
    (b"CMS.LOADCHUNK", Fallback::FullSync),
];

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
/// The prefix of a PING with one argument.
const PING_WITH_ARG_PREFIX: &[u8] = b"*2\r\n$4\r\nPING\r\n$";

/// The substitute for a command that a replica does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// PINGs of the same length, for metadata that the replica would not load from a snapshot either.
    Padding,
    /// A disconnect and a full sync, for a command that writes a value.
    FullSync,
}

impl Fallback {
    /// Returns the fallback for the command `name`, or `None` if it needs none.
    #[inline]
    pub fn of(name: &[u8]) -> Option<Self> {
        COMMANDS.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, fallback)| *fallback)
    }
}

/// The positions of these commands in the retained stream.
#[derive(Debug, Default)]
pub struct ExtendedCommands {
    /// The commands with [`Fallback::Padding`].
    ranges: VecDeque<Range<u64>>,
    /// Positions before this offset may be missing from `ranges`.
    complete_from: u64,
    /// The end of the latest command with [`Fallback::FullSync`].
    full_sync_before: u64,
}

impl ExtendedCommands {
    /// Records the position of a command, which must follow all recorded ones.
    pub fn add(&mut self, range: Range<u64>, fallback: Fallback) {
        match fallback {
            Fallback::Padding => self.ranges.push_back(range),
            Fallback::FullSync => self.full_sync_before = range.end,
        }
    }

    /// Scans unparsed bytes that were appended up to `end`. If they may contain such a command, a replica that
    /// lacks it can resume only at `end`.
    pub(crate) fn scan_unparsed(&mut self, bytes: &[u8], end: u64) {
        for (name, fallback) in COMMANDS {
            if bytes.windows(name.len()).any(|window| window.eq_ignore_ascii_case(name)) {
                match fallback {
                    Fallback::Padding => self.complete_from = end,
                    Fallback::FullSync => self.full_sync_before = end,
                }
            }
        }
    }

    /// Returns whether a command with [`Fallback::FullSync`] follows `offset`.
    pub fn needs_full_sync(&self, offset: u64) -> bool {
        offset < self.full_sync_before
    }

    /// Drops the positions that end at or before `offset`.
    pub(crate) fn trim_before(&mut self, offset: u64) {
        while self.ranges.front().is_some_and(|range| range.end <= offset) {
            self.ranges.pop_front();
        }
    }

    /// Returns whether the index is complete from `offset`, so that a replica without the capability can
    /// resume there.
    pub fn is_complete_from(&self, offset: u64) -> bool {
        offset >= self.complete_from
    }

    /// Returns the first position that ends after `offset`.
    pub fn next(&self, offset: u64) -> Option<Range<u64>> {
        let index = self.ranges.partition_point(|range| range.end <= offset);
        self.ranges.get(index).cloned()
    }
}

/// Returns PING commands with a total size of `length`, which must be the size of a command with at least one
/// argument.
pub fn ping_padding(length: usize) -> Vec<u8> {
    for digits in 1..=20 {
        // The prefix includes the `$`. The 4 bytes are the CRLFs after the length and after the argument.
        let Some(arg_len) = length.checked_sub(PING_WITH_ARG_PREFIX.len() + digits + 4) else { break };
        let count = arg_len.to_string();
        if count.len() == digits {
            return [PING_WITH_ARG_PREFIX, count.as_bytes(), b"\r\n", &vec![b'.'; arg_len], b"\r\n"].concat();
        }
    }
    // No single PING has this size, because one more byte of argument adds a length digit. Use two commands.
    [PING, &ping_padding(length.saturating_sub(PING.len()))].concat()
}

#[cfg(test)]
mod tests {
    use pycluster_resp::{Parser, Progress, RequestLimits};

    use super::*;

    #[test]
    fn padding_matches_any_command_length() {
        for length in (40..3_000).chain([10_021, 10_022, 10_023, 10_024, 10_025, 10_026]) {
            let bytes = ping_padding(length);
            assert_eq!(bytes.len(), length);
            let (mut parser, mut at) = (Parser::default(), 0);
            while at < length {
                let Ok(Progress::Complete { consumed }) =
                    parser.advance(&bytes[at..], &RequestLimits::default())
                else {
                    panic!("{}", bytes.escape_ascii())
                };
                assert_eq!(parser.args(&bytes[at..]).get(0), b"PING");
                parser.reset();
                at += consumed;
            }
        }
    }

    #[test]
    fn next_extended_command_is_found_from_any_retained_offset() {
        let mut index = ExtendedCommands::default();
        [10..20, 30..40, 50..60].into_iter().for_each(|range| index.add(range, Fallback::Padding));
        assert_eq!(
            [0, 19, 20, 60].map(|at| index.next(at)),
            [Some(10..20), Some(10..20), Some(30..40), None]
        );
        index.trim_before(35);
        assert_eq!(index.next(0), Some(30..40));
        index.scan_unparsed(b"*1 xIdmpRecord", 90);
        assert!(index.is_complete_from(90) && !index.is_complete_from(89));
        index.scan_unparsed(b"GET k", 99);
        assert!(index.is_complete_from(90));
    }

    #[test]
    fn restored_tail_with_a_chunked_value_needs_a_full_sync() {
        let mut index = ExtendedCommands::default();
        index.scan_unparsed(b"*4 RestoreFrom", 90);
        assert!(index.needs_full_sync(89) && !index.needs_full_sync(90));
    }
}
