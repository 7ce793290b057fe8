//! The keyspace's allocator, snapshot state, dictionaries and lazy-free queue.

use std::collections::VecDeque;

use pycluster_memory::SlabAllocator;

use super::codec::Codec;
use super::header::Epoch;
use super::snapshot::Snapshot;
use crate::collections::Object;

/// Collections with at most this many members are freed synchronously.
const LAZY_FREE_THRESHOLD: usize = 64;

/// The allocator for a keyspace's entries and collections, with a queue of deleted large collections. These
/// collections are freed incrementally, so that deleting ten million members does not stall clients.
#[derive(Default)]
pub(super) struct Store {
    pub slabs: SlabAllocator,
    /// The current epoch, which marks new entries and entries already written to the latest snapshot.
    pub epoch: Epoch,
    /// Number of distinct epochs in use: the current epoch, plus an epoch for each snapshot that was aborted
    /// since the last complete snapshot.
    pub(crate) epochs_used: u64,
    pub snapshot: Option<Box<Snapshot>>,
    pub codec: Codec,
    lazy_free_queue: VecDeque<Box<Object>>,
}

impl Store {
    /// Frees an object, lazily if it is large.
    pub(super) fn dispose(&mut self, mut object: Box<Object>) {
        if object.len() > LAZY_FREE_THRESHOLD || !object.free_step(&mut self.slabs, usize::MAX) {
            self.lazy_free_queue.push_back(object);
        }
    }

    /// Whether any objects are waiting to be freed.
    pub(super) fn has_lazy_free_pending(&self) -> bool {
        !self.lazy_free_queue.is_empty()
    }

    /// Returns the number of objects waiting to be freed.
    pub(crate) fn lazy_free_len(&self) -> usize {
        self.lazy_free_queue.len()
    }

    /// Frees up to `budget` members of the first queued object. Returns true if the queue is now empty.
    pub(super) fn free_step(&mut self, budget: usize) -> bool {
        if let Some(object) = self.lazy_free_queue.front_mut()
            && object.free_step(&mut self.slabs, budget)
        {
            self.lazy_free_queue.pop_front();
        }
        self.lazy_free_queue.is_empty()
    }
}
