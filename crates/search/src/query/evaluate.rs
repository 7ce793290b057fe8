//! Runs a query against an index.

use super::matching::Evaluator;
use super::parser::parse;
use super::tree::{Node, Query, Terms, VectorClause};
use super::{QueryOptions, Scorer};
use crate::document::Documents;
use crate::error::excerpt;
use crate::index::{Dictionary, DocId, Index};
use crate::pipeline::order::sort_and_truncate;
use crate::text::{Pattern, is_stem};
use crate::{Budget, Error, Result};

/// The most terms that all patterns of a query may select together.
const EXPANSIONS_MAX: usize = 1_000_000;
/// The number of ever wider KNN searches before the visibility of every candidate is checked instead.
const OPTIMISTIC_SEARCHES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hit {
    pub doc: DocId,
    pub score: f64,
}

/// The KNN clause of a query, with which a merge keeps the nearest hits of all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Knn {
    pub k: usize,
    /// The position of its distance in [`Matches::distance_names`].
    pub column: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// Nearest first for KNN, and otherwise by ID.
    pub hits: Vec<Hit>,
    pub distance_names: Vec<Vec<u8>>,
    pub knn: Option<Knn>,
    /// One column per name, each parallel to `hits`. NaN stands for no distance.
    distances: Vec<Vec<f64>>,
}

impl Matches {
    /// A yielded distance of `hits[hit_index]`. It is `None` if the hit is outside that vector range.
    pub fn distance(&self, hit_index: usize, column: usize) -> Option<f64> {
        self.distances.get(column)?.get(hit_index).copied().filter(|distance| !distance.is_nan())
    }

    fn add_column(&mut self, name: &[u8], distances: Vec<f64>) -> Result<()> {
        if self.distance_names.iter().any(|other| other == name) {
            return Err(Error::invalid(format!("Property `{}` specified more than once", excerpt(name))));
        }
        self.distance_names.push(name.to_vec());
        self.distances.push(distances);
        Ok(())
    }
}

impl Index {
    /// Returns all visible documents that match `query`, or the nearest of them if it has a KNN clause.
    pub fn evaluate(
        &self,
        query: &[u8],
        options: &QueryOptions,
        documents: &dyn Documents,
        budget: &mut Budget,
    ) -> Result<Matches> {
        let Query { mut filter, knn } = parse(query, self.definition(), options)?;
        let mut evaluator = Evaluator { index: self, budget };
        evaluator.bind(&mut filter, &mut 0)?;
        let among = evaluator.restrict(&filter, options.in_keys.as_deref())?;
        let mut matches = Matches::default();
        let docs = match knn {
            Some((k, clause)) => {
                let (docs, distances) = evaluator.nearest(&clause, k, among, documents)?.into_iter().unzip();
                matches.add_column(&clause.distance_name.unwrap_or_default(), distances)?;
                matches.knn = Some(Knn { k, column: 0 });
                docs
            }
            None => evaluator.visible(among, documents)?,
        };
        evaluator.add_range_distances(&filter, &docs, &mut matches)?;
        matches.hits = docs.into_iter().map(|doc| Hit { doc, score: 0.0 }).collect();
        if options.needs_scores {
            evaluator.set_scores(options.scorer, &filter, &mut matches.hits)?;
        }
        Ok(matches)
    }
}

impl Evaluator<'_> {
    /// Looks up the terms that the patterns select.
    pub(super) fn bind(&mut self, node: &mut Node, expansions: &mut usize) -> Result<()> {
        let index = self.index;
        match node {
            Node::Text { terms, .. } => self.expand(terms, &index.words, is_stem, expansions),
            Node::Tag { field, terms } => {
                index.tags(*field).map_or(Ok(()), |tags| self.expand(terms, tags, |_| false, expansions))
            }
            _ => node.children_mut().iter_mut().try_for_each(|child| self.bind(child, expansions)),
        }
    }

    fn expand(
        &mut self,
        terms: &mut Terms,
        dictionary: &Dictionary,
        is_hidden: fn(&[u8]) -> bool,
        expansions: &mut usize,
    ) -> Result<()> {
        for pattern in &terms.patterns {
            self.budget.charge(4)?;
            if let Pattern::Exact(text) = pattern {
                terms.ids.extend(dictionary.find(text));
                continue;
            }
            for (term, id) in dictionary.with_prefix(&pattern.fixed_prefix()) {
                self.budget.charge(pattern.cost(term))?;
                if !term.is_empty() && !is_hidden(term) && pattern.matches(term) {
                    terms.ids.push(id);
                    *expansions += 1;
                }
                if *expansions > EXPANSIONS_MAX {
                    let message =
                        format!("The query expands to more than {EXPANSIONS_MAX} terms: use longer patterns");
                    return Err(Error::invalid(message));
                }
            }
        }
        terms.ids.sort_unstable();
        terms.ids.dedup();
        Ok(())
    }

    /// The matching documents in ascending order, or `None` for all documents.
    fn restrict(&mut self, filter: &Node, keys: Option<&[Vec<u8>]>) -> Result<Option<Vec<DocId>>> {
        let Some(keys) = keys else {
            return if filter.matches_all() { Ok(None) } else { self.find(filter).map(Some) };
        };
        let mut docs = Vec::new();
        for key in keys {
            self.budget.charge(4)?;
            docs.extend(self.index.find(key));
        }
        docs.sort_unstable();
        docs.dedup();
        self.filter(docs, |this, doc, record| this.matches(filter, doc, record)).map(Some)
    }

    fn visible(&mut self, among: Option<Vec<DocId>>, documents: &dyn Documents) -> Result<Vec<DocId>> {
        let docs = among.map_or_else(|| self.all(), Ok)?;
        let has_invisible = documents.has_invisible();
        if !has_invisible && !self.index.has_pending_vectors() {
            return Ok(docs);
        }
        self.filter(docs, |this, doc, record| {
            Ok(!this.index.is_pending(doc) && (!has_invisible || documents.is_visible(&record.key)))
        })
    }

    /// The `k` nearest visible documents. Invisible documents are rare, so the first attempts ignore them.
    fn nearest(
        &mut self,
        clause: &VectorClause,
        k: usize,
        among: Option<Vec<DocId>>,
        documents: &dyn Documents,
    ) -> Result<Vec<(DocId, f64)>> {
        let index = self.index;
        let Some(vectors) = index.vectors(clause.field).filter(|_| k > 0) else { return Ok(Vec::new()) };
        if clause.is_exact {
            let mut found = Vec::new();
            for doc in self.visible(among, documents)? {
                found.extend(self.distance(clause, doc)?.map(|distance| (doc, distance)));
            }
            sort_and_truncate(&mut found, k, |left, right| left.1.total_cmp(&right.1), self.budget)?;
            return Ok(found);
        }
        let has_invisible = documents.has_invisible();
        let mut count = k;
        for _ in 0..OPTIMISTIC_SEARCHES {
            let mut found = vectors.knn(&clause.vector, count, clause.ef, among.as_deref(), self.budget)?;
            let is_exhausted = found.len() < count;
            self.budget.charge(found.len())?;
            found.retain(|&(doc, _)| {
                !index.is_pending(doc) && (!has_invisible || documents.is_visible(index.key(doc)))
            });
            if is_exhausted || found.len() >= k {
                found.truncate(k);
                return Ok(found);
            }
            count = count.saturating_mul(4).saturating_add(16);
        }
        let visible = self.visible(among, documents)?;
        vectors.knn(&clause.vector, k, clause.ef, Some(&visible), self.budget)
    }

    fn add_range_distances(&mut self, node: &Node, docs: &[DocId], matches: &mut Matches) -> Result<()> {
        if let Node::VectorRange { radius, clause } = node
            && let Some(name) = &clause.distance_name
        {
            let distance = |&doc| Ok(self.distance(clause, doc)?.filter(|d| d <= radius).unwrap_or(f64::NAN));
            matches.add_column(name, docs.iter().map(distance).collect::<Result<_>>()?)?;
        }
        node.children().iter().try_for_each(|child| self.add_range_distances(child, docs, matches))
    }

    fn set_scores(&mut self, scorer: Scorer, filter: &Node, hits: &mut [Hit]) -> Result<()> {
        if self.score_by_windows(scorer, filter, hits)? {
            return Ok(());
        }
        for hit in hits {
            self.budget.charge(1)?;
            hit.score = self.score(scorer, filter, hit.doc)?;
        }
        Ok(())
    }
}
