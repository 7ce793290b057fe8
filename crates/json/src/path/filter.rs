//! Evaluates filter expressions.

use std::cmp::Ordering;

use regex_lite::{Regex, RegexBuilder};

use super::select::Evaluator;
use super::{Match, Segment};
use crate::{PathError, ValueRef};

/// The size limits with which a regular expression is compiled, in turn. The first that suffices bounds the
/// cost of matching, which the library does not report.
const REGEX_BYTES_LIMITS: [usize; 4] = [1 << 9, 1 << 11, 1 << 13, 1 << 15];
pub(super) const REGEX_SOURCE_BYTES_MAX: usize = 4 << 10;
/// The work of evaluating one term, in the units of `PathBudget`.
const TERM_COST: usize = 32;

#[derive(Clone, Debug)]
pub(super) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Exists(Operand),
    /// True if any pair of the operands' values satisfies the comparison.
    Compare(Operand, Comparison, Operand),
    Matches(Operand, Pattern),
}

#[derive(Clone, Debug)]
pub(super) enum Operand {
    /// Normalised JSON text.
    Literal(Vec<u8>),
    Relative(Vec<Segment>),
    Absolute(Vec<Segment>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// `=~` with a regular expression from the document.
    Matches,
}

/// A compiled regular expression, which matches in linear time.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    regex: Box<Regex>,
    bytes_limit: usize,
}

impl Pattern {
    pub(super) fn compile(source: &str) -> Option<Self> {
        if source.len() > REGEX_SOURCE_BYTES_MAX {
            return None;
        }
        REGEX_BYTES_LIMITS.into_iter().find_map(|bytes_limit| {
            let regex = RegexBuilder::new(source).size_limit(bytes_limit).build().ok()?;
            Some(Self { regex: Box::new(regex), bytes_limit })
        })
    }
}

impl<'a> Evaluator<'a, '_> {
    pub(super) fn test(&mut self, filter: &Filter, current: ValueRef<'a>) -> Result<bool, PathError> {
        self.charge(TERM_COST)?;
        match filter {
            Filter::Any(terms) => any(terms, |term| self.test(term, current)),
            Filter::All(terms) => Ok(!any(terms, |term| Ok(!self.test(term, current)?))?),
            Filter::Not(term) => Ok(!self.test(term, current)?),
            Filter::Exists(operand) => Ok(!self.values(operand, current)?.is_empty()),
            Filter::Matches(operand, pattern) => {
                any(&self.values(operand, current)?, |found| self.is_match(found.value, pattern))
            }
            Filter::Compare(left, comparison, right) => {
                let (left, right) = (self.values(left, current)?, self.values(right, current)?);
                let is_satisfied = any(&left, |left| {
                    any(&right, |right| self.compare(left.value, *comparison, right.value))
                })?;
                Ok(is_satisfied != (*comparison == Comparison::NotEqual))
            }
        }
    }

    fn values<'v>(&mut self, operand: &'v Operand, current: ValueRef<'a>) -> Result<Vec<Match<'v>>, PathError>
    where
        'a: 'v,
    {
        match operand {
            Operand::Literal(text) => {
                Ok(vec![Match { value: ValueRef::from_normalized(text), name_bytes: 0, depth: 0 }])
            }
            Operand::Relative(segments) => self.select(segments, current),
            Operand::Absolute(segments) => self.select(segments, self.root),
        }
    }

    /// Compares two values. `NotEqual` tests for equality, because the caller negates the overall result.
    fn compare(
        &mut self,
        left: ValueRef<'_>,
        comparison: Comparison,
        right: ValueRef<'_>,
    ) -> Result<bool, PathError> {
        // Only values of the same type are read. Containers are read once for each level of nesting.
        let bytes = if left.text[0] == right.text[0] { left.text.len() + right.text.len() } else { 0 };
        self.charge(TERM_COST + bytes)?;
        if bytes > 0 && left.is_container() {
            self.charge(bytes.saturating_mul(8 + left.depth().min(right.depth())))?;
        }
        Ok(match comparison {
            Comparison::Equal | Comparison::NotEqual => left.is_equivalent(right),
            Comparison::Less => order(left, right).is_some_and(Ordering::is_lt),
            Comparison::LessOrEqual => order(left, right).is_some_and(Ordering::is_le),
            Comparison::Greater => order(left, right).is_some_and(Ordering::is_gt),
            Comparison::GreaterOrEqual => order(left, right).is_some_and(Ordering::is_ge),
            Comparison::Matches => {
                self.charge(right.text.len().saturating_mul(256))?;
                let pattern = right.as_str().and_then(|source| Pattern::compile(&source));
                self.charge(pattern.as_ref().map_or(REGEX_BYTES_LIMITS[3], |pattern| pattern.bytes_limit))?;
                pattern.map_or(Ok(false), |pattern| self.is_match(left, &pattern))?
            }
        })
    }

    fn is_match(&mut self, value: ValueRef<'_>, pattern: &Pattern) -> Result<bool, PathError> {
        let Some(text) = value.as_str() else { return Ok(false) };
        self.charge(value.text.len().saturating_mul(pattern.bytes_limit / 16))?;
        Ok(pattern.regex.is_match(&text))
    }
}

/// Orders two numbers, two strings or two booleans.
fn order(left: ValueRef<'_>, right: ValueRef<'_>) -> Option<Ordering> {
    match (left.text[0], right.text[0]) {
        (b'"', b'"') => Some(left.as_str()?.cmp(&right.as_str()?)),
        (b't' | b'f', _) => Some(left.as_bool()?.cmp(&right.as_bool()?)),
        _ => left.as_number()?.compare(right.as_number()?),
    }
}

fn any<T>(items: &[T], mut test: impl FnMut(&T) -> Result<bool, PathError>) -> Result<bool, PathError> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
