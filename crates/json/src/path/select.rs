//! Evaluates the segments of a path, in bounded time and memory.

use super::{Match, Segment, Selector};
use crate::outline::OUTLINED_BYTES_MIN;
use crate::value::Child;
use crate::{MemberIndexes, PathError, ValueRef};

/// The work that one command may spend regardless of the size of its documents.
const BASE_WORK: usize = 32 << 20;
/// The additional work for each byte of a document to which a path is applied.
const WORK_PER_BYTE: usize = 128;
/// The work of visiting a value, in addition to scanning its text.
const VISIT_COST: usize = 12;
/// The number of matches that is allowed in addition to the most values that the document could hold.
const BASE_MATCHES: usize = 1 << 16;
const MATCHES_MAX: usize = 1 << 22;

/// The remaining work for the paths of one command. A unit is about the cost of scanning one byte.
///
/// Charges depend only on the path and the document's text, and not on its outline or the clock. A write that
/// succeeded on the primary therefore also succeeds on a replica.
#[derive(Debug)]
pub struct PathBudget(usize);

impl Default for PathBudget {
    fn default() -> Self {
        Self(BASE_WORK)
    }
}

pub(super) struct Evaluator<'a, 'b> {
    pub root: ValueRef<'a>,
    budget: &'b mut PathBudget,
    indexes: &'b mut MemberIndexes<'a>,
    matches_max: usize,
}

type Outcome = Result<(), PathError>;

impl<'a, 'b> Evaluator<'a, 'b> {
    pub(super) fn new(
        root: ValueRef<'a>,
        document_bytes: usize,
        budget: &'b mut PathBudget,
        indexes: &'b mut MemberIndexes<'a>,
    ) -> Self {
        budget.0 = budget.0.saturating_add(document_bytes.saturating_mul(WORK_PER_BYTE));
        Self { root, budget, indexes, matches_max: MATCHES_MAX.min(BASE_MATCHES + document_bytes / 2) }
    }

    pub(super) fn select(
        &mut self,
        segments: &[Segment],
        start: ValueRef<'a>,
    ) -> Result<Vec<Match<'a>>, PathError> {
        let (mut current, mut next) = (vec![Match { value: start, name_bytes: 0, depth: 0 }], Vec::new());
        for segment in segments {
            for parent in current.drain(..) {
                self.apply_segment(segment, parent, &mut next)?;
            }
            std::mem::swap(&mut current, &mut next);
            if current.is_empty() {
                break;
            }
        }
        Ok(current)
    }

    pub(super) fn charge(&mut self, work: usize) -> Outcome {
        self.budget.0 = self.budget.0.checked_sub(work).ok_or(PathError::TooExpensive)?;
        Ok(())
    }

    fn apply_segment(&mut self, segment: &Segment, parent: Match<'a>, out: &mut Vec<Match<'a>>) -> Outcome {
        if !parent.value.is_container() {
            return Ok(());
        }
        for selector in &segment.selectors {
            self.charge(VISIT_COST)?;
            self.apply_selector(selector, parent, out)?;
        }
        if segment.is_recursive {
            for child in parent.value.children() {
                let child = self.visit(parent, child)?;
                self.apply_segment(segment, child, out)?;
            }
        }
        Ok(())
    }

    fn apply_selector(
        &mut self,
        selector: &Selector,
        parent: Match<'a>,
        out: &mut Vec<Match<'a>>,
    ) -> Outcome {
        match (selector, parent.value.text[0]) {
            (Selector::Name(name), b'{') => {
                if let Some(found) = self.member(parent, name)? {
                    self.push(found, out)?;
                }
            }
            (Selector::Index(index), b'[') => {
                let index = if *index < 0 { index + parent.value.child_count() as i64 } else { *index };
                let first = usize::try_from(index).unwrap_or(usize::MAX);
                self.select_elements(parent, first, 1, 1, out)?;
            }
            (Selector::Slice { start, end, step }, b'[') => {
                let len = parent.value.child_count() as i64;
                let clamp = |index: i64| (if index < 0 { index + len } else { index }).clamp(0, len) as usize;
                let (first, end) = (clamp(start.unwrap_or(0)), clamp(end.unwrap_or(len)));
                self.select_elements(parent, first, end.saturating_sub(first), *step, out)?;
            }
            (Selector::Wildcard | Selector::Filter(_), _) => {
                for child in parent.value.children() {
                    let found = self.visit(parent, child)?;
                    match selector {
                        Selector::Filter(filter) if !self.test(filter, found.value)? => {}
                        _ => self.push(found, out)?,
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Finds a member by its quoted name. Building an index is not charged, because the scans before it were.
    fn member(&mut self, object: Match<'a>, name: &[u8]) -> Result<Option<Match<'a>>, PathError> {
        if let Some(index) = self.indexes.get(object.value) {
            let member = index.look_up(object.value, name);
            return member.map(|member| self.visit(object, member)).transpose();
        }
        for member in object.value.children() {
            let found = self.visit(object, member)?;
            if member.name == name {
                self.indexes.record_scan(object.value, Some(member));
                return Ok(Some(found));
            }
        }
        self.indexes.record_scan(object.value, None);
        Ok(None)
    }

    /// Selects every `step`th of the `count` elements from index `first`.
    fn select_elements(
        &mut self,
        array: Match<'a>,
        first: usize,
        count: usize,
        step: usize,
        out: &mut Vec<Match<'a>>,
    ) -> Outcome {
        self.charge(2 * array.value.text.len().min(OUTLINED_BYTES_MIN))?;
        for (offset, value) in array.value.elements_from(first).take(count).enumerate() {
            let found = self.visit(array, Child { name: &[], value })?;
            if offset % step == 0 {
                self.push(found, out)?;
            }
        }
        Ok(())
    }

    #[inline]
    fn visit(&mut self, parent: Match<'a>, child: Child<'a>) -> Result<Match<'a>, PathError> {
        self.charge(VISIT_COST + child.name.len() + child.value.text.len().min(OUTLINED_BYTES_MIN))?;
        Ok(Match { value: child.value, name_bytes: child.name.len() as u32, depth: parent.depth + 1 })
    }

    fn push(&self, found: Match<'a>, out: &mut Vec<Match<'a>>) -> Outcome {
        if out.len() == self.matches_max {
            return Err(PathError::TooManyMatches);
        }
        out.push(found);
        Ok(())
    }
}
