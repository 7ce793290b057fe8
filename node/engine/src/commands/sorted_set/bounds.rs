//! Sorted set ranges: by rank, by score and lexicographical.

use super::value::ZsetRef;
use crate::collections::sorted_set::{Direction, Place, packed};
use crate::command_table::CommandError;
use crate::commands::list::range::range_among;
use crate::resp::{parse_double, parse_i64};

/// A score range. Either bound may be exclusive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ScoreRange {
    min: f64,
    min_excluded: bool,
    max: f64,
    max_excluded: bool,
}

impl ScoreRange {
    /// Parses both bounds. A `(` prefix makes a bound exclusive.
    ///
    /// # Errors
    /// Returns Redis's error if a bound is not a number.
    pub fn parse(min: &[u8], max: &[u8]) -> Result<Self, CommandError> {
        let end = |text: &[u8]| {
            let (excluded, text) = match text {
                [b'(', rest @ ..] => (true, rest),
                _ => (false, text),
            };
            // As in Redis, the text ends at the first NUL, and an empty bound means zero.
            let text = text.split(|byte| *byte == 0).next().unwrap_or(text);
            let score = if text.is_empty() { Some(0.0) } else { parse_double(text) };
            score.map(|score| (score, excluded)).ok_or(CommandError::text("ERR min or max is not a float"))
        };
        let ((min, min_excluded), (max, max_excluded)) = (end(min)?, end(max)?);
        Ok(Self { min, min_excluded, max, max_excluded })
    }

    /// Returns the first rank and the number of members in the range.
    pub fn among(&self, set: ZsetRef<'_>) -> (usize, usize) {
        if self.min > self.max || (self.min == self.max && (self.min_excluded || self.max_excluded)) {
            return (0, 0);
        }
        let from = if self.min_excluded { Place::AfterScore(self.min) } else { Place::BeforeScore(self.min) };
        let to = if self.max_excluded { Place::BeforeScore(self.max) } else { Place::AfterScore(self.max) };
        let first = set.rank(&from);
        (first, set.rank(&to).saturating_sub(first))
    }
}

/// One bound of a lexicographical range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberEnd<'a> {
    /// `-`: sorts before every member.
    Least,
    /// `+`: sorts after every member.
    Greatest,
    Included(&'a [u8]),
    Excluded(&'a [u8]),
}

impl<'a> MemberEnd<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        match text {
            [b'-'] | [b'-', 0, ..] => Some(Self::Least),
            [b'+'] | [b'+', 0, ..] => Some(Self::Greatest),
            [b'[', member @ ..] => Some(Self::Included(member)),
            [b'(', member @ ..] => Some(Self::Excluded(member)),
            _ => None,
        }
    }

    /// Returns whether `member` satisfies this bound as a minimum.
    fn is_not_above(self, member: &[u8]) -> bool {
        match self {
            Self::Least => true,
            Self::Greatest => false,
            Self::Included(end) => member >= end,
            Self::Excluded(end) => member > end,
        }
    }

    /// Returns whether `member` satisfies this bound as a maximum.
    fn is_not_below(self, member: &[u8]) -> bool {
        match self {
            Self::Least => false,
            Self::Greatest => true,
            Self::Included(end) => member <= end,
            Self::Excluded(end) => member < end,
        }
    }
}

/// A lexicographical range, for a set whose members all have the same score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberRange<'a> {
    min: MemberEnd<'a>,
    max: MemberEnd<'a>,
}

impl<'a> MemberRange<'a> {
    /// Parses both bounds: `-`, `+`, `[member` (inclusive) or `(member` (exclusive).
    ///
    /// # Errors
    /// Returns Redis's error for any other form.
    pub fn parse(min: &'a [u8], max: &'a [u8]) -> Result<Self, CommandError> {
        let (min, max) = (MemberEnd::parse(min), MemberEnd::parse(max));
        let (Some(min), Some(max)) = (min, max) else {
            return Err(CommandError::text("ERR min or max not valid string range item"));
        };
        Ok(Self { min, max })
    }

    /// Returns the first rank and the number of members in the range. If the scores differ, the range is
    /// ill-defined and the result depends on the set's representation, as in Redis.
    pub fn among(&self, set: ZsetRef<'_>, direction: Direction) -> (usize, usize) {
        match set {
            ZsetRef::Packed(bytes) => self.among_packed(bytes, direction),
            ZsetRef::Object(set) => {
                let first = match self.min {
                    MemberEnd::Least => 0,
                    MemberEnd::Greatest => set.len(),
                    MemberEnd::Included(member) => set.rank(&Place::BeforeMember(member)),
                    MemberEnd::Excluded(member) => set.rank(&Place::AfterMember(member)),
                };
                let end = match self.max {
                    MemberEnd::Least => 0,
                    MemberEnd::Greatest => set.len(),
                    MemberEnd::Included(member) => set.rank(&Place::AfterMember(member)),
                    MemberEnd::Excluded(member) => set.rank(&Place::BeforeMember(member)),
                };
                (first, end.saturating_sub(first))
            }
        }
    }

    /// Scans a packed set in `direction` for the first member in the range, then continues to the last one.
    fn among_packed(&self, bytes: &[u8], direction: Direction) -> (usize, usize) {
        let members: Vec<&[u8]> = packed::members(bytes).map(|found| found.scored.member).collect();
        let (Some(lowest), Some(highest)) = (members.first(), members.last()) else { return (0, 0) };
        let may_have_some = self.min.is_not_above(highest) && self.max.is_not_below(lowest);
        if self.is_empty() || !may_have_some {
            return (0, 0);
        }
        match direction {
            Direction::Up => {
                let first = members.iter().position(|member| self.min.is_not_above(member));
                let Some(first) = first else { return (0, 0) };
                let inside = members[first..].iter().take_while(|member| self.max.is_not_below(member));
                (first, inside.count())
            }
            Direction::Down => {
                let last = members.iter().rposition(|member| self.max.is_not_below(member));
                let Some(last) = last else { return (0, 0) };
                let inside = members[..=last].iter().rev().take_while(|member| self.min.is_not_above(member));
                let count = inside.count();
                (last + 1 - count, count)
            }
        }
    }

    fn is_empty(&self) -> bool {
        match (self.min, self.max) {
            (MemberEnd::Greatest, _) | (_, MemberEnd::Least) => true,
            (MemberEnd::Least, _) | (_, MemberEnd::Greatest) => false,
            (MemberEnd::Included(min), MemberEnd::Included(max)) => min > max,
            (
                MemberEnd::Included(min) | MemberEnd::Excluded(min),
                MemberEnd::Included(max) | MemberEnd::Excluded(max),
            ) => min >= max,
        }
    }
}

/// A range by rank, by score or lexicographical order.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Range<'a> {
    /// Inclusive ranks, counted in the iteration direction. Negative ranks count back from the last member.
    Ranks(i64, i64),
    Scores(ScoreRange),
    Members(MemberRange<'a>),
}

impl Range<'_> {
    /// Parses a rank range.
    ///
    /// # Errors
    /// Fails if a rank is not an integer.
    pub fn ranks(start: &[u8], end: &[u8]) -> Result<Self, CommandError> {
        let number = |text| parse_i64(text).ok_or(CommandError::NOT_AN_INTEGER);
        Ok(Self::Ranks(number(start)?, number(end)?))
    }

    /// Returns the first rank, counted from the lowest score, and the number of members in the range.
    pub fn among(&self, set: ZsetRef<'_>, direction: Direction) -> (usize, usize) {
        match self {
            Self::Ranks(start, end) => {
                let length = set.len();
                let (first, count) = range_among(length, *start, *end);
                if direction == Direction::Up { (first, count) } else { (length - first - count, count) }
            }
            Self::Scores(range) => range.among(set),
            Self::Members(range) => range.among(set, direction),
        }
    }
}
