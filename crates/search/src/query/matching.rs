//! Tests one document against a query, using only the document's record.

use super::tree::{Node, Proximity, TextFields, VectorClause};
use crate::index::{DocId, Entry, Index, Occurrence, Point, Record, TermId};
use crate::{Budget, Error, Result};

/// Bounds the memory of a proximity test, in which many clauses can match the same words.
const POSITIONS_MAX: usize = 1 << 22;

/// The state of one evaluation.
pub(super) struct Evaluator<'a> {
    pub index: &'a Index,
    pub budget: &'a mut Budget,
}

impl Evaluator<'_> {
    pub(super) fn matches(&mut self, node: &Node, doc: DocId, record: &Record) -> Result<bool> {
        self.budget.charge(1)?;
        Ok(match node {
            Node::All | Node::Optional(_) => true,
            Node::Nothing => false,
            Node::Text { fields, terms, .. } => {
                let mut is_found = false;
                self.for_each_occurrence(record, *fields, &terms.ids, |_| is_found = true)?;
                is_found
            }
            Node::Tag { field, terms } => {
                self.any_value(record, *field, |value| terms.ids.binary_search(&(value as TermId)).is_ok())?
            }
            Node::Numeric { field, range } => {
                let (min, max) = range.keys();
                self.any_value(record, *field, |key| (min..=max).contains(&key))?
            }
            Node::Geo { field, circle } => {
                self.any_value(record, *field, |key| circle.contains(Point::from_key(key)))?
            }
            Node::Missing { field } => {
                self.any_value(record, Entry::MISSING, |value| value == u64::from(*field))?
            }
            Node::VectorRange { radius, clause } => self.distance(clause, doc)?.is_some_and(|d| d <= *radius),
            Node::And { children, proximity } => {
                self.matches_each(children, doc, record)?
                    && self.is_near(children, *proximity, doc, record)?
            }
            Node::Or(children) => {
                for child in children {
                    if self.matches(child, doc, record)? {
                        return Ok(true);
                    }
                }
                false
            }
            Node::Not(child) => !self.matches(child, doc, record)?,
            Node::Weighted(_, child) => self.matches(child, doc, record)?,
        })
    }

    pub(super) fn matches_each<'n>(
        &mut self,
        nodes: impl IntoIterator<Item = &'n Node>,
        doc: DocId,
        record: &Record,
    ) -> Result<bool> {
        for node in nodes {
            if !self.matches(node, doc, record)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Tests the proximity of `children`, which all match. Those that match no word are ignored.
    pub(super) fn is_near(
        &mut self,
        children: &[Node],
        proximity: Proximity,
        doc: DocId,
        record: &Record,
    ) -> Result<bool> {
        if proximity == Proximity::default() || self.index.definition().storage.no_offsets {
            return Ok(true);
        }
        let required = children.iter().filter(|child| !matches!(child, Node::Optional(_)));
        let lists = self.position_lists(required, doc, record)?;
        if lists.len() < 2 {
            return Ok(true);
        }
        let span_max = proximity.slop.map_or(u32::MAX, |slop| slop.saturating_add(lists.len() as u32 - 1));
        let first_lists = if proximity.in_order { &lists[..1] } else { &lists[..] };
        for &start in first_lists.iter().flatten() {
            self.budget.charge(lists.len())?;
            let end = if proximity.in_order {
                lists[1..].iter().try_fold(start, |previous, list| first_from(list, previous + 1))
            } else {
                lists.iter().try_fold(start, |end, list| Some(first_from(list, start)?.max(end)))
            };
            if end.is_some_and(|end| end - start <= span_max) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The ascending positions of the words that each node matches. Empty lists are omitted.
    pub(super) fn position_lists<'n>(
        &mut self,
        nodes: impl Iterator<Item = &'n Node>,
        doc: DocId,
        record: &Record,
    ) -> Result<Vec<Vec<u32>>> {
        let (mut lists, mut total) = (Vec::new(), 0);
        for node in nodes {
            let mut positions = Vec::new();
            self.add_positions(node, doc, record, &mut positions, &mut total)?;
            positions.sort_unstable();
            lists.extend((!positions.is_empty()).then_some(positions));
        }
        Ok(lists)
    }

    /// Visits the occurrences of the sorted `terms` in `fields`, grouped by term.
    pub(super) fn for_each_occurrence(
        &mut self,
        record: &Record,
        fields: TextFields,
        terms: &[TermId],
        mut visit: impl FnMut(Occurrence),
    ) -> Result<()> {
        let mut visit_all = |occurrences: &[Occurrence]| {
            occurrences
                .iter()
                .filter(|found| fields >> found.text_field() & 1 == 1)
                .for_each(|&found| visit(found));
            occurrences.len()
        };
        let steps = if terms.len() <= record.occurrences.len() {
            terms.iter().map(|&term| 4 + visit_all(record.occurrences_of(term))).sum()
        } else {
            record.terms().filter(|group| terms.binary_search(&group[0].term).is_ok()).for_each(|group| {
                visit_all(group);
            });
            4 * record.occurrences.len()
        };
        self.budget.charge(steps / 16)
    }

    pub(super) fn distance(&mut self, clause: &VectorClause, doc: DocId) -> Result<Option<f64>> {
        let Some(vectors) = self.index.vectors(clause.field) else { return Ok(None) };
        vectors.distance(doc, &clause.vector, self.budget)
    }

    fn add_positions(
        &mut self,
        node: &Node,
        doc: DocId,
        record: &Record,
        positions: &mut Vec<u32>,
        total: &mut usize,
    ) -> Result<()> {
        self.budget.charge(1)?;
        match node {
            Node::Text { fields, terms, .. } => {
                self.for_each_occurrence(record, *fields, &terms.ids, |found| {
                    positions.push(found.position());
                    *total += 1;
                })?
            }
            Node::Not(_) => {}
            Node::And { .. } if !self.matches(node, doc, record)? => {}
            _ => {
                for child in node.children() {
                    self.add_positions(child, doc, record, positions, total)?;
                }
            }
        }
        if *total > POSITIONS_MAX {
            return Err(Error::invalid(
                "The terms of a phrase occur too often in one document: shorten the query",
            ));
        }
        Ok(())
    }

    fn any_value(&mut self, record: &Record, field: u16, accept: impl Fn(u64) -> bool) -> Result<bool> {
        for value in record.values(field) {
            if accept(value) {
                return Ok(true);
            }
            self.budget.charge(1)?;
        }
        Ok(false)
    }
}

/// The first of the ascending `positions` that is at least `min`.
pub(super) fn first_from(positions: &[u32], min: u32) -> Option<u32> {
    positions.get(positions.partition_point(|&position| position < min)).copied()
}
