//! Argument parsing and algorithms for the union, intersection and difference of sorted sets and sets.

use std::borrow::Cow;
use std::collections::HashMap;

use pycluster_protocol::CommandError;
use pycluster_resp::{parse_i64, parse_score};
use pycluster_store::collections::sorted_set::Direction;
use pycluster_store::collections::{Member, SetView};
use pycluster_store::keyspace::{Database, HashedKey, ValueType};

use super::value::ZsetRef;
use crate::call::{Call, CommandResult};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Union,
    Intersection,
    Difference,
}

/// The AGGREGATE option: how a member's scores from several inputs are combined.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the inputs that contain the member.
    Count,
}

impl Aggregate {
    /// Returns one input's contribution to a member's score.
    fn weighted_score(self, weight: f64, score: f64) -> f64 {
        if matches!(self, Self::Count) { weight } else { weight * score }
    }

    fn combine(self, one: f64, other: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => zero_if_nan(one + other),
            Self::Min if other < one => other,
            Self::Max if other > one => other,
            Self::Min | Self::Max => one,
        }
    }
}

/// Maps NaN to zero. NaN results from infinity minus infinity and from infinity times zero.
fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// The parsed arguments of a union, intersection or difference.
pub(super) struct Query<'a> {
    /// The input keys; `None` for a key that does not exist.
    sources: Vec<Option<HashedKey<'a>>>,
    weights: Vec<f64>,
    aggregate: Aggregate,
    pub(crate) with_scores: bool,
    /// The LIMIT of ZINTERCARD; 0 means unlimited.
    limit: usize,
}

/// How the command uses the result, which determines the options that it accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputMode {
    Reply,
    Store,
    Count,
}

impl<'a> Query<'a> {
    /// Parses the arguments, starting with `numkeys` at index `first`.
    pub(super) fn parse(
        call: &mut Call<'a>,
        first: usize,
        operation: Operation,
        mode: OutputMode,
    ) -> Result<Self, CommandError> {
        let count = call.parse_integer(first)?;
        let Some(count) = usize::try_from(count).ok().filter(|count| *count > 0) else {
            let name = call.spec.name;
            return Err(CommandError::new(format!(
                "ERR at least 1 input key is needed for '{name}' command"
            )));
        };
        if count > call.args.len() - first - 1 {
            return Err(CommandError::SYNTAX);
        }
        let mut sources = Vec::with_capacity(count);
        for index in first + 1..=first + count {
            let key = call.key(index);
            let found = call.keys.read(&key).map(|entry| entry.value_type());
            sources.push(match found {
                None => None,
                Some(ValueType::SortedSet | ValueType::Set) => Some(key),
                Some(_) => return Err(CommandError::WRONG_TYPE),
            });
        }
        let mut query = Self {
            sources,
            weights: vec![1.0; count],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
        };
        query.parse_options(call, first + 1 + count, operation, mode)?;
        Ok(query)
    }

    fn parse_options(
        &mut self,
        call: &Call<'a>,
        mut index: usize,
        operation: Operation,
        mode: OutputMode,
    ) -> CommandResult {
        let aggregates = operation != Operation::Difference && mode != OutputMode::Count;
        while index < call.args.len() {
            let remaining = call.args.len() - index;
            if aggregates && remaining > self.weights.len() && call.is_keyword(index, "WEIGHTS") {
                for weight in &mut self.weights {
                    index += 1;
                    *weight = parse_score(call.args.get(index))
                        .ok_or(CommandError::from_static("ERR weight value is not a float"))?;
                }
            } else if aggregates && remaining >= 2 && call.is_keyword(index, "AGGREGATE") {
                index += 1;
                self.aggregate = match call.args.get(index) {
                    word if word.eq_ignore_ascii_case(b"SUM") => Aggregate::Sum,
                    word if word.eq_ignore_ascii_case(b"MIN") => Aggregate::Min,
                    word if word.eq_ignore_ascii_case(b"MAX") => Aggregate::Max,
                    word if word.eq_ignore_ascii_case(b"COUNT") => Aggregate::Count,
                    _ => return Err(CommandError::SYNTAX),
                };
            } else if mode == OutputMode::Reply && call.is_keyword(index, "WITHSCORES") {
                self.with_scores = true;
            } else if mode == OutputMode::Count && remaining >= 2 && call.is_keyword(index, "LIMIT") {
                index += 1;
                let limit = parse_i64(call.args.get(index)).and_then(|limit| usize::try_from(limit).ok());
                self.limit = limit.ok_or(CommandError::from_static("ERR LIMIT can't be negative"))?;
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += 1;
        }
        Ok(())
    }

    /// Returns the existing inputs with their weights. Returns no inputs if a missing key makes the result
    /// empty.
    fn inputs<'d>(&self, database: &'d Database, operation: Operation) -> Vec<(Input<'d>, f64)> {
        let mut inputs = Vec::with_capacity(self.sources.len());
        for (source, weight) in self.sources.iter().zip(&self.weights) {
            match source.and_then(|key| Input::lookup(database, &key)) {
                Some(input) => inputs.push((input, *weight)),
                None if operation == Operation::Union => {}
                None if operation == Operation::Difference && !inputs.is_empty() => {}
                None => return Vec::new(),
            }
        }
        if operation != Operation::Difference {
            inputs.sort_by_key(|(input, _)| input.len());
        }
        inputs
    }

    /// Returns the members of the result, in no particular order.
    pub(super) fn evaluate<'d>(
        &self,
        database: &'d Database,
        operation: Operation,
    ) -> Vec<(Cow<'d, [u8]>, f64)> {
        let inputs = self.inputs(database, operation);
        match operation {
            Operation::Union => self.union(&inputs),
            Operation::Intersection => {
                let mut result = Vec::new();
                self.intersect(&inputs, |member, score| {
                    result.push((member, score));
                    true
                });
                result
            }
            Operation::Difference => difference(&inputs),
        }
    }

    /// Returns whether every server supports this query. AGGREGATE COUNT requires Redis 8.8 or later.
    pub(crate) fn is_backward_compatible(&self) -> bool {
        !matches!(self.aggregate, Aggregate::Count)
    }

    /// Counts the members of the intersection, stopping at the limit.
    pub(crate) fn count_intersection(&self, database: &Database) -> usize {
        let mut count = 0;
        self.intersect(&self.inputs(database, Operation::Intersection), |_, _| {
            count += 1;
            count != self.limit
        });
        count
    }

    fn union<'d>(&self, inputs: &[(Input<'d>, f64)]) -> Vec<(Cow<'d, [u8]>, f64)> {
        let mut scores: HashMap<Cow<'d, [u8]>, f64> = HashMap::new();
        for (input, weight) in inputs {
            input.for_each(&mut |member, score| {
                let score = zero_if_nan(self.aggregate.weighted_score(*weight, score));
                let merge = |old: &mut f64| *old = self.aggregate.combine(*old, score);
                scores.entry(member).and_modify(merge).or_insert(score);
                true
            });
        }
        scores.into_iter().collect()
    }

    /// Calls `visit` for each member of the intersection, until it returns false.
    fn intersect<'d>(&self, inputs: &[(Input<'d>, f64)], mut visit: impl FnMut(Cow<'d, [u8]>, f64) -> bool) {
        let Some(((smallest, weight), others)) = inputs.split_first() else { return };
        smallest.for_each(&mut |member, score| {
            let mut aggregated = zero_if_nan(self.aggregate.weighted_score(*weight, score));
            for (input, weight) in others {
                let Some(score) = input.score(&member) else { return true };
                aggregated =
                    self.aggregate.combine(aggregated, self.aggregate.weighted_score(*weight, score));
            }
            visit(member, aggregated)
        });
    }
}

/// Returns the members of the first input that are in no other input.
fn difference<'d>(inputs: &[(Input<'d>, f64)]) -> Vec<(Cow<'d, [u8]>, f64)> {
    let mut result = Vec::new();
    if let Some(((first, _), others)) = inputs.split_first() {
        first.for_each(&mut |member, score| {
            if others.iter().all(|(input, _)| input.score(&member).is_none()) {
                result.push((member, score));
            }
            true
        });
    }
    result
}

/// An input of the operation: a sorted set or a plain set.
enum Input<'d> {
    Zset(ZsetRef<'d>),
    Set(SetView<'d>),
}

impl<'d> Input<'d> {
    fn lookup(database: &'d Database, key: &HashedKey<'_>) -> Option<Self> {
        let entry = database.find(key)?;
        if entry.value_type() == ValueType::Set {
            Some(Self::Set(SetView::new(entry.collection())))
        } else {
            ZsetRef::from_collection(entry.collection()).map(Self::Zset)
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Zset(set) => set.len(),
            Self::Set(set) => set.len(),
        }
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Zset(set) => set.score(member),
            Self::Set(set) => set.contains(member).then_some(1.0),
        }
    }

    /// Calls `visit` for each member and its score, until it returns false.
    fn for_each(&self, visit: &mut dyn FnMut(Cow<'d, [u8]>, f64) -> bool) {
        match self {
            Self::Zset(set) => {
                set.iter(0, Direction::Ascending)
                    .all(|found| visit(Cow::Borrowed(found.member), found.score));
            }
            Self::Set(set) => {
                let mut digits = itoa::Buffer::new();
                set.members().all(|member| {
                    let member = match member {
                        Member::Text(text) => Cow::Borrowed(text),
                        Member::Int(_) => Cow::Owned(member.text(&mut digits).to_vec()),
                    };
                    visit(member, 1.0)
                });
            }
        }
    }
}
