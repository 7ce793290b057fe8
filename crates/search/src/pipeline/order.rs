//! Sorting and top-N selection within a [`Budget`].

use std::cmp::Ordering;

use super::Value;
use crate::{Budget, Result};

/// The longest slice that is sorted without a check of the budget.
const SORT_RUN_MAX: usize = 4_096;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SortKey {
    pub column: usize,
    pub is_descending: bool,
}

pub(crate) fn compare_columns(keys: &[SortKey], left: &[Value], right: &[Value]) -> Ordering {
    let mut orders = keys.iter().map(|key| compare(&left[key.column], &right[key.column], key.is_descending));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Compares two sort values. In both directions, NaN follows all other values, and absent values follow NaN.
pub(crate) fn compare(left: &Value, right: &Value, is_descending: bool) -> Ordering {
    let class = |value: &Value| match value.operand() {
        Value::Missing | Value::Null => 2,
        Value::Number(number) if number.is_nan() => 1,
        _ => 0,
    };
    match (class(left), class(right)) {
        (0, 0) if is_descending => right.cmp(left),
        (0, 0) => left.cmp(right),
        (left, right) => left.cmp(&right),
    }
}

/// Keeps the `count` smallest items, in order.
pub(crate) fn sort_and_truncate<T>(
    items: &mut Vec<T>,
    count: usize,
    compare: impl Fn(&T, &T) -> Ordering,
    budget: &mut Budget,
) -> Result<()> {
    budget.charge(items.len())?;
    if !items.is_sorted_by(|left, right| compare(left, right).is_le()) {
        if count < items.len() {
            items.select_nth_unstable_by(count, &compare);
            items.truncate(count);
        }
        sort(items, &compare, budget)?;
    }
    items.truncate(count);
    Ok(())
}

/// A quicksort around exact medians, because the standard sort cannot be interrupted.
fn sort<T>(items: &mut [T], compare: &impl Fn(&T, &T) -> Ordering, budget: &mut Budget) -> Result<()> {
    budget.charge(items.len())?;
    if items.len() <= SORT_RUN_MAX {
        items.sort_unstable_by(compare);
        return Ok(());
    }
    let (lower, _, upper) = items.select_nth_unstable_by(items.len() / 2, compare);
    sort(lower, compare, budget)?;
    sort(upper, compare, budget)
}

/// Selects the `count` smallest items of a stream in linear time, and holds about twice as many.
pub(crate) struct Top<T, F> {
    items: Vec<T>,
    count: usize,
    compare: F,
    /// True once `items[count]` is known to be too large for the result.
    has_threshold: bool,
}

impl<T, F: Fn(&T, &T) -> Ordering> Top<T, F> {
    pub(crate) fn new(count: usize, compare: F) -> Self {
        Self { items: Vec::new(), count, compare, has_threshold: false }
    }

    /// Adds an item, and passes the items that can no longer be in the result to `discard`.
    pub(crate) fn push(&mut self, item: T, mut discard: impl FnMut(T)) {
        const SLACK: usize = 16;
        if self.has_threshold && (self.compare)(&item, &self.items[self.count]).is_ge() {
            return discard(item);
        }
        self.items.push(item);
        if self.items.len() > self.count.saturating_mul(2).saturating_add(SLACK) {
            self.items.select_nth_unstable_by(self.count, &self.compare);
            self.items.drain(self.count + 1..).for_each(discard);
            self.has_threshold = true;
        }
    }

    pub(crate) fn into_sorted(mut self, budget: &mut Budget) -> Result<Vec<T>> {
        sort_and_truncate(&mut self.items, self.count, self.compare, budget)?;
        Ok(self.items)
    }
}
