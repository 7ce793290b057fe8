//! The steps that `FT.AGGREGATE` and `FT.HYBRID` apply to rows.

mod accumulator;
mod builder;
mod group;
mod meter;
pub(crate) mod order;
mod reducer;
mod row;
pub(crate) mod value;

pub(crate) use builder::{Builder, PROPERTIES_MAX, parse_limit};
pub(crate) use group::{Grouping, Groups};
pub(crate) use meter::{Meter, NameCount};
pub(crate) use row::{Position, Row, property_bytes};
pub(crate) use value::Value;

use crate::Result;
use crate::expression::Expression;
use order::SortKey;

#[derive(Debug)]
pub(crate) struct Pipeline {
    /// The columns of a document's row, which exist up to the first `GROUPBY`.
    pub columns: Vec<Column>,
    /// True for `LOAD *`.
    pub loads_all: bool,
    pub steps: Vec<Step>,
    /// The names of the columns after the last step.
    pub output_names: Vec<Vec<u8>>,
}

#[derive(Debug)]
pub(crate) struct Column {
    pub name: Vec<u8>,
    pub source: Source,
    /// True if a step that can run on a shard uses the column. Other columns are loaded for the selected rows only.
    pub is_needed_early: bool,
}

/// The origin of a column's initial value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// An `APPLY` step sets the value.
    Computed,
    Key,
    /// The text score, or the combined score in `FT.HYBRID`.
    Score,
    /// The score of the `SEARCH` clause of `FT.HYBRID`.
    TextScore,
    /// The score of the `VSIM` clause of `FT.HYBRID`.
    VectorScore,
    /// An attribute, distance, hash field or JSON path in `LOAD`.
    Loaded(Vec<u8>),
    /// An attribute or distance that a step uses without `LOAD`.
    Implicit,
    /// Like `Implicit`, for a name that a later `LOAD` gives to this field. If the name is neither an attribute nor
    /// a distance, the field is loaded early.
    BeforeLoad(Vec<u8>),
}

#[derive(Debug)]
pub(crate) enum Step {
    Apply {
        expression: Expression,
        column: usize,
    },
    Filter(Expression),
    /// Sorts, keeps the first `end` rows and then skips `start` rows. `LIMIT` is a sort without keys.
    Sort {
        keys: Vec<SortKey>,
        start: usize,
        end: usize,
    },
    Group(Grouping),
}

/// Rows, and their number after the latest `FILTER` or `GROUPBY`. `LIMIT` and `MAX` do not change it.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub total: usize,
    pub rows: Vec<Row>,
}

impl Pipeline {
    /// Returns whether a column gets its value from the attribute or field `name`.
    pub(crate) fn reads(&self, name: &[u8]) -> bool {
        self.columns.iter().any(|column| match &column.source {
            Source::Loaded(field) => field == name,
            Source::BeforeLoad(field) => field == name || column.name == name,
            Source::Implicit => column.name == name,
            _ => false,
        })
    }

    /// Splits the steps into the leading ones that handle each row separately, and the rest.
    pub(crate) fn split(&self) -> (&[Step], &[Step]) {
        self.steps.split_at(self.steps.iter().take_while(|step| step.is_row_wise()).count())
    }
}

impl Step {
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, Self::Sort { keys, .. } if keys.is_empty())
    }

    fn is_row_wise(&self) -> bool {
        matches!(self, Self::Apply { .. } | Self::Filter(_))
    }
}

/// Runs `APPLY` and `FILTER` steps on one row. Returns false if a filter rejects the row.
pub(crate) fn process_row(steps: &[Step], row: &mut [Value], meter: &mut Meter) -> Result<bool> {
    for step in steps {
        match step {
            Step::Apply { expression, column } => {
                let value = expression.evaluate(row, meter)?.into_owned();
                meter.allocate(value.memory_bytes())?;
                meter.release(std::mem::replace(&mut row[*column], value).memory_bytes());
            }
            Step::Filter(expression) if !expression.evaluate(row, meter)?.is_true() => return Ok(false),
            _ => {}
        }
    }
    Ok(true)
}

impl Table {
    /// Runs `steps`, and leaves the rows in their final order.
    pub(crate) fn process(&mut self, steps: &[Step], meter: &mut Meter) -> Result<()> {
        for step in steps {
            match step {
                Step::Apply { .. } | Step::Filter(_) => self.process_rows(step, meter)?,
                Step::Sort { keys, start, end } => {
                    self.sort(keys, *end, meter)?;
                    self.rows.drain(..self.rows.len().min(*start));
                }
                Step::Group(grouping) => {
                    let mut groups = Groups::new(grouping);
                    for row in std::mem::take(&mut self.rows) {
                        groups.add(&row.values, row.position(), meter)?;
                        meter.release(row.memory_bytes());
                    }
                    self.rows = groups.finish(meter)?;
                    self.total = self.rows.len();
                }
            }
        }
        self.sort(&[], usize::MAX, meter)
    }

    /// Keeps the first `count` rows in the order of `keys`. Later steps retain this order for ties.
    pub(crate) fn sort(&mut self, keys: &[SortKey], count: usize, meter: &mut Meter) -> Result<()> {
        // The sort charges per row, but a comparison takes time in proportion to the size of the values.
        for row in &self.rows {
            keys.iter().try_for_each(|key| meter.charge_value(&row.values[key.column]))?;
        }
        let compare = |left: &Row, right: &Row| {
            order::compare_columns(keys, &left.values, &right.values)
                .then_with(|| left.position().compare(right.position()))
        };
        order::sort_and_truncate(&mut self.rows, count, compare, meter.budget)?;
        self.rows.iter_mut().enumerate().for_each(|(index, row)| row.rank = index as f64);
        Ok(())
    }

    fn process_rows(&mut self, step: &Step, meter: &mut Meter) -> Result<()> {
        let mut kept = 0;
        for index in 0..self.rows.len() {
            if process_row(std::slice::from_ref(step), &mut self.rows[index].values, meter)? {
                self.rows.swap(kept, index);
                kept += 1;
            }
        }
        if matches!(step, Step::Filter(_)) {
            self.total = kept;
        }
        self.rows.truncate(kept);
        Ok(())
    }
}
