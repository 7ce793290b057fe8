//! JSONPath expressions and Redis's legacy paths.

mod filter;
mod filter_parser;
mod parser;
mod select;

use crate::{MemberIndexes, PathError, ValueRef};
use filter::Filter;
use select::Evaluator;
pub use select::PathBudget;

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
    /// Whether a filter has an operand that starts with `$`.
    refers_to_root: bool,
}

/// A segment that selects at most one child.
#[derive(Clone, Copy)]
pub(crate) enum Step<'a> {
    /// A quoted member name.
    Name(&'a [u8]),
    Index(i64),
}

/// One step of a path, such as `.a`, `[1,2]` or `..*`.
#[derive(Clone, Debug)]
struct Segment {
    selectors: Vec<Selector>,
    /// Whether the selectors also apply to all descendants.
    is_recursive: bool,
}

#[derive(Clone, Debug)]
enum Selector {
    /// A member name as a normalised string with its quotes, so that it can be compared without decoding.
    Name(Vec<u8>),
    Index(i64),
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: usize,
    },
    Wildcard,
    Filter(Filter),
}

/// A value that a path selected.
#[derive(Clone, Copy, Debug)]
pub struct Match<'a> {
    pub value: ValueRef<'a>,
    name_bytes: u32,
    depth: u32,
}

impl Match<'_> {
    /// Returns the length of the member's quoted name, or 0 for an element or the root.
    pub(crate) fn name_bytes(&self) -> usize {
        self.name_bytes as usize
    }

    /// Returns the number of containers around the value.
    pub(crate) fn depth(&self) -> usize {
        self.depth as usize
    }
}

impl Path {
    /// Parses a JSONPath, which starts with `$`, or a legacy path. Parsing the root does not allocate.
    ///
    /// # Errors
    /// [`PathError::Syntax`] if the path is invalid, unsupported or too long.
    #[inline]
    pub fn parse(text: &str) -> Result<Self, PathError> {
        let is_legacy = !matches!(text.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..]);
        let (segments, refers_to_root) =
            if matches!(text, "$" | ".") { (Vec::new(), false) } else { parser::parse(text, is_legacy)? };
        Ok(Self { segments, is_legacy, refers_to_root })
    }

    #[inline]
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    #[inline]
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether the path has only single names and indexes, and therefore matches at most one value.
    pub fn is_static(&self) -> bool {
        (0..self.segments.len()).all(|position| self.step(position).is_some())
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the segment at `position` if it is a single name or index. A path that refers to the root has no
    /// steps, because it cannot be evaluated on a part of the document.
    pub(crate) fn step(&self, position: usize) -> Option<Step<'_>> {
        let segment = self.segments.get(position).filter(|segment| !segment.is_recursive)?;
        match &segment.selectors[..] {
            _ if self.refers_to_root => None,
            [Selector::Name(name)] => Some(Step::Name(name)),
            [Selector::Index(index)] => Some(Step::Index(*index)),
            _ => None,
        }
    }

    /// Returns all matching values, also for a legacy path.
    ///
    /// # Errors
    /// Fails if the evaluation exceeds the limits on work or on the number of matches.
    pub fn select<'a>(&self, root: ValueRef<'a>) -> Result<Vec<ValueRef<'a>>, PathError> {
        Ok(self.find(root, &mut PathBudget::default())?.into_iter().map(|found| found.value).collect())
    }

    /// Like [`Self::select`], with a budget that all paths of one command share.
    pub fn find<'a>(&self, root: ValueRef<'a>, budget: &mut PathBudget) -> Result<Vec<Match<'a>>, PathError> {
        self.find_indexed(root, budget, &mut MemberIndexes::default())
    }

    /// Like [`Self::find`], with indexes that all paths on this document share.
    pub fn find_indexed<'a>(
        &self,
        root: ValueRef<'a>,
        budget: &mut PathBudget,
        indexes: &mut MemberIndexes<'a>,
    ) -> Result<Vec<Match<'a>>, PathError> {
        Evaluator::new(root, root.text.len(), budget, indexes).select(&self.segments, root)
    }

    /// Returns the matches inside `value`, to which the first `step_count` steps lead in a document of
    /// `document_bytes`. Their depths are relative to `value`.
    pub(crate) fn find_below<'a>(
        &self,
        step_count: usize,
        value: ValueRef<'a>,
        document_bytes: usize,
        budget: &mut PathBudget,
    ) -> Result<Vec<Match<'a>>, PathError> {
        let indexes = &mut MemberIndexes::default();
        Evaluator::new(value, document_bytes, budget, indexes).select(&self.segments[step_count..], value)
    }

    /// Returns the first value that the path matches without its last segment.
    pub(crate) fn find_parent<'a>(
        &self,
        root: ValueRef<'a>,
        budget: &mut PathBudget,
    ) -> Result<Option<Match<'a>>, PathError> {
        let Some((_, parent)) = self.segments.split_last() else { return Ok(None) };
        let indexes = &mut MemberIndexes::default();
        Ok(Evaluator::new(root, root.text.len(), budget, indexes).select(parent, root)?.first().copied())
    }

    /// Returns the quoted member name with which the path ends.
    pub(crate) fn last_name(&self) -> Option<&[u8]> {
        match &self.segments.last()?.selectors[..] {
            [Selector::Name(name)] => Some(name),
            _ => None,
        }
    }
}
