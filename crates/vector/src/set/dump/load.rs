//! Builds a set from its fields, one element at a time and without searching the graph.

use std::collections::BTreeMap;

use super::parse::{HeaderParser, Record, RecordParser, UNEXPECTED_FIELD};
use super::{Field, Malformed};
use crate::set::{Embedding, VectorSet};

pub(super) const DUPLICATE_ELEMENT: Malformed = "a vector set has a duplicate element";

/// Loads one set. Its memory grows only with the fields received.
#[derive(Debug, Default)]
pub struct Loader {
    header: HeaderParser,
    body: Option<Body>,
}

#[derive(Debug)]
struct Body {
    set: VectorSet,
    element_count: u64,
    records: RecordParser,
    ids: Ids,
}

impl Loader {
    /// Consume the next field.
    ///
    /// # Errors
    /// Fails if the field is unexpected or invalid.
    pub fn push(&mut self, field: Field<'_>) -> Result<(), Malformed> {
        let Some(Body { set, element_count, records, ids }) = &mut self.body else {
            self.body = self.header.push(field)?.map(|header| Body {
                set: VectorSet::new(header.params, header.projection),
                element_count: header.element_count,
                records: RecordParser::new(header.params, header.has_attributes),
                ids: Ids::default(),
            });
            return Ok(());
        };
        if set.len() as u64 == *element_count {
            return Err(UNEXPECTED_FIELD);
        }
        let Some(record) = records.push(field)? else { return Ok(()) };
        if set.position(&record.name).is_some() || ids.position(record.id).is_some() {
            return Err(DUPLICATE_ELEMENT);
        }
        ids.push(record.id, set.len() as u32);
        set.push_record(record, |id| ids.position(id));
        Ok(())
    }

    /// Return the set after its last field.
    ///
    /// # Errors
    /// Fails if fields are missing.
    pub fn finish(self) -> Result<VectorSet, Malformed> {
        let body = self.body.filter(|body| body.set.len() as u64 == body.element_count);
        body.map(|body| body.set).ok_or("a vector set is incomplete")
    }
}

impl VectorSet {
    /// Append an element with a new name. `position_of` resolves the IDs of the earlier elements.
    pub(super) fn push_record(&mut self, record: Record, position_of: impl Fn(u64) -> Option<u32>) {
        let Record { name, attributes, vector, norm, range, id, links } = record;
        let resolve = |ids: &Vec<u64>| ids.iter().filter_map(|&id| position_of(id)).collect();
        self.elements.push(&name, attributes);
        self.vectors.push(Embedding { bytes: &vector, norm, range });
        self.graph.push_linked(&self.vectors, &links.iter().map(resolve).collect::<Vec<_>>());
        self.insertion_count = self.insertion_count.max(id).max(self.len() as u64);
    }
}

/// The positions of the loaded IDs.
#[derive(Debug, Default)]
struct Ids {
    /// The IDs from 1 to this count are at the positions from 0. That covers the dumps of this crate.
    consecutive_count: u32,
    others: BTreeMap<u64, u32>,
}

impl Ids {
    fn push(&mut self, id: u64, position: u32) {
        if position == self.consecutive_count && id == u64::from(position) + 1 {
            self.consecutive_count += 1;
        } else {
            self.others.insert(id, position);
        }
    }

    fn position(&self, id: u64) -> Option<u32> {
        if (1..=u64::from(self.consecutive_count)).contains(&id) {
            Some(id as u32 - 1)
        } else {
            self.others.get(&id).copied()
        }
    }
}
