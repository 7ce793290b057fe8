//! The stream data type: a log of entries and the consumer groups that read it.

mod block;
mod entries;
mod fields;
mod group;
mod id;
mod log;
mod producers;
mod radix;
mod references;
mod storage;
mod trim;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as MapEntry;

pub use super::listpack::Element;
pub use entries::{Entries, Entry};
pub use fields::Fields;
pub use group::{Claim, Consumer, ConsumerKey, DELIVERIES_MAX, Group, PendingEntry};
pub use id::{ID_TEXT_BYTES_MAX, ParsedId, StreamId};
pub use log::{AppendError, BlockLimits, Log};
pub use producers::{Producers, Retention};
pub use references::ReferencePolicy;
pub use trim::{TrimRequest, TrimResult, TrimThreshold};

/// A stream. The log and the groups are separate fields, so that a group read can borrow the log while it
/// modifies the group.
#[derive(Clone, Debug, Default)]
pub struct Stream {
    pub log: Log,
    pub groups: Groups,
    /// Deduplication state for idempotent producers. `None` until the feature is used.
    pub producers: Option<Box<Producers>>,
}

/// The consumer groups of a stream, by name.
#[derive(Clone, Debug, Default)]
pub struct Groups(BTreeMap<Box<[u8]>, Group>);

impl Groups {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the group called `name`.
    pub fn get(&self, name: &[u8]) -> Option<&Group> {
        self.0.get(name)
    }

    /// Returns the group called `name`, mutably.
    pub fn get_mut(&mut self, name: &[u8]) -> Option<&mut Group> {
        self.0.get_mut(name)
    }

    /// Adds a group. Returns false if the name is already in use.
    pub fn add(&mut self, name: &[u8], group: Group) -> bool {
        match self.0.entry(name.into()) {
            MapEntry::Occupied(_) => false,
            MapEntry::Vacant(entry) => {
                entry.insert(group);
                true
            }
        }
    }

    /// Removes and returns a group.
    pub fn remove(&mut self, name: &[u8]) -> Option<Group> {
        self.0.remove(name)
    }

    /// Iterates mutably over all groups in name order.
    pub fn iter_mut(&mut self) -> impl ExactSizeIterator<Item = (&[u8], &mut Group)> {
        self.0.iter_mut().map(|(name, group)| (&**name, group))
    }

    /// Iterates over all groups in name order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.0.iter().map(|(name, group)| (&**name, group))
    }
}

impl Stream {
    /// Creates an empty stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Wraps blocks that were trimmed from a log, so that they can be freed incrementally.
    pub fn from_log(log: Log) -> Self {
        Self { log, ..Self::default() }
    }

    /// Wraps a removed group, so that it can be freed incrementally.
    pub fn from_group(group: Group) -> Self {
        let mut groups = Groups::default();
        groups.add(b"", group);
        Self { groups, ..Self::default() }
    }

    /// Returns the number of items to free: entries, pending entries and tracked idempotent IDs.
    pub fn len(&self) -> usize {
        let pending: usize = self.groups.iter().map(|(_, group)| group.pending_count()).sum();
        let tracked_ids = self.producers.as_ref().map_or(0, |producers| producers.entries_len());
        self.log.len() as usize + pending + tracked_ids
    }

    /// Returns true if there is nothing to free.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the memory usage in bytes. Visits every consumer.
    pub fn memory_bytes(&self) -> usize {
        let groups: usize = self.groups.iter().map(|(name, group)| name.len() + group.memory_bytes()).sum();
        let producers = self.producers.as_ref().map_or(0, |producers| producers.memory_bytes());
        size_of::<Self>() + self.log.memory_bytes() + groups + producers
    }

    /// Frees about `budget` entries and pending entries. Returns true when everything is freed. After the
    /// first call, the stream must not be used for anything else.
    pub fn free_step(&mut self, mut budget: usize) -> bool {
        let mut done = self.log.free_step(&mut budget);
        while done && let Some(mut group) = self.groups.0.first_entry() {
            done = group.get_mut().free_step(&mut budget);
            if done {
                group.remove();
            }
        }
        if done && let Some(producers) = &mut self.producers {
            done = producers.free_step(&mut budget);
        }
        done
    }
}
