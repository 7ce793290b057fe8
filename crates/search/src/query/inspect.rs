//! Evaluates the clauses of a query one by one, for highlighting and for `FT.PROFILE`.

use std::time::Instant;

use super::QueryOptions;
use super::explain::describe;
use super::matching::Evaluator;
use super::parser::parse;
use super::tree::Node;
use crate::index::{DocId, Index, Record};
use crate::text::Pattern;
use crate::{Budget, Result};

/// A query without its KNN clause, whose terms have been looked up in an index.
pub(crate) struct BoundQuery<'a> {
    index: &'a Index,
    root: Node,
}

/// The result of evaluating a clause on its own.
#[derive(Clone, Debug)]
pub(crate) struct ClauseProfile {
    pub kind: Vec<u8>,
    /// Empty for an operator.
    pub term: Vec<u8>,
    pub time_ms: f64,
    pub match_count: usize,
    pub children: Vec<ClauseProfile>,
}

impl ClauseProfile {
    /// Deeper clauses are not listed, because clients limit the nesting of replies.
    pub(crate) const DEPTH_MAX: usize = 16;
}

impl Index {
    pub(crate) fn bind_query(
        &self,
        query: &[u8],
        options: &QueryOptions,
        budget: &mut Budget,
    ) -> Result<BoundQuery<'_>> {
        let mut root = parse(query, self.definition(), options)?.filter;
        Evaluator { index: self, budget }.bind(&mut root, &mut 0)?;
        Ok(BoundQuery { index: self, root })
    }

    /// With `is_limited`, the alternatives of a union are not listed.
    pub(crate) fn profile_clauses(
        &self,
        query: &[u8],
        options: &QueryOptions,
        is_limited: bool,
        budget: &mut Budget,
    ) -> Result<ClauseProfile> {
        let root = self.bind_query(query, options, budget)?.root;
        Evaluator { index: self, budget }.profile(&root, is_limited, 0)
    }
}

impl BoundQuery<'_> {
    /// Returns the patterns of the text clauses through which a document matches.
    pub(crate) fn matching_patterns(&self, doc: DocId, budget: &mut Budget) -> Result<Vec<&Pattern>> {
        let mut patterns = Vec::new();
        if let Some(record) = self.index.records.get(doc) {
            Evaluator { index: self.index, budget }.add_patterns(&self.root, doc, record, &mut patterns)?;
        }
        Ok(patterns)
    }
}

impl Evaluator<'_> {
    fn add_patterns<'n>(
        &mut self,
        node: &'n Node,
        doc: DocId,
        record: &Record,
        patterns: &mut Vec<&'n Pattern>,
    ) -> Result<()> {
        if matches!(node, Node::Not(_)) || !self.matches(node, doc, record)? {
            return Ok(());
        }
        if let Node::Text { terms, .. } = node {
            patterns.extend(&terms.patterns);
        }
        node.children().iter().try_for_each(|child| self.add_patterns(child, doc, record, patterns))
    }

    fn profile(&mut self, node: &Node, is_limited: bool, depth: usize) -> Result<ClauseProfile> {
        let started_at = Instant::now();
        let match_count = self.find(node)?.len();
        let time_ms = started_at.elapsed().as_nanos() as f64 / 1e6;
        let description = || describe(self.index.definition(), node);
        let (kind, term) = match node {
            Node::All => ("WILDCARD", String::new()),
            Node::Nothing => ("EMPTY", String::new()),
            Node::And { .. } => ("INTERSECT", String::new()),
            Node::Or(_) => ("UNION", String::new()),
            Node::Not(_) => ("NOT", String::new()),
            Node::Optional(_) => ("OPTIONAL", String::new()),
            Node::Weighted(..) => ("WEIGHT", String::new()),
            Node::Text { .. } => ("TEXT", description()),
            Node::Tag { terms, .. } => {
                ("TAG", terms.patterns.iter().map(Pattern::to_string).collect::<Vec<_>>().join("|"))
            }
            Node::Numeric { .. } => ("NUMERIC", description()),
            Node::Geo { .. } => ("GEO", description()),
            Node::VectorRange { .. } => ("VECTOR", description()),
            Node::Missing { .. } => ("MISSING", description()),
        };
        let is_leaf = depth == ClauseProfile::DEPTH_MAX || (is_limited && matches!(node, Node::Or(_)));
        let children = if is_leaf { &[] } else { node.children() };
        let children = children.iter().map(|child| self.profile(child, is_limited, depth + 1));
        Ok(ClauseProfile {
            kind: kind.into(),
            term: term.into(),
            time_ms,
            match_count,
            children: children.collect::<Result<_>>()?,
        })
    }
}
