//! Passes over all matches that use the index instead of loading a row for each match.

use std::borrow::Cow;

use super::{Field, Loader, Selection};
use crate::index::Verbatim;
use crate::pipeline::order::Top;
use crate::pipeline::{self, Groups, Meter, Step, Value, value};
use crate::request::stored::{Location, Stored};
use crate::{FieldKind, Result, SortValue};

/// The values of this many matches are loaded into the CPU cache together.
const PREFETCHED_HITS: usize = 32;

/// The origin of a column in the index.
#[derive(Clone, Copy)]
enum Indexed {
    Sortable(usize),
    Verbatim(u16),
}

impl<'a> Loader<'a> {
    /// Returns hits that include the first `count` in the order of `field`.
    pub(in crate::request) fn contenders(
        &self,
        field: &Field,
        is_descending: bool,
        count: usize,
        meter: &mut Meter,
    ) -> Result<Vec<usize>> {
        if !matches!(field, Field::Score) || !is_descending || count >= self.hit_count() / 2 {
            return Ok((0..self.hit_count()).collect());
        }
        let mut top = Top::new(count, |left: &(f64, usize), right: &(f64, usize)| {
            right.0.total_cmp(&left.0).then_with(|| self.position(left.1).compare(self.position(right.1)))
        });
        for (index, hit) in self.matches.hits.iter().enumerate() {
            if index.is_multiple_of(256) {
                meter.budget.charge(64)?;
            }
            // The addition turns a negative zero into zero.
            top.push((hit.score + 0.0, index), drop);
        }
        Ok(top.into_sorted(meter.budget)?.into_iter().map(|(_, hit)| hit).collect())
    }

    /// Loads the `columns` of each match into a row of `width` values, runs the row-wise `steps`, and adds the
    /// rows that pass to `groups`. Returns their number.
    pub(in crate::request) fn group(
        &self,
        columns: &Selection,
        steps: &[Step],
        width: usize,
        groups: &mut Groups,
        meter: &mut Meter,
    ) -> Result<usize> {
        let origin = |(column, field): &(usize, Field)| Some((*column, self.indexed(field)?));
        let indexed: Option<Vec<_>> = columns.columns.iter().map(origin).collect();
        let (mut values, mut total) = (vec![Value::Missing; width], 0);
        for hit in 0..self.hit_count() {
            if indexed.is_some() && hit.is_multiple_of(PREFETCHED_HITS) {
                let batch = self.matches.hits[hit..].iter().take(PREFETCHED_HITS);
                batch.for_each(|hit| self.shard.index.prefetch_values(hit.doc));
            }
            if !steps.is_empty() {
                values.fill(Value::Missing);
            }
            let is_read = indexed.as_ref().is_some_and(|indexed| {
                indexed.iter().all(|&(column, from)| self.read_indexed(hit, from, &mut values[column]))
            });
            if is_read {
                meter.allocate(value::memory_bytes(&values))?;
            } else {
                meter.allocate(width * size_of::<Value>())?;
                self.load(hit, columns, &mut values, &mut Vec::new(), meter)?;
            }
            if pipeline::process_row(steps, &mut values, meter)? {
                total += 1;
                groups.add(&values, self.position(hit), meter)?;
            }
            meter.release(value::memory_bytes(&values));
        }
        Ok(total)
    }

    /// The value of a `SORTABLE` field.
    pub(super) fn sort_value(&self, hit: usize, field: usize) -> Option<&'a SortValue> {
        self.shard.index.sort_value(self.doc(hit), field)
    }

    fn indexed(&self, field: &Field) -> Option<Indexed> {
        let Stored { location, parses_numbers } = match field {
            Field::Sortable(number) => return Some(Indexed::Sortable(*number)),
            Field::Stored(stored) => stored,
            _ => return None,
        };
        let position = self.shard.index.definition().fields.iter().position(|field| match location {
            Location::Hash(name) => {
                field.source.identifier == *name
                    && match field.kind {
                        FieldKind::Numeric => *parses_numbers,
                        FieldKind::Tag { .. } => !*parses_numbers,
                        _ => false,
                    }
            }
            Location::Json(Cow::Borrowed(path)) => {
                field.source.path().is_some_and(|other| std::ptr::eq(other, *path))
                    && matches!(field.kind, FieldKind::Numeric | FieldKind::Tag { .. })
                    && *parses_numbers
                    && !self.returns_arrays
            }
            Location::Json(Cow::Owned(_)) => false,
        });
        Some(Indexed::Verbatim(position? as u16))
    }

    /// Sets `value`, and reuses its buffer. Returns false if only the keyspace has the value.
    fn read_indexed(&self, hit: usize, from: Indexed, value: &mut Value) -> bool {
        match from {
            Indexed::Sortable(field) => match self.sort_value(hit, field) {
                None => *value = Value::Missing,
                Some(SortValue::Number(number)) => *value = Value::number(*number),
                Some(SortValue::Text(text)) => set_text(value, |out| text[..].clone_into(out)),
            },
            Indexed::Verbatim(field) => match self.shard.index.verbatim(self.matches.hits[hit].doc, field) {
                None => return false,
                Some(Verbatim::Absent) => *value = Value::Missing,
                Some(Verbatim::Number(number)) => *value = Value::number(number),
                Some(Verbatim::Tag(tag)) => set_text(value, |out| tag.write_to(out)),
            },
        }
        true
    }
}

fn set_text(value: &mut Value, write: impl FnOnce(&mut Vec<u8>)) {
    if !matches!(value, Value::Text(_)) {
        *value = Value::Text(Vec::new());
    }
    if let Value::Text(text) = value {
        write(text);
    }
}
