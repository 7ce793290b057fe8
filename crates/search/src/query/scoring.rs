//! Relevance scores. Only words and `*` contribute; tags and ranges are filters.

use super::matching::{Evaluator, first_from};
use super::tree::Node;
use crate::error::excerpt;
use crate::index::{DocId, Norms, Record};
use crate::{Error, Result};

const BM25_K1: f64 = 1.2;
const BM25_B: f64 = 0.75;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Scorer {
    #[default]
    Bm25Std,
    /// A shard computes `Bm25Std`, and the merge divides it by the highest score among the matches of all shards.
    Bm25StdNorm,
    Bm25StdTanh {
        factor: f64,
    },
    /// The deprecated variant, which ignores the length of the document.
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
}

impl Scorer {
    pub fn parse(name: &[u8]) -> Result<Self> {
        let scorers = [
            ("BM25STD", Self::Bm25Std),
            ("BM25STD.NORM", Self::Bm25StdNorm),
            ("BM25STD.TANH", Self::Bm25StdTanh { factor: 4.0 }),
            ("BM25", Self::Bm25),
            ("TFIDF", Self::TfIdf),
            ("TFIDF.DOCNORM", Self::TfIdfDocNorm),
            ("DISMAX", Self::DisMax),
            ("DOCSCORE", Self::DocScore),
        ];
        let found = scorers.into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        let unknown = || Error::invalid(format!("No such scorer `{}`: use BM25STD or TFIDF", excerpt(name)));
        Ok(found.ok_or_else(unknown)?.1)
    }

    /// The inverse document frequency of a term that `count` of `total` documents contain.
    pub(crate) fn idf(self, count: f64, total: f64) -> f64 {
        match self {
            Self::Bm25Std | Self::Bm25StdNorm | Self::Bm25StdTanh { .. } => {
                (1.0 + (total - count + 0.5) / (count + 0.5)).ln()
            }
            Self::Bm25 | Self::TfIdf | Self::TfIdfDocNorm => (1.0 + (total + 1.0) / count).log2().floor(),
            Self::DisMax | Self::DocScore => 1.0,
        }
    }

    /// The factor for a term's weighted frequency in a document.
    #[inline]
    pub(super) fn tf(self, frequency: f64, norms: Norms, average_length: f64) -> f64 {
        let ratio = |value: f64, unit: f64| if unit > 0.0 { value / unit } else { value };
        match self {
            Self::Bm25Std | Self::Bm25StdNorm | Self::Bm25StdTanh { .. } => {
                let length =
                    if average_length > 0.0 { f64::from(norms.length) / average_length } else { 1.0 };
                frequency * (BM25_K1 + 1.0) / (frequency + BM25_K1 * (1.0 - BM25_B + BM25_B * length))
            }
            // Single precision reproduces the scores that redis-py's tests expect.
            Self::Bm25 => frequency / (frequency + f64::from(BM25_K1 as f32) * (0.5 + 0.5 * average_length)),
            Self::TfIdf => ratio(frequency, norms.frequency_max.into()),
            Self::TfIdfDocNorm => ratio(frequency, norms.length.into()),
            Self::DisMax | Self::DocScore => frequency,
        }
    }

    /// Whether the score is divided by the spread of the terms.
    pub(super) fn needs_positions(self) -> bool {
        matches!(self, Self::Bm25 | Self::TfIdf | Self::TfIdfDocNorm)
    }

    /// The score of a document whose terms add up to `sum`. It is always finite.
    #[inline]
    pub(super) fn finish(self, sum: f64, norms: Norms, spread: f64) -> f64 {
        let score = match self {
            Self::DisMax => sum,
            Self::DocScore => norms.score,
            Self::Bm25Std | Self::Bm25StdNorm => sum * norms.score,
            Self::Bm25StdTanh { factor } => (sum * norms.score / factor).tanh(),
            Self::Bm25 | Self::TfIdf | Self::TfIdfDocNorm => sum * norms.score / spread,
        };
        if score.is_nan() { 0.0 } else { score.clamp(f64::MIN, f64::MAX) }
    }
}

impl Evaluator<'_> {
    /// The score of a document that `root` matches, from its record.
    pub(super) fn score(&mut self, scorer: Scorer, root: &Node, doc: DocId) -> Result<f64> {
        let Some(record) = self.index.records.get(doc) else { return Ok(0.0) };
        let sum = if scorer == Scorer::DocScore { 1.0 } else { self.node_score(scorer, root, doc, record)? };
        let spread = if scorer.needs_positions() { self.spread(root, doc, record)? } else { 1.0 };
        Ok(scorer.finish(sum, self.index.norms(doc), spread))
    }

    /// Returns 0 for a text node that does not match. Any other node must match.
    fn node_score(&mut self, scorer: Scorer, node: &Node, doc: DocId, record: &Record) -> Result<f64> {
        self.budget.charge(1)?;
        let index = self.index;
        let mut sum = 0.0;
        match node {
            Node::All => sum = scorer.tf(1.0, index.norms(doc), index.average_length()),
            Node::Text { fields, terms, .. } => {
                let term_score = |(term, frequency)| {
                    let idf = scorer.idf(index.words.postings(term).len() as f64, index.len() as f64);
                    idf * scorer.tf(
                        index.scored_frequency(frequency),
                        index.norms(doc),
                        index.average_length(),
                    )
                };
                let mut current = None;
                self.for_each_occurrence(record, *fields, &terms.ids, |found| {
                    sum += current.take_if(|(term, _)| *term != found.term).map_or(0.0, term_score);
                    current.get_or_insert((found.term, 0.0)).1 +=
                        index.text_weights[usize::from(found.text_field())];
                })?;
                sum += current.map_or(0.0, term_score);
            }
            Node::Weighted(weight, child) => sum = weight * self.node_score(scorer, child, doc, record)?,
            Node::And { children, .. } => {
                for child in children {
                    sum += self.node_score(scorer, child, doc, record)?;
                }
            }
            Node::Or(_) | Node::Optional(_) => {
                for child in node.children() {
                    if matches!(child, Node::Text { .. }) || self.matches(child, doc, record)? {
                        let score = self.node_score(scorer, child, doc, record)?;
                        sum = if scorer == Scorer::DisMax { score.max(sum) } else { sum + score };
                    }
                }
            }
            _ => {}
        }
        Ok(sum)
    }

    /// The root of the summed squares of the smallest distances between consecutive terms, and at least 1.
    fn spread(&mut self, root: &Node, doc: DocId, record: &Record) -> Result<f64> {
        let children = match root {
            Node::Weighted(_, child) => return self.spread(child, doc, record),
            Node::And { children, .. } | Node::Or(children) => children,
            _ => return Ok(1.0),
        };
        let nearest_after = |from: &[u32], to: &[u32]| {
            from.iter().filter_map(|&position| Some(first_from(to, position)? - position)).min()
        };
        let lists = self.position_lists(children.iter(), doc, record)?;
        if self.index.definition().storage.no_offsets {
            // Without positions, Redis counts the gaps between the terms.
            return Ok((lists.len().max(2) - 1) as f64);
        }
        let distances = lists.windows(2).filter_map(|pair| {
            nearest_after(&pair[0], &pair[1]).into_iter().chain(nearest_after(&pair[1], &pair[0])).min()
        });
        Ok(distances.map(|distance| f64::from(distance).powi(2)).sum::<f64>().sqrt().max(1.0))
    }
}
