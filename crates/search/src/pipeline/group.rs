//! `GROUPBY`.

use std::collections::BTreeMap;

use super::accumulator::{Accumulator, STATE_WIDTH};
use super::reducer::Reducer;
use super::value::{self, ALLOCATION_BYTES};
use super::{Meter, Position, Row, Value};
use crate::Result;

#[derive(Debug)]
pub(crate) struct Grouping {
    /// The columns whose values identify a group.
    pub keys: Vec<usize>,
    pub reducers: Vec<Reducer>,
    /// The number of columns of a resulting row: the keys, the reducers, and what later steps compute.
    pub width: usize,
}

impl Grouping {
    /// Returns the number of values in a row of [`Groups::into_states`].
    pub(crate) fn state_width(&self) -> usize {
        self.keys.len() + STATE_WIDTH * self.reducers.len()
    }
}

/// The groups found so far, in the order of their keys.
pub(crate) struct Groups<'a> {
    grouping: &'a Grouping,
    /// Maps a group's key to its index in `accumulators`.
    indexes: BTreeMap<Vec<Value>, usize>,
    accumulators: Vec<Vec<Accumulator>>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(grouping: &'a Grouping) -> Self {
        Self { grouping, indexes: BTreeMap::new(), accumulators: Vec::new() }
    }

    /// Adds a row to its group. If keys are lists, the row joins one group per combination of their elements.
    pub(crate) fn add(&mut self, row: &[Value], position: Position, meter: &mut Meter) -> Result<()> {
        let Grouping { keys, reducers, .. } = self.grouping;
        let mut choices = vec![0; keys.len()];
        loop {
            let element = |(&column, &choice): (&usize, &usize)| {
                row[column].elements().get(choice).cloned().unwrap_or(Value::Null)
            };
            let accumulators = self.find(keys.iter().zip(&choices).map(element).collect(), meter)?;
            for (accumulator, &reducer) in accumulators.iter_mut().zip(reducers) {
                accumulator.add(reducer, row, position, meter)?;
            }
            let has_next = |&index: &usize| choices[index] + 1 < row[keys[index]].elements().len();
            let Some(index) = (0..keys.len()).find(has_next) else { return Ok(()) };
            choices[..index].fill(0);
            choices[index] += 1;
        }
    }

    /// Adds a row of another shard's [`Self::into_states`], which must have [`Grouping::state_width`] values.
    pub(crate) fn merge(&mut self, mut row: Vec<Value>, meter: &mut Meter) -> Result<()> {
        let Grouping { keys, reducers, .. } = self.grouping;
        let key = row.drain(..keys.len()).collect();
        let accumulators = self.find(key, meter)?;
        for ((accumulator, &reducer), state) in accumulators.iter_mut().zip(reducers).zip(row.as_chunks().0) {
            accumulator.merge(reducer, state, meter)?;
        }
        Ok(())
    }

    /// Returns each group's key followed by the states of its reducers.
    pub(crate) fn into_states(self, meter: &mut Meter) -> Result<Vec<Row>> {
        let width = self.grouping.state_width();
        self.into_rows(width, meter, |values, accumulator, _| values.extend(accumulator.into_state()))
    }

    /// Returns each group's key followed by the results of its reducers.
    pub(crate) fn finish(self, meter: &mut Meter) -> Result<Vec<Row>> {
        let width = self.grouping.width;
        self.into_rows(width, meter, |values, accumulator, reducer| values.push(accumulator.finish(reducer)))
    }

    fn into_rows(
        mut self,
        width: usize,
        meter: &mut Meter,
        append: impl Fn(&mut Vec<Value>, Accumulator, Reducer),
    ) -> Result<Vec<Row>> {
        let mut rows = Vec::with_capacity(self.indexes.len());
        for (mut values, index) in self.indexes {
            meter.release(self.grouping.reducers.len() * size_of::<Accumulator>());
            meter.allocate(size_of::<Row>() + (width - values.len()) * size_of::<Value>())?;
            values.reserve_exact(width - values.len());
            for (accumulator, &reducer) in
                std::mem::take(&mut self.accumulators[index]).into_iter().zip(&self.grouping.reducers)
            {
                append(&mut values, accumulator, reducer);
            }
            values.resize(width, Value::Missing);
            meter.budget.charge(value::memory_bytes(&values) / size_of::<Value>())?;
            rows.push(Row { rank: rows.len() as f64, values, ..Row::default() });
        }
        Ok(rows)
    }

    fn find(&mut self, key: Vec<Value>, meter: &mut Meter) -> Result<&mut [Accumulator]> {
        let reducers = &self.grouping.reducers;
        let bytes =
            value::memory_bytes(&key) + reducers.len() * size_of::<Accumulator>() + 6 * ALLOCATION_BYTES;
        meter.allocate(bytes)?;
        let index = *self.indexes.entry(key).or_insert(self.accumulators.len());
        if index == self.accumulators.len() {
            self.accumulators.push(reducers.iter().copied().map(Accumulator::new).collect());
        } else {
            meter.release(bytes);
        }
        Ok(&mut self.accumulators[index])
    }
}
