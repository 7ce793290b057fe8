//! The rows of a result.

use std::cmp::Ordering;

use super::value::{self, ALLOCATION_BYTES, Value};

/// A document or a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    /// The key of the document; empty for a group.
    pub key: Vec<u8>,
    /// The text score.
    pub score: f64,
    /// Orders rows before `key` does: the distance in a KNN query, or the index after sorting or grouping.
    pub rank: f64,
    /// One value per column.
    pub values: Vec<Value>,
    /// Properties whose names only the shard knows, such as distances and the fields of `LOAD *`.
    pub named: Vec<(Vec<u8>, Value)>,
}

impl Row {
    pub(crate) fn position(&self) -> Position<'_> {
        Position { rank: self.rank, key: &self.key }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let named: usize = self.named.iter().map(|(name, value)| property_bytes(name, value)).sum();
        size_of::<Self>() + 2 * ALLOCATION_BYTES + self.key.len() + value::memory_bytes(&self.values) + named
    }
}

/// Returns the memory that a property takes together with its name.
pub(crate) fn property_bytes(name: &[u8], value: &Value) -> usize {
    size_of::<Vec<u8>>() + ALLOCATION_BYTES + name.len() + value.memory_bytes()
}

/// The order of rows that no sort key distinguishes. It does not depend on the shard that holds a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position<'a> {
    pub rank: f64,
    pub key: &'a [u8],
}

impl Position<'_> {
    /// Shorter keys come first, so that numbered keys (`doc:9`, `doc:10`) are in numeric order.
    pub(crate) fn compare(self, other: Position<'_>) -> Ordering {
        let by_key = || (self.key.len(), self.key).cmp(&(other.key.len(), other.key));
        self.rank.total_cmp(&other.rank).then_with(by_key)
    }
}
