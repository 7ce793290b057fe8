//! Makes a query ignore the hash fields that have expired but are still in the index.

use super::matching::Evaluator;
use super::tree::{Node, Proximity};
use crate::Result;
use crate::index::{DocId, Entry, Index, Record};

impl Evaluator<'_> {
    /// Like [`Self::find`], but tests the documents that have expired fields again without these fields.
    pub(super) fn find_unexpired(&mut self, node: &Node) -> Result<Vec<DocId>> {
        let mut docs = self.find(node)?;
        let mut expired = self.docs_with_expired_fields()?;
        if expired.is_empty() {
            return Ok(docs);
        }
        self.budget.charge(docs.len() / 4)?;
        let matching: Vec<_> = docs.extract_if(.., |doc| expired.binary_search(doc).is_ok()).collect();
        if !can_match_by_absence(node) {
            expired = matching;
        }
        docs.extend(self.filter_unexpired(expired, node)?);
        // A stable sort merges the two ascending runs in linear time.
        docs.sort();
        Ok(docs)
    }

    /// Retains the documents that match `node` without their expired fields.
    pub(super) fn filter_unexpired(&mut self, docs: Vec<DocId>, node: &Node) -> Result<Vec<DocId>> {
        self.filter(docs, |this, doc, record| {
            let unexpired = this.without_expired_fields(record)?;
            this.matches(node, doc, unexpired.as_ref().unwrap_or(record))
        })
    }

    /// Returns the documents in ascending order.
    pub(super) fn docs_with_expired_fields(&mut self) -> Result<Vec<DocId>> {
        self.find_keys(Entry::EXPIRY, Index::expired_keys(self.now_ms))
    }

    pub(super) fn without_expired_fields(&mut self, record: &Record) -> Result<Option<Record>> {
        let unexpired = self.index.without_expired_fields(record, self.now_ms);
        if unexpired.is_some() {
            let steps =
                record.occurrences.len() + record.entries.len() + self.index.definition().fields.len();
            self.budget.charge(4 + steps / 16)?;
        }
        Ok(unexpired)
    }
}

/// False if a document that does not match `node` cannot match it after losing a field either.
fn can_match_by_absence(node: &Node) -> bool {
    match node {
        Node::Not(_) | Node::Missing { .. } => true,
        // Proximity constrains only the words that are present.
        Node::And { proximity, .. } if *proximity != Proximity::default() => true,
        _ => node.children().iter().any(can_match_by_absence),
    }
}
