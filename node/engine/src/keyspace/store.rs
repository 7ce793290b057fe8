//! The keyspace's allocator, snapshot state and lazy-free queue.

use std::collections::VecDeque;

use super::header::Epoch;
use super::image::Image;
use crate::collections::Object;
use crate::memory::SlabAllocator;

/// Collections with at most this many members are freed synchronously.
const FREED_AT_ONCE_MAX: usize = 64;

/// The allocator for a keyspace's entries and collections, with a queue of deleted large collections. Those
/// are freed incrementally, so that deleting ten million members does not stall clients.
#[derive(Default)]
pub(super) struct Store {
    pub slabs: SlabAllocator,
    /// The current epoch, which marks new entries and entries already written to the latest snapshot.
    pub epoch: Epoch,
    /// Number of epochs that entries may have: the current one, plus one for each snapshot aborted since the
    /// last complete one.
    pub epochs_used: u64,
    pub image: Option<Box<Image>>,
    doomed: VecDeque<Box<Object>>,
}

impl Store {
    /// Frees an object, lazily if it is large.
    pub fn dispose(&mut self, mut object: Box<Object>) {
        if object.len() > FREED_AT_ONCE_MAX || !object.free_step(&mut self.slabs, usize::MAX) {
            self.doomed.push_back(object);
        }
    }

    /// Whether any objects are waiting to be freed.
    pub fn has_doomed(&self) -> bool {
        !self.doomed.is_empty()
    }

    /// Returns the number of objects waiting to be freed.
    pub fn doomed_len(&self) -> usize {
        self.doomed.len()
    }

    /// Frees up to `budget` members of the first queued object. Returns true if the queue is now empty.
    pub fn free_step(&mut self, budget: usize) -> bool {
        if let Some(object) = self.doomed.front_mut()
            && object.free_step(&mut self.slabs, budget)
        {
            self.doomed.pop_front();
        }
        self.doomed.is_empty()
    }
}
