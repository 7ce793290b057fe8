//! Decides whether the index of an earlier definition can answer a query.

use super::QueryOptions;
use super::parser::parse;
use super::tree::{Node, Query, TextFields};
use crate::Result;
use crate::definition::Definition;

impl Definition {
    /// Returns whether `query` searches a field that this definition has in addition to those of `older`. A
    /// word without a field modifier searches all TEXT fields.
    pub(crate) fn searches_added_field(
        &self,
        older: &Self,
        query: &[u8],
        options: &QueryOptions,
    ) -> Result<bool> {
        let Query { filter, knn } = parse(query, self, options)?;
        let is_added = |field: u16| usize::from(field) >= older.fields.len();
        let added_ordinals = older.text_fields().count()..self.text_fields().count();
        let added_text: TextFields = added_ordinals.fold(0, |set, ordinal| set | 1 << ordinal);
        let mut pending = vec![&filter];
        while let Some(node) = pending.pop() {
            let is_found = match node {
                Node::Text { fields, .. } => fields & added_text != 0,
                Node::Tag { field, .. }
                | Node::Numeric { field, .. }
                | Node::Geo { field, .. }
                | Node::Missing { field } => is_added(*field),
                Node::VectorRange { clause, .. } => is_added(clause.field),
                _ => false,
            };
            if is_found {
                return Ok(true);
            }
            pending.extend(node.children());
        }
        Ok(knn.is_some_and(|(_, clause)| is_added(clause.field)))
    }
}
