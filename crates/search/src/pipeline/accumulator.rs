//! The state of a reducer for one group.
//!
//! Every state is mergeable and independent of the order of the rows, so each shard reduces its own documents.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::meter::Meter;
use super::order;
use super::reducer::Reducer;
use super::{Position, Value};
use crate::Result;

/// The number of values in the state of a reducer.
pub(super) const STATE_WIDTH: usize = 4;

#[derive(Debug)]
pub(super) enum Accumulator {
    Count(f64),
    /// A compensated sum: `error` collects what rounding removed from `sum`.
    Sum {
        count: f64,
        sum: f64,
        error: f64,
    },
    /// `squares` is the sum of the squared deviations from `mean`.
    Moments {
        count: f64,
        mean: f64,
        squares: f64,
    },
    Extreme(Value),
    Distinct(BTreeSet<Value>),
    Numbers(Vec<f64>),
    First(Option<Box<First>>),
    /// The values with the smallest hashes, which are a uniform sample.
    Sample(BTreeSet<(u64, Value)>),
}

#[derive(Debug)]
pub(super) struct First {
    by: Value,
    rank: f64,
    key: Vec<u8>,
    value: Value,
}

/// A row or a shard's state, as far as `FIRST_VALUE` needs it.
struct FirstCandidate<'a> {
    by: &'a Value,
    position: Position<'a>,
    value: &'a Value,
}

impl Accumulator {
    pub(super) fn new(reducer: Reducer) -> Self {
        match reducer {
            Reducer::Count => Self::Count(0.0),
            Reducer::Sum(_) | Reducer::Average(_) => Self::Sum { count: 0.0, sum: 0.0, error: 0.0 },
            Reducer::StandardDeviation(_) => Self::Moments { count: 0.0, mean: 0.0, squares: 0.0 },
            Reducer::Min(_) | Reducer::Max(_) => Self::Extreme(Value::Null),
            Reducer::CountDistinct(_) | Reducer::ToList(_) => Self::Distinct(BTreeSet::new()),
            Reducer::Quantile { .. } => Self::Numbers(Vec::new()),
            Reducer::FirstValue { .. } => Self::First(None),
            Reducer::RandomSample { .. } => Self::Sample(BTreeSet::new()),
        }
    }

    /// Adds a row.
    pub(super) fn add(
        &mut self,
        reducer: Reducer,
        row: &[Value],
        position: Position,
        meter: &mut Meter,
    ) -> Result<()> {
        let column = match reducer {
            Reducer::Count => {
                self.add_numbers(1.0, 0.0, 0.0);
                return Ok(());
            }
            Reducer::FirstValue { column, by } => {
                let by = by.map_or(&Value::Null, |by| row[by.column].operand());
                return self.add_first(reducer, FirstCandidate { by, position, value: &row[column] }, meter);
            }
            Reducer::CountDistinct(column)
            | Reducer::ToList(column)
            | Reducer::Sum(column)
            | Reducer::Average(column)
            | Reducer::StandardDeviation(column)
            | Reducer::Min(column)
            | Reducer::Max(column)
            | Reducer::Quantile { column, .. }
            | Reducer::RandomSample { column, .. } => column,
        };
        for (index, value) in row[column].elements().iter().enumerate() {
            if let Reducer::RandomSample { size, .. } = reducer {
                let mut hasher = DefaultHasher::new();
                (position.key, position.rank.to_bits(), index).hash(&mut hasher);
                // The hash travels as a float, which holds 53 bits.
                self.add_sample(size, hasher.finish() >> 11, value, meter)?;
            } else {
                self.add_value(reducer, value, meter)?;
            }
        }
        Ok(())
    }

    /// Returns the state in the form that [`Self::merge`] accepts.
    pub(super) fn into_state(self) -> [Value; STATE_WIDTH] {
        let numbers = |count, first, second| [count, first, second, 0.0].map(Value::number);
        let single = |value| [value, Value::Null, Value::Null, Value::Null];
        match self {
            Self::Count(count) => numbers(count, 0.0, 0.0),
            Self::Sum { count, sum, error } => numbers(count, sum, error),
            Self::Moments { count, mean, squares } => numbers(count, mean, squares),
            Self::Extreme(value) => single(value),
            Self::Distinct(values) => single(Value::List(values.into_iter().collect())),
            Self::Numbers(numbers) => single(Value::List(numbers.into_iter().map(Value::number).collect())),
            Self::First(None) => single(Value::Null),
            Self::First(Some(first)) => {
                [first.value, first.by, Value::number(first.rank), Value::Text(first.key)]
            }
            Self::Sample(sample) => {
                let pairs = sample.into_iter().flat_map(|(hash, value)| [Value::number(hash as f64), value]);
                single(Value::List(pairs.collect()))
            }
        }
    }

    /// Adds the state of another shard.
    pub(super) fn merge(
        &mut self,
        reducer: Reducer,
        state: &[Value; STATE_WIDTH],
        meter: &mut Meter,
    ) -> Result<()> {
        match (reducer, state) {
            (
                Reducer::Count | Reducer::Sum(_) | Reducer::Average(_) | Reducer::StandardDeviation(_),
                [Value::Number(count), Value::Number(first), Value::Number(second), _],
            ) => self.add_numbers(*count, *first, *second),
            (Reducer::FirstValue { .. }, [value, by, Value::Number(rank), Value::Text(key)]) => {
                let position = Position { rank: *rank, key };
                self.add_first(reducer, FirstCandidate { by, position, value }, meter)?;
            }
            (Reducer::RandomSample { size, .. }, [pairs, ..]) => {
                for [hash, value] in pairs.elements().as_chunks().0 {
                    self.add_sample(size, hash.as_number().unwrap_or_default() as u64, value, meter)?;
                }
            }
            (_, [values, ..]) => {
                for value in values.elements() {
                    self.add_value(reducer, value, meter)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self, reducer: Reducer) -> Value {
        match (self, reducer) {
            (Self::Count(count), _) => Value::number(count),
            (Self::Sum { count, sum, error }, Reducer::Average(_)) => Value::number((sum + error) / count),
            (Self::Sum { sum, error, .. }, _) => Value::number(sum + error),
            (Self::Moments { count, .. }, _) if count < 2.0 => Value::number(0.0),
            (Self::Moments { count, squares, .. }, _) => Value::number((squares / (count - 1.0)).sqrt()),
            (Self::Extreme(value), _) => value,
            (Self::Distinct(values), Reducer::ToList(_)) => Value::List(values.into_iter().collect()),
            (Self::Distinct(values), _) => Value::count(values.len()),
            (Self::Numbers(mut numbers), Reducer::Quantile { quantile, .. }) if !numbers.is_empty() => {
                let rank = ((quantile * numbers.len() as f64).ceil() as usize).clamp(1, numbers.len());
                Value::number(*numbers.select_nth_unstable_by(rank - 1, f64::total_cmp).1)
            }
            (Self::Numbers(_), _) => Value::number(f64::NAN),
            (Self::First(Some(first)), _) if !matches!(first.value, Value::Missing) => first.value,
            (Self::First(_), _) => Value::Null,
            (Self::Sample(sample), _) => Value::List(sample.into_iter().map(|(_, value)| value).collect()),
        }
    }

    fn add_value(&mut self, reducer: Reducer, value: &Value, meter: &mut Meter) -> Result<()> {
        match self {
            Self::Distinct(values) if !values.contains(value) => {
                meter.allocate(tree_entry_bytes(value, values.len()))?;
                values.insert(value.clone());
            }
            Self::Distinct(_) => {}
            Self::Extreme(extreme) => {
                let number = value.as_number().map(Value::number);
                let value = number.as_ref().unwrap_or(value);
                if order::compare(value, extreme, matches!(reducer, Reducer::Max(_))).is_lt() {
                    meter.allocate(value.memory_bytes())?;
                    meter.release(std::mem::replace(extreme, value.clone()).memory_bytes());
                }
            }
            Self::Numbers(numbers) => {
                meter.allocate(size_of::<Value>())?;
                numbers.extend(value.as_number().filter(|number| !number.is_nan()));
            }
            _ => value.as_number().into_iter().for_each(|number| self.add_numbers(1.0, number, 0.0)),
        }
        meter.charge_value(value)
    }

    /// Adds the fields of another `Count`, `Sum` or `Moments`.
    fn add_numbers(&mut self, added_count: f64, first: f64, second: f64) {
        match self {
            _ if added_count == 0.0 => {}
            Self::Count(count) => *count += added_count,
            Self::Sum { count, sum, error } => {
                // Knuth's TwoSum.
                let total = *sum + first;
                if total.is_finite() {
                    let rounded = total - *sum;
                    *error += (*sum - (total - rounded)) + (first - rounded) + second;
                }
                *sum = total;
                *count += added_count;
            }
            Self::Moments { count, mean, squares } => {
                // The pairwise update of Chan, Golub and LeVeque.
                let (share, delta) = (added_count / (*count + added_count), first - *mean);
                *squares += second + *count * share * delta * delta;
                *mean += delta * share;
                *count += added_count;
            }
            _ => {}
        }
    }

    fn add_first(&mut self, reducer: Reducer, candidate: FirstCandidate, meter: &mut Meter) -> Result<()> {
        let Self::First(first) = self else { return Ok(()) };
        let FirstCandidate { by, position, value } = candidate;
        meter.charge_value(by)?;
        if let Some(current) = first {
            let is_descending =
                matches!(reducer, Reducer::FirstValue { by: Some(by), .. } if by.is_descending);
            let by_position = || position.compare(Position { rank: current.rank, key: &current.key });
            if order::compare(by, &current.by, is_descending).then_with(by_position).is_ge() {
                return Ok(());
            }
            meter.release(current.memory_bytes());
        }
        let new =
            First { by: by.clone(), rank: position.rank, key: position.key.to_vec(), value: value.clone() };
        meter.allocate(first.insert(Box::new(new)).memory_bytes())
    }

    fn add_sample(&mut self, size: usize, hash: u64, value: &Value, meter: &mut Meter) -> Result<()> {
        let Self::Sample(sample) = self else { return Ok(()) };
        if sample.len() < size || sample.last().is_some_and(|(largest, _)| hash < *largest) {
            meter.allocate(tree_entry_bytes(value, sample.len()))?;
            sample.insert((hash, value.clone()));
        }
        if sample.len() > size
            && let Some((_, value)) = sample.pop_last()
        {
            meter.release(tree_entry_bytes(&value, size));
        }
        meter.budget.charge(1)
    }
}

impl First {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.by.memory_bytes() + self.key.len() + self.value.memory_bytes()
    }
}

/// Estimates the memory of a new entry in a B-tree of `len` entries. The first entry allocates a node for 11.
fn tree_entry_bytes(value: &Value, len: usize) -> usize {
    value.memory_bytes() + size_of::<Value>() * if len == 0 { 11 } else { 1 }
}
