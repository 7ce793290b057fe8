//! Tracks replicated commands that only pycluster and Redis 8.8 support: XIDMPRECORD and XCFGSET (idempotent
//! stream producers) and XNACK (entries released by consumers).
//!
//! A replica that does not support such a command fails it and discards the enclosing transaction, including
//! the stream entry. The command can't simply be omitted, because all readers share the same offsets. Such
//! replicas get PINGs of the same length instead.

use std::collections::VecDeque;
use std::ops::Range;

/// The capability (`REPLCONF capa`) announced by replicas that support these commands.
pub const ABILITY: &[u8] = b"xidmprecord";

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
/// The prefix of a PING with one argument.
const PING_WORD: &[u8] = b"*2\r\n$4\r\nPING\r\n$";

/// The positions of these commands in the retained stream.
#[derive(Debug, Default)]
pub struct Records {
    places: VecDeque<Range<u64>>,
    /// Positions before this offset may be missing from the index.
    complete_from: u64,
}

/// Returns whether `name` is one of these commands.
#[inline]
pub fn is_record(name: &[u8]) -> bool {
    match name.len() {
        5 => name.eq_ignore_ascii_case(b"XNACK"),
        7 => name.eq_ignore_ascii_case(b"XCFGSET"),
        11 => name.eq_ignore_ascii_case(b"XIDMPRECORD"),
        _ => false,
    }
}

impl Records {
    /// Records the position of a command, which must follow all recorded ones.
    pub fn add(&mut self, place: Range<u64>) {
        self.places.push_back(place);
    }

    /// Scans unparsed bytes that were appended up to `end`. If they may contain such a command, the index is
    /// only complete from `end`.
    pub fn pass(&mut self, bytes: &[u8], end: u64) {
        let has_record = [&b"XNACK"[..], b"XCFGSET", b"XIDMPRECORD"]
            .iter()
            .any(|name| bytes.windows(name.len()).any(|window| window.eq_ignore_ascii_case(name)));
        if has_record {
            self.complete_from = end;
        }
    }

    /// Drops the positions that end at or before `offset`.
    pub fn keep_from(&mut self, offset: u64) {
        while self.places.front().is_some_and(|place| place.end <= offset) {
            self.places.pop_front();
        }
    }

    /// Returns whether the index is complete from `offset`, so that a replica without the capability can
    /// resume there.
    pub fn are_known_from(&self, offset: u64) -> bool {
        offset >= self.complete_from
    }

    /// Returns the first position that ends after `offset`.
    pub fn next(&self, offset: u64) -> Option<Range<u64>> {
        let index = self.places.partition_point(|place| place.end <= offset);
        self.places.get(index).cloned()
    }
}

/// Returns PING commands with a total size of `length`, which must be the size of a command with at least one
/// argument.
pub fn nothing(length: usize) -> Vec<u8> {
    for digits in 1..=20 {
        // The prefix includes the `$`. The 4 bytes are the CRLFs after the length and after the argument.
        let Some(word) = length.checked_sub(PING_WORD.len() + digits + 4) else { break };
        let count = word.to_string();
        if count.len() == digits {
            return [PING_WORD, count.as_bytes(), b"\r\n", &vec![b'.'; word], b"\r\n"].concat();
        }
    }
    // No single PING has this size, because one more byte of argument adds a length digit. Use two commands.
    [PING, &nothing(length.saturating_sub(PING.len()))].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::{Parser, Progress, RequestLimits};

    #[test]
    fn padding_matches_any_command_length() {
        for length in (40..3_000).chain([10_021, 10_022, 10_023, 10_024, 10_025, 10_026]) {
            let bytes = nothing(length);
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
    fn positions_are_found_from_any_retained_offset() {
        let mut records = Records::default();
        [10..20, 30..40, 50..60].into_iter().for_each(|place| records.add(place));
        assert_eq!(
            [0, 19, 20, 60].map(|at| records.next(at)),
            [Some(10..20), Some(10..20), Some(30..40), None]
        );
        records.keep_from(35);
        assert_eq!(records.next(0), Some(30..40));
        records.pass(b"*1 xIdmpRecord", 90);
        assert!(records.are_known_from(90) && !records.are_known_from(89));
        records.pass(b"GET k", 99);
        assert!(records.are_known_from(90));
    }
}
