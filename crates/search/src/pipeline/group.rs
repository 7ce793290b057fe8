//! `GROUPBY`.

use std::collections::HashMap;

use super::accumulator::{Accumulator, STATE_WIDTH};
use super::order::sort_and_truncate;
use super::reducer::Reducer;
use super::value::{self, ALLOCATION_BYTES};
use super::{Meter, Position, Row, Value};
use crate::Result;

/// The key of the rows that lack a value.
static NULL: Value = Value::Null;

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

/// The groups found so far.
pub(crate) struct Groups<'a> {
    grouping: &'a Grouping,
    /// Maps a group's encoded key to its index in `groups`.
    indexes: HashMap<Box<[u8]>, usize>,
    groups: Vec<(Vec<Value>, Vec<Accumulator>)>,
    /// Buffers that all rows share, so that a row of a known group allocates nothing.
    encoded_key: Vec<u8>,
    choices: Vec<usize>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(grouping: &'a Grouping) -> Self {
        let choices = vec![0; grouping.keys.len()];
        Self { grouping, indexes: HashMap::new(), groups: Vec::new(), encoded_key: Vec::new(), choices }
    }

    /// Adds a row to its group. If keys are lists, the row joins one group per combination of their elements.
    pub(crate) fn add(&mut self, row: &[Value], position: Position, meter: &mut Meter) -> Result<()> {
        let Grouping { keys, reducers, .. } = self.grouping;
        let mut choices = std::mem::take(&mut self.choices);
        choices.clear();
        choices.resize(keys.len(), 0);
        loop {
            let element =
                |(&column, &choice): (&usize, &usize)| row[column].elements().get(choice).unwrap_or(&NULL);
            let accumulators = self.find(keys.iter().zip(&choices).map(element), meter)?;
            for (accumulator, &reducer) in accumulators.iter_mut().zip(reducers) {
                accumulator.add(reducer, row, position, meter)?;
            }
            let has_next = |&index: &usize| choices[index] + 1 < row[keys[index]].elements().len();
            let Some(index) = (0..keys.len()).find(has_next) else { break };
            choices[..index].fill(0);
            choices[index] += 1;
        }
        self.choices = choices;
        Ok(())
    }

    /// Adds a row of another shard's [`Self::into_states`], which must have [`Grouping::state_width`] values.
    pub(crate) fn merge(&mut self, row: Vec<Value>, meter: &mut Meter) -> Result<()> {
        let Grouping { keys, reducers, .. } = self.grouping;
        let (key, states) = row.split_at(keys.len());
        let accumulators = self.find(key.iter(), meter)?;
        for ((accumulator, &reducer), state) in
            accumulators.iter_mut().zip(reducers).zip(states.as_chunks().0)
        {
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

    /// Returns the groups in the order of their keys.
    fn into_rows(
        mut self,
        width: usize,
        meter: &mut Meter,
        append: impl Fn(&mut Vec<Value>, Accumulator, Reducer),
    ) -> Result<Vec<Row>> {
        meter.release(self.indexes.into_keys().map(|key| key.len()).sum());
        sort_and_truncate(&mut self.groups, usize::MAX, |left, right| left.0.cmp(&right.0), meter.budget)?;
        let mut rows = Vec::with_capacity(self.groups.len());
        for (mut values, accumulators) in self.groups {
            meter.release(self.grouping.reducers.len() * size_of::<Accumulator>());
            meter.allocate(size_of::<Row>() + (width - values.len()) * size_of::<Value>())?;
            values.reserve_exact(width - values.len());
            for (accumulator, &reducer) in accumulators.into_iter().zip(&self.grouping.reducers) {
                append(&mut values, accumulator, reducer);
            }
            values.resize(width, Value::Missing);
            meter.budget.charge(value::memory_bytes(&values) / size_of::<Value>())?;
            rows.push(Row { rank: rows.len() as f64, values, ..Row::default() });
        }
        Ok(rows)
    }

    fn find<'v>(
        &mut self,
        key: impl Iterator<Item = &'v Value> + Clone,
        meter: &mut Meter,
    ) -> Result<&mut [Accumulator]> {
        self.encoded_key.clear();
        for value in key.clone() {
            meter.charge_value(value)?;
            meter.check_capacity(self.encoded_key.len())?;
            encode(value, &mut self.encoded_key);
        }
        let index = self.indexes.get(&self.encoded_key[..]).copied().unwrap_or(self.groups.len());
        if index == self.groups.len() {
            let reducers = &self.grouping.reducers;
            let key_bytes = key.clone().map(Value::memory_bytes).sum::<usize>() + self.encoded_key.len();
            meter.allocate(key_bytes + reducers.len() * size_of::<Accumulator>() + 6 * ALLOCATION_BYTES)?;
            self.indexes.insert(self.encoded_key[..].into(), index);
            self.groups
                .push((key.cloned().collect(), reducers.iter().copied().map(Accumulator::new).collect()));
        }
        meter.budget.charge(1)?;
        Ok(&mut self.groups[index].1)
    }
}

/// Appends a form of `value` that is equal for exactly the values that are equal, and that delimits itself.
fn encode(value: &Value, out: &mut Vec<u8>) {
    match value.operand() {
        Value::Number(number) => {
            out.push(b'n');
            out.extend_from_slice(&number.to_le_bytes());
        }
        Value::Text(text) => {
            out.push(b't');
            out.extend_from_slice(&(text.len() as u32).to_le_bytes());
            out.extend_from_slice(text);
        }
        Value::List(elements) => {
            out.push(b'[');
            elements.iter().for_each(|element| encode(element, out));
            out.push(b']');
        }
        Value::Null | Value::Json(_) => out.push(b'0'),
        Value::Missing => out.push(b'-'),
    }
}
