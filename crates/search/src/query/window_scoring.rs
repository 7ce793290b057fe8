//! Scores many matches from the posting lists, one term at a time within a window of document IDs.
//!
//! This avoids a cache miss per match and term. The floating-point operations and their order are those of
//! `scoring.rs`, so both compute identical scores.

use super::matching::Evaluator;
use super::tree::{Node, TextFields};
use super::{Hit, Scorer};
use crate::Result;
use crate::index::{DocId, Posting, TermId};

/// The number of consecutive document IDs that are scored together.
const WINDOW_LEN: usize = 1_024;
/// The costs, in postings read, of scoring a node from a record, and of a node or a term in each window.
const RECORD_COST: usize = 16;
const WINDOW_COST: usize = 64;

/// A sum for each document of a window.
type Sums = Vec<f64>;

#[derive(Clone, Copy)]
struct Window {
    scorer: Scorer,
    first: DocId,
    average_length: f64,
}

impl Evaluator<'_> {
    /// Sets the scores and returns true, if the query permits this method and it is the cheaper one.
    pub(super) fn score_by_windows(&mut self, scorer: Scorer, root: &Node, hits: &mut [Hit]) -> Result<bool> {
        let index = self.index;
        let window_count = hits.len().min(index.records.id_limit().div_ceil(WINDOW_LEN));
        if scorer.needs_positions()
            || !needs_no_match_test(root, true)
            || self.window_cost(root, window_count)? > hits.len().saturating_mul(record_cost(root))
            || !hits.is_sorted_by_key(|hit| hit.doc)
        {
            return Ok(false);
        }
        let (average_length, mut rest) = (index.average_length(), hits);
        while let Some(&Hit { doc: first, .. }) = rest.first() {
            let count = rest.partition_point(|hit| ((hit.doc - first) as usize) < WINDOW_LEN);
            let (hits, later) = std::mem::take(&mut rest).split_at_mut(count);
            let sums = self.sums(root, Window { scorer, first, average_length })?;
            for hit in hits {
                hit.score = scorer.finish(sums[(hit.doc - first) as usize], index.norms(hit.doc), 1.0);
            }
            rest = later;
        }
        Ok(true)
    }

    /// The score of `node` for each document that matches it, and 0 for a document that a text node does not match.
    fn sums(&mut self, node: &Node, window: Window) -> Result<Sums> {
        self.budget.charge(WINDOW_LEN / 64)?;
        let mut sums = vec![0.0; WINDOW_LEN];
        match node {
            Node::All => {
                for (sum, doc) in sums.iter_mut().zip(window.first..=DocId::MAX) {
                    *sum = window.scorer.tf(1.0, self.index.norms(doc), window.average_length);
                }
            }
            Node::Text { fields, terms, .. } => {
                terms.ids.iter().try_for_each(|&term| self.add_term(term, *fields, window, &mut sums))?;
            }
            Node::Weighted(weight, child) => {
                sums = self.sums(child, window)?;
                sums.iter_mut().for_each(|sum| *sum *= weight);
            }
            Node::And { .. } | Node::Or(_) | Node::Optional(_) => {
                let takes_max = window.scorer == Scorer::DisMax && !matches!(node, Node::And { .. });
                for child in node.children() {
                    let scores = self.sums(child, window)?;
                    let pairs = sums.iter_mut().zip(scores);
                    if takes_max {
                        pairs.for_each(|(sum, score)| *sum = score.max(*sum));
                    } else {
                        pairs.for_each(|(sum, score)| *sum += score);
                    }
                }
            }
            _ => {}
        }
        Ok(sums)
    }

    fn add_term(&mut self, term: TermId, fields: TextFields, window: Window, sums: &mut [f64]) -> Result<()> {
        let (index, Window { scorer, first, average_length }) = (self.index, window);
        let idf = scorer.idf(index.words.postings(term).len() as f64, index.len() as f64);
        self.budget.charge(2)?;
        for block in index.words.postings_between(term, first, first.saturating_add(WINDOW_LEN as DocId - 1))
        {
            self.budget.charge(1 + block.len() / 16)?;
            for &posting in block {
                let frequency = match posting.summary() {
                    Some((text_field, _)) if fields >> text_field & 1 == 0 => continue,
                    Some((text_field, count)) => {
                        repeated_sum(index.text_weights[usize::from(text_field)], count)
                    }
                    None => match self.recorded_frequency(posting, term, fields)? {
                        Some(frequency) => frequency,
                        None => continue,
                    },
                };
                sums[(posting.doc - first) as usize] += idf
                    * scorer.tf(index.scored_frequency(frequency), index.norms(posting.doc), average_length);
            }
        }
        Ok(())
    }

    /// The weighted frequency of a term in `fields`, or `None` if it does not occur in them.
    #[cold]
    fn recorded_frequency(
        &mut self,
        posting: Posting,
        term: TermId,
        fields: TextFields,
    ) -> Result<Option<f64>> {
        let (index, mut frequency) = (self.index, None);
        let Some(record) = index.records.get(posting.doc) else { return Ok(None) };
        self.budget.charge(1)?;
        self.for_each_occurrence(record, fields, &[term], |found| {
            *frequency.get_or_insert(0.0) += index.text_weights[usize::from(found.text_field())];
        })?;
        Ok(frequency)
    }

    fn window_cost(&mut self, node: &Node, window_count: usize) -> Result<usize> {
        let mut cost = window_count * WINDOW_COST;
        match node {
            Node::All => cost += window_count * WINDOW_LEN,
            Node::Text { terms, .. } => {
                self.budget.charge(terms.ids.len() / 4)?;
                let term_cost = |&term| self.index.words.postings(term).len() + window_count * WINDOW_COST;
                cost += terms.ids.iter().map(term_cost).sum::<usize>();
            }
            Node::Not(_) => {}
            _ => {
                for child in node.children() {
                    cost += self.window_cost(child, window_count)?;
                }
            }
        }
        Ok(cost)
    }
}

fn record_cost(node: &Node) -> usize {
    match node {
        Node::Not(_) => RECORD_COST,
        _ => RECORD_COST + node.children().iter().map(record_cost).sum::<usize>(),
    }
}

/// True if every node that a hit may not match then has the score 0 anyway. `is_matched` is true if all hits
/// match `node`.
fn needs_no_match_test(node: &Node, is_matched: bool) -> bool {
    match node {
        Node::And { children, .. } => {
            is_matched && children.iter().all(|child| needs_no_match_test(child, true))
        }
        Node::Weighted(weight, child) => {
            weight.is_finite() && weight.is_sign_positive() && needs_no_match_test(child, is_matched)
        }
        Node::Or(_) | Node::Optional(_) => {
            node.children().iter().all(|child| needs_no_match_test(child, false))
        }
        _ => true,
    }
}

/// The sum of `count` times `weight`, rounded after each addition.
#[inline]
fn repeated_sum(weight: f64, count: u8) -> f64 {
    // With 24 significant bits, no partial sum is rounded.
    if f64::from(weight as f32) == weight {
        weight * f64::from(count)
    } else {
        (0..count).fold(0.0, |sum, _| sum + weight)
    }
}
