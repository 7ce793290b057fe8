//! The times at which documents change because a hash field expires.
//!
//! The keyspace can delete a field long after it has expired. An index therefore records a deadline for each key
//! of which it has read a field with a TTL, and the keys that are due are indexed again before a query runs.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Index, allocation_bytes};
use crate::HashFields;

/// The mean cost of a key's entries in the two trees, and of its reference counts.
const DEADLINE_BYTES: usize = 112;

impl Index {
    /// Returns a key that must be updated without its expired fields before a query runs at the Unix time `now_ms`.
    pub fn due_key(&self, now_ms: i64) -> Option<Arc<[u8]>> {
        let (deadline_ms, key) = self.deadlines.by_time.first()?;
        (*deadline_ms <= now_ms).then(|| Arc::clone(key))
    }
}

/// Unix times in milliseconds. A key that the filter rejects, or that fails to index, can have one too.
#[derive(Default)]
pub(super) struct Deadlines {
    by_key: BTreeMap<Arc<[u8]>, i64>,
    by_time: BTreeSet<(i64, Arc<[u8]>)>,
    heap_bytes: usize,
}

impl Deadlines {
    pub(super) fn set(&mut self, key: &[u8], deadline_ms: Option<i64>) {
        let bytes = DEADLINE_BYTES + allocation_bytes(key.len());
        if let Some((key, previous_ms)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(previous_ms, key));
            self.heap_bytes -= bytes;
        }
        if let Some(deadline_ms) = deadline_ms {
            let key: Arc<[u8]> = key.into();
            self.by_time.insert((deadline_ms, Arc::clone(&key)));
            self.by_key.insert(key, deadline_ms);
            self.heap_bytes += bytes;
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Frees up to `budget` keys. Returns true if none remains.
    pub(super) fn free_step(&mut self, budget: usize) -> bool {
        (0..budget).any(|_| self.by_key.pop_last().zip(self.by_time.pop_last()).is_none())
    }
}

/// A hash that records the earliest expiry time of the fields that are read by name.
pub(super) struct ExpiryRecorder<'a> {
    hash: &'a dyn HashFields,
    pub earliest_ms: Cell<Option<i64>>,
}

impl<'a> ExpiryRecorder<'a> {
    pub(super) fn new(hash: &'a dyn HashFields) -> Self {
        Self { hash, earliest_ms: Cell::new(None) }
    }
}

impl HashFields for ExpiryRecorder<'_> {
    fn get(&self, field: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.earliest_ms.set(self.earliest_ms.get().into_iter().chain(self.hash.expiry_ms(field)).min());
        self.hash.get(field)
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.hash.for_each(visit);
    }
}
