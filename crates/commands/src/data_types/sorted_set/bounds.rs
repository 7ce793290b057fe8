//! Sorted set ranges: by rank, by score and lexicographical.

use pycluster_protocol::CommandError;
use pycluster_resp::{parse_double, parse_i64};
use pycluster_store::collections::sorted_set::{Boundary, Direction, packed};

use super::value::ZsetRef;
use crate::data_types::list::range::resolve_range;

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
    pub(super) fn parse(min: &[u8], max: &[u8]) -> Result<Self, CommandError> {
        let end = |text: &[u8]| {
            let (excluded, text) = match text {
                [b'(', rest @ ..] => (true, rest),
                _ => (false, text),
            };
            // As in Redis, the text ends at the first NUL, and an empty bound means zero.
            let text = text.split(|byte| *byte == 0).next().unwrap_or(text);
            let score = if text.is_empty() { Some(0.0) } else { parse_double(text) };
            score
                .map(|score| (score, excluded))
                .ok_or(CommandError::from_static("ERR min or max is not a float"))
        };
        let ((min, min_excluded), (max, max_excluded)) = (end(min)?, end(max)?);
        Ok(Self { min, min_excluded, max, max_excluded })
    }

    /// Returns the first rank and the number of members in the range.
    pub(crate) fn resolve(&self, set: ZsetRef<'_>) -> (usize, usize) {
        if self.min > self.max || (self.min == self.max && (self.min_excluded || self.max_excluded)) {
            return (0, 0);
        }
        let from =
            if self.min_excluded { Boundary::AfterScore(self.min) } else { Boundary::BeforeScore(self.min) };
        let to =
            if self.max_excluded { Boundary::BeforeScore(self.max) } else { Boundary::AfterScore(self.max) };
        let first = set.rank(&from);
        (first, set.rank(&to).saturating_sub(first))
    }
}

/// One bound of a lexicographical range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LexBound<'a> {
    /// `-`: sorts before every member.
    NegativeInfinity,
    /// `+`: sorts after every member.
    PositiveInfinity,
    Included(&'a [u8]),
    Excluded(&'a [u8]),
}

impl<'a> LexBound<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        match text {
            [b'-'] | [b'-', 0, ..] => Some(Self::NegativeInfinity),
            [b'+'] | [b'+', 0, ..] => Some(Self::PositiveInfinity),
            [b'[', member @ ..] => Some(Self::Included(member)),
            [b'(', member @ ..] => Some(Self::Excluded(member)),
            _ => None,
        }
    }

    /// Returns whether `member` satisfies this bound as a minimum.
    fn is_satisfied_as_min(self, member: &[u8]) -> bool {
        match self {
            Self::NegativeInfinity => true,
            Self::PositiveInfinity => false,
            Self::Included(end) => member >= end,
            Self::Excluded(end) => member > end,
        }
    }

    /// Returns whether `member` satisfies this bound as a maximum.
    fn is_satisfied_as_max(self, member: &[u8]) -> bool {
        match self {
            Self::NegativeInfinity => false,
            Self::PositiveInfinity => true,
            Self::Included(end) => member <= end,
            Self::Excluded(end) => member < end,
        }
    }
}

/// A lexicographical range, for a set whose members all have the same score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LexRange<'a> {
    min: LexBound<'a>,
    max: LexBound<'a>,
}

impl<'a> LexRange<'a> {
    /// Parses both bounds: `-`, `+`, `[member` (inclusive) or `(member` (exclusive).
    ///
    /// # Errors
    /// Returns Redis's error for any other form.
    pub(super) fn parse(min: &'a [u8], max: &'a [u8]) -> Result<Self, CommandError> {
        let (min, max) = (LexBound::parse(min), LexBound::parse(max));
        let (Some(min), Some(max)) = (min, max) else {
            return Err(CommandError::from_static("ERR min or max not valid string range item"));
        };
        Ok(Self { min, max })
    }

    /// Returns the first rank and the number of members in the range. If the scores differ, the range is
    /// ill-defined and the result depends on the set's representation, as in Redis.
    pub(crate) fn resolve(&self, set: ZsetRef<'_>, direction: Direction) -> (usize, usize) {
        match set {
            ZsetRef::Packed(bytes) => self.resolve_packed(bytes, direction),
            ZsetRef::Object(set) => {
                let first = match self.min {
                    LexBound::NegativeInfinity => 0,
                    LexBound::PositiveInfinity => set.len(),
                    LexBound::Included(member) => set.rank(&Boundary::BeforeMember(member)),
                    LexBound::Excluded(member) => set.rank(&Boundary::AfterMember(member)),
                };
                let end = match self.max {
                    LexBound::NegativeInfinity => 0,
                    LexBound::PositiveInfinity => set.len(),
                    LexBound::Included(member) => set.rank(&Boundary::AfterMember(member)),
                    LexBound::Excluded(member) => set.rank(&Boundary::BeforeMember(member)),
                };
                (first, end.saturating_sub(first))
            }
        }
    }

    /// Scans a packed set in `direction` for the first member in the range, then continues to the last one.
    fn resolve_packed(&self, bytes: &[u8], direction: Direction) -> (usize, usize) {
        let members: Vec<&[u8]> = packed::members(bytes).map(|found| found.scored.member).collect();
        let (Some(lowest), Some(highest)) = (members.first(), members.last()) else { return (0, 0) };
        let may_overlap = self.min.is_satisfied_as_min(highest) && self.max.is_satisfied_as_max(lowest);
        if self.is_empty() || !may_overlap {
            return (0, 0);
        }
        match direction {
            Direction::Ascending => {
                let first = members.iter().position(|member| self.min.is_satisfied_as_min(member));
                let Some(first) = first else { return (0, 0) };
                let inside =
                    members[first..].iter().take_while(|member| self.max.is_satisfied_as_max(member));
                (first, inside.count())
            }
            Direction::Descending => {
                let last = members.iter().rposition(|member| self.max.is_satisfied_as_max(member));
                let Some(last) = last else { return (0, 0) };
                let inside =
                    members[..=last].iter().rev().take_while(|member| self.min.is_satisfied_as_min(member));
                let count = inside.count();
                (last + 1 - count, count)
            }
        }
    }

    fn is_empty(&self) -> bool {
        match (self.min, self.max) {
            (LexBound::PositiveInfinity, _) | (_, LexBound::NegativeInfinity) => true,
            (LexBound::NegativeInfinity, _) | (_, LexBound::PositiveInfinity) => false,
            (LexBound::Included(min), LexBound::Included(max)) => min > max,
            (
                LexBound::Included(min) | LexBound::Excluded(min),
                LexBound::Included(max) | LexBound::Excluded(max),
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
    Lex(LexRange<'a>),
}

impl Range<'_> {
    /// Parses a rank range.
    ///
    /// # Errors
    /// Fails if a rank is not an integer.
    pub(crate) fn parse_ranks(start: &[u8], end: &[u8]) -> Result<Self, CommandError> {
        let number = |text| parse_i64(text).ok_or(CommandError::NOT_AN_INTEGER);
        Ok(Self::Ranks(number(start)?, number(end)?))
    }

    /// Returns the first rank, counted from the lowest score, and the number of members in the range.
    pub(crate) fn resolve(&self, set: ZsetRef<'_>, direction: Direction) -> (usize, usize) {
        match self {
            Self::Ranks(start, end) => {
                let length = set.len();
                let (first, count) = resolve_range(length, *start, *end);
                if direction == Direction::Ascending {
                    (first, count)
                } else {
                    (length - first - count, count)
                }
            }
            Self::Scores(range) => range.resolve(set),
            Self::Lex(range) => range.resolve(set, direction),
        }
    }
}
