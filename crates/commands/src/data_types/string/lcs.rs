//! The longest common subsequence of two strings.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, string_value};

/// Bytes that Redis allocates per table cell. The memory limit is applied as in Redis, although this table
/// needs only 1/32 as much.
const REDIS_CELL_BYTES: u64 = 4;

/// The parsed LCS options.
#[derive(Default)]
struct Options {
    length_only: bool,
    matches: bool,
    match_length_min: u64,
    with_match_length: bool,
}

/// LCS key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]
fn lcs(call: &mut Call<'_>) -> CommandResult {
    let a = read_operand(call, 1);
    let b = read_operand(call, 2);
    let (a, b) = (a?, b?);
    let options = parse(call)?;
    let cells = (a.len() as u64 + 1).saturating_mul(b.len() as u64 + 1);
    if cells.saturating_mul(REDIS_CELL_BYTES) > call.server.config.proto_max_bulk_len {
        return Err(CommandError::from_static(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    }
    let table = Table::new(&a, &b, !options.length_only);
    if options.length_only {
        call.reply.integer(i64::from(table.length));
        return Ok(());
    }
    let matches = table.backtrack_matches(&a, &b);
    if !options.matches {
        let text: Vec<u8> =
            matches.iter().rev().flat_map(|found| &a[found.a..found.a + found.length]).copied().collect();
        call.reply.bulk(&text);
        return Ok(());
    }
    let selected: Vec<&Match> =
        matches.iter().filter(|found| found.length as u64 >= options.match_length_min).collect();
    call.reply.map(2);
    call.reply.bulk(b"matches");
    call.reply.array(selected.len());
    for found in selected {
        call.reply.array(2 + usize::from(options.with_match_length));
        for start in [found.a, found.b] {
            call.reply.array(2);
            call.reply.integer(start as i64);
            call.reply.integer((start + found.length - 1) as i64);
        }
        if options.with_match_length {
            call.reply.integer(found.length as i64);
        }
    }
    call.reply.bulk(b"len");
    call.reply.integer(i64::from(table.length));
    Ok(())
}

/// Returns the string at the key in argument `index`, or an empty string if the key does not exist.
fn read_operand(call: &mut Call<'_>, index: usize) -> Result<Vec<u8>, CommandError> {
    let key = call.key(index);
    match call.keys.read(&key) {
        Some(entry) => match string_value(&entry) {
            Ok(value) => Ok(bytes_of(value).into_owned()),
            Err(_) => Err(CommandError::from_static("ERR The specified keys must contain string values")),
        },
        None => Ok(Vec::new()),
    }
}

fn parse(call: &Call<'_>) -> Result<Options, CommandError> {
    let mut options = Options::default();
    let mut index = 3;
    while index < call.args.len() {
        if call.is_keyword(index, "IDX") {
            options.matches = true;
        } else if call.is_keyword(index, "LEN") {
            options.length_only = true;
        } else if call.is_keyword(index, "WITHMATCHLEN") {
            options.with_match_length = true;
        } else if call.is_keyword(index, "MINMATCHLEN") && index + 1 < call.args.len() {
            options.match_length_min = u64::try_from(call.parse_integer(index + 1)?).unwrap_or(0);
            index += 1;
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 1;
    }
    if options.length_only && options.matches {
        return Err(CommandError::from_static(
            "ERR If you want both the length and indexes, please just use IDX.",
        ));
    }
    Ok(options)
}

/// A run of matching bytes: its start offset in each string, and its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Match {
    a: usize,
    b: usize,
    length: usize,
}

/// The dynamic programming table. Only the backtracking direction is stored, as one bit per cell.
struct Table {
    length: u32,
    /// One bit per pair of prefixes of `a` and `b`, in row-major order. It is set if dropping the last byte
    /// of `a` leaves a longer common subsequence than dropping the last byte of `b`. Empty if only the length
    /// is needed.
    up: Vec<u64>,
    columns: usize,
}

impl Table {
    fn new(a: &[u8], b: &[u8], keep_backtrack: bool) -> Self {
        let columns = b.len();
        let mut table = Self { length: 0, up: Vec::new(), columns };
        if keep_backtrack {
            table.up = vec![0; (a.len() * columns).div_ceil(64)];
        }
        // Up to the current column, holds the lengths of the current row. After that column, holds the
        // lengths of the previous row.
        let mut above = vec![0u32; columns + 1];
        for (row, byte) in a.iter().enumerate() {
            // The lengths in the upper-left and left cells.
            let (mut diagonal, mut left) = (0, 0);
            for (column, other) in b.iter().enumerate() {
                let up = above[column + 1];
                let here = if byte == other { diagonal + 1 } else { up.max(left) };
                if keep_backtrack && up > left {
                    let bit = row * columns + column;
                    table.up[bit / 64] |= 1 << (bit % 64);
                }
                (diagonal, left) = (up, here);
                above[column + 1] = here;
            }
        }
        table.length = above[columns];
        table
    }

    /// Backtracks to find the matching runs that form the subsequence, last run first.
    fn backtrack_matches(&self, a: &[u8], b: &[u8]) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        let (mut row, mut column) = (a.len(), b.len());
        while row > 0 && column > 0 {
            if a[row - 1] == b[column - 1] {
                match matches.last_mut().filter(|last| last.a == row && last.b == column) {
                    Some(last) => *last = Match { a: row - 1, b: column - 1, length: last.length + 1 },
                    None => matches.push(Match { a: row - 1, b: column - 1, length: 1 }),
                }
                (row, column) = (row - 1, column - 1);
                continue;
            }
            let bit = (row - 1) * self.columns + column - 1;
            if self.up[bit / 64] >> (bit % 64) & 1 == 1 {
                row -= 1;
            } else {
                column -= 1;
            }
        }
        matches
    }
}

pub(super) const TABLE: &[Command] = &[Command::new("lcs", -3, Group::String, lcs)
    .flags(Flags::READONLY)
    .keys(&[KeySpec::range(1, 1, 1, KeyFlags::RO.union(KeyFlags::ACCESS))])
    .usage("key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]")
    .with_docs("7.0.0", "Find the longest common subsequence of two strings.")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lcs_match_ranges_cover_the_subsequence_in_reverse_order() {
        let (a, b) = (b"ohmytext".as_slice(), b"mynewtext".as_slice());
        let table = Table::new(a, b, true);
        assert_eq!(table.length, 6);
        assert_eq!(
            table.backtrack_matches(a, b),
            [Match { a: 4, b: 5, length: 4 }, Match { a: 2, b: 0, length: 2 }]
        );
        assert_eq!(Table::new(a, b, false).length, 6);
        assert!(Table::new(b"", b, true).backtrack_matches(b"", b).is_empty());
    }
}
