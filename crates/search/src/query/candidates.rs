//! Finds the documents that match a query, reading as few postings as possible.

use pycluster_vector::Algorithm;

use super::matching::Evaluator;
use super::tree::{Node, Proximity, TextFields};
use crate::Result;
use crate::index::{Dictionary, DocId, Entry, Point, Posting, Record, TermId};

/// A range search in a graph costs about as much as computing this many distances directly.
const GRAPH_SEARCH_COST: usize = 2_000;
/// Testing a record misses the CPU cache, and costs about as much as reading this many postings.
const RECORD_TEST_COST: usize = 16;

impl Evaluator<'_> {
    /// The matching documents in ascending order.
    pub(super) fn find(&mut self, node: &Node) -> Result<Vec<DocId>> {
        let mut found =
            DocSet { ids: Vec::new(), bitmap: Vec::new(), id_limit: self.index.records.id_limit() };
        self.collect(node, &mut found)?;
        self.budget.charge(found.bitmap.len() / 16)?;
        Ok(found.into_sorted())
    }

    /// All documents in ascending order.
    pub(super) fn all(&mut self) -> Result<Vec<DocId>> {
        let mut docs = Vec::with_capacity(self.index.len());
        for (doc, _) in self.index.records.iter() {
            self.budget.charge(1)?;
            docs.push(doc);
        }
        Ok(docs)
    }

    /// Retains the documents that `accept` accepts.
    pub(super) fn filter(
        &mut self,
        docs: Vec<DocId>,
        mut accept: impl FnMut(&mut Self, DocId, &Record) -> Result<bool>,
    ) -> Result<Vec<DocId>> {
        let mut accepted = Vec::new();
        for doc in docs {
            self.budget.charge(1)?;
            if let Some(record) = self.index.records.get(doc)
                && accept(self, doc, record)?
            {
                accepted.push(doc);
            }
        }
        Ok(accepted)
    }

    fn collect(&mut self, node: &Node, found: &mut DocSet) -> Result<()> {
        self.budget.charge(1)?;
        let index = self.index;
        match node {
            Node::Nothing => {}
            Node::All | Node::Optional(_) => found.extend(self.all()?),
            Node::Not(_) => {
                let mut docs = self.all()?;
                if !self.narrow_by_postings(&mut docs, node)? {
                    docs = self.filter(docs, |this, doc, record| this.matches(node, doc, record))?;
                }
                found.extend(docs);
            }
            Node::Text { fields, terms, .. } => self.collect_words(*fields, &terms.ids, found)?,
            Node::Tag { field, terms } => {
                if let Some(tags) = index.tags(*field) {
                    self.collect_postings(tags, &terms.ids, found)?;
                }
            }
            Node::Numeric { field, range } => self.collect_keys(*field, range.keys(), |_| true, found)?,
            Node::Missing { field } => {
                self.collect_keys(Entry::MISSING, missing_keys(*field), |_| true, found)?
            }
            Node::Geo { field, circle } => {
                for keys in circle.key_ranges() {
                    self.collect_keys(*field, keys, |key| circle.contains(Point::from_key(key)), found)?;
                }
            }
            Node::VectorRange { radius, clause } => {
                if let Some(vectors) = index.vectors(clause.field) {
                    found.extend(vectors.range(&clause.vector, *radius, clause.epsilon, self.budget)?);
                }
            }
            Node::And { children, proximity } => found.extend(self.intersect(children, *proximity)?),
            Node::Or(_) | Node::Weighted(..) => {
                node.children().iter().try_for_each(|child| self.collect(child, found))?;
            }
        }
        Ok(())
    }

    fn intersect(&mut self, children: &[Node], proximity: Proximity) -> Result<Vec<DocId>> {
        let driver = self.cheapest(children)?;
        let mut docs = self.find(&children[driver])?;
        let mut untested = Vec::new();
        for child in children[..driver].iter().chain(&children[driver + 1..]) {
            if !child.matches_all() && !self.narrow_by_postings(&mut docs, child)? {
                untested.push(child);
            }
        }
        if untested.is_empty() && proximity == Proximity::default() {
            return Ok(docs);
        }
        self.filter(docs, |this, doc, record| {
            Ok(this.matches_each(untested.iter().copied(), doc, record)?
                && this.is_near(children, proximity, doc, record)?)
        })
    }

    /// Retains the `docs` that match `node`, and returns true, if posting lists are cheaper to read than records.
    fn narrow_by_postings(&mut self, docs: &mut Vec<DocId>, node: &Node) -> Result<bool> {
        let (node, is_negated) = if let Node::Not(child) = node { (&**child, true) } else { (node, false) };
        let limit = docs.len() * RECORD_TEST_COST;
        if !self.needs_only_postings(node) || self.cost(node, limit)? >= limit {
            return Ok(false);
        }
        let mut listed = self.find(node)?.into_iter().peekable();
        self.budget.charge(docs.len() / 16)?;
        docs.retain(|doc| {
            while listed.next_if(|other| other < doc).is_some() {}
            (listed.peek() == Some(doc)) != is_negated
        });
        Ok(true)
    }

    fn needs_only_postings(&self, node: &Node) -> bool {
        match node {
            Node::Nothing | Node::Tag { .. } | Node::Numeric { .. } | Node::Missing { .. } => true,
            Node::Text { fields, .. } => self.includes_all(*fields),
            Node::Or(_) | Node::Weighted(..) => {
                node.children().iter().all(|child| self.needs_only_postings(child))
            }
            _ => false,
        }
    }

    fn includes_all(&self, fields: TextFields) -> bool {
        fields.trailing_ones() as usize >= self.index.text_weights.len()
    }

    /// The position of the node with the lowest cost. The limit grows geometrically, so that the time to
    /// choose is proportional to that lowest cost and not to the size of a wide range.
    fn cheapest(&mut self, nodes: &[Node]) -> Result<usize> {
        let mut limit: usize = 256;
        loop {
            let mut best = (usize::MAX, 0);
            for (position, node) in nodes.iter().enumerate() {
                best = best.min((self.cost(node, limit.min(best.0))?, position));
            }
            if best.0 < limit || limit > self.index.len() {
                return Ok(best.1);
            }
            limit = limit.saturating_mul(16);
        }
    }

    /// The number of entries that [`Self::collect`] would read. Counting may stop at `limit`.
    fn cost(&mut self, node: &Node, limit: usize) -> Result<usize> {
        self.budget.charge(1)?;
        let index = self.index;
        let key_counts = |field, keys| index.key_range(field, keys).map(<[_]>::len);
        match node {
            Node::Nothing => Ok(0),
            Node::All | Node::Optional(_) | Node::Not(_) => Ok(index.len() + 1),
            Node::Text { terms, .. } => {
                self.sum(terms.ids.iter().map(|&id| index.words.postings(id).len()), limit)
            }
            Node::Tag { field, terms } => {
                let count = |&id| index.tags(*field).map_or(0, |tags| tags.postings(id).len());
                self.sum(terms.ids.iter().map(count), limit)
            }
            Node::Numeric { field, range } => self.sum(key_counts(*field, range.keys()), limit),
            Node::Missing { field } => self.sum(key_counts(Entry::MISSING, missing_keys(*field)), limit),
            Node::Geo { field, circle } => {
                // An empty strip also costs a lookup.
                self.sum(circle.key_ranges().flat_map(|keys| key_counts(*field, keys).chain([1])), limit)
            }
            Node::VectorRange { clause, .. } => {
                Ok(index.vectors(clause.field).map_or(0, |vectors| match vectors.params().algorithm {
                    Algorithm::Flat => vectors.len(),
                    Algorithm::Hnsw { .. } => vectors.len().min(GRAPH_SEARCH_COST),
                }))
            }
            Node::And { children, .. } => children
                .iter()
                .try_fold(usize::MAX, |min, child| Ok(self.cost(child, limit.min(min))?.min(min))),
            Node::Or(_) | Node::Weighted(..) => node.children().iter().try_fold(0, |sum: usize, child| {
                Ok(if sum < limit { sum.saturating_add(self.cost(child, limit - sum)?) } else { sum })
            }),
        }
    }

    fn sum(&mut self, mut counts: impl Iterator<Item = usize>, limit: usize) -> Result<usize> {
        let mut sum = 0;
        while sum < limit
            && let Some(count) = counts.next()
        {
            self.budget.charge(1)?;
            sum += count;
        }
        Ok(sum)
    }

    fn collect_words(&mut self, fields: TextFields, terms: &[TermId], found: &mut DocSet) -> Result<()> {
        let (index, words) = (self.index, &self.index.words);
        if self.includes_all(fields) {
            return self.collect_postings(words, terms, found);
        }
        let is_included = |text_field: u8| fields >> text_field & 1 == 1;
        for &term in terms {
            for block in words.postings(term).blocks() {
                let mut steps = 0;
                let matches = |posting: &&Posting| match posting.summary() {
                    Some((text_field, _)) => is_included(text_field),
                    None => index.records.get(posting.doc).is_some_and(|record| {
                        let occurrences = record.occurrences_of(term);
                        steps += RECORD_TEST_COST + occurrences.len();
                        occurrences.iter().any(|found| is_included(found.text_field()))
                    }),
                };
                found.extend(block.iter().filter(matches).map(|posting| posting.doc));
                self.budget.charge(1 + (block.len() + steps) / 16)?;
            }
        }
        Ok(())
    }

    fn collect_postings(
        &mut self,
        dictionary: &Dictionary,
        terms: &[TermId],
        found: &mut DocSet,
    ) -> Result<()> {
        for block in terms.iter().flat_map(|&term| dictionary.postings(term).blocks()) {
            self.budget.charge(1 + block.len() / 16)?;
            found.extend(block.iter().map(|posting| posting.doc));
        }
        Ok(())
    }

    fn collect_keys(
        &mut self,
        field: u16,
        keys: (u64, u64),
        accept: impl Fn(u64) -> bool,
        found: &mut DocSet,
    ) -> Result<()> {
        for block in self.index.key_range(field, keys) {
            self.budget.charge(block.len() / 2)?;
            found.extend(block.iter().filter(|entry| accept(entry.key)).map(|entry| entry.doc));
        }
        self.budget.charge(1)
    }
}

fn set_bits(bitmap: &mut [u64], docs: impl Iterator<Item = DocId>) {
    docs.for_each(|doc| bitmap[doc as usize / 64] |= 1 << (doc % 64));
}

fn missing_keys(field: u16) -> (u64, u64) {
    (field.into(), field.into())
}

/// A list of documents that becomes a bitmap when that is smaller. This bounds its memory, however often a
/// document is added, and the time to sort it.
struct DocSet {
    ids: Vec<DocId>,
    bitmap: Vec<u64>,
    id_limit: usize,
}

impl DocSet {
    fn extend(&mut self, docs: impl IntoIterator<Item = DocId>) {
        if !self.bitmap.is_empty() {
            return set_bits(&mut self.bitmap, docs.into_iter());
        }
        self.ids.extend(docs);
        if self.ids.len() > self.id_limit / 32 {
            self.bitmap = vec![0; self.id_limit.div_ceil(64)];
            set_bits(&mut self.bitmap, self.ids.drain(..));
        }
    }

    fn into_sorted(mut self) -> Vec<DocId> {
        self.ids.sort_unstable();
        self.ids.dedup();
        self.ids.reserve_exact(self.bitmap.iter().map(|bits| bits.count_ones() as usize).sum());
        for (mut bits, first) in self.bitmap.into_iter().zip((0..).step_by(64)) {
            while bits != 0 {
                self.ids.push(first + bits.trailing_zeros());
                bits &= bits - 1;
            }
        }
        self.ids
    }
}
