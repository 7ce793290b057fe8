//! A slab of connection pairs, addressed by index, with a timer queue.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::pair::ConnectionPair;

#[derive(Debug, Default)]
pub(crate) struct ConnectionPairs {
    slots: Vec<Option<ConnectionPair>>,
    free: Vec<usize>,
    /// Indexes removed since the last [`ConnectionPairs::recycle_indexes`]. They cannot be reused yet,
    /// because already polled events may refer to them.
    removed: Vec<usize>,
    timers: BTreeSet<(Instant, usize)>,
    deadlines: Vec<Option<Instant>>,
}

impl ConnectionPairs {
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len() - self.removed.len()
    }

    pub(crate) fn add(&mut self, pair: ConnectionPair) -> usize {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.deadlines.push(None);
            self.slots.len() - 1
        });
        self.slots[index] = Some(pair);
        index
    }

    pub(crate) fn get(&mut self, index: usize) -> Option<&mut ConnectionPair> {
        self.slots.get_mut(index)?.as_mut()
    }

    /// Removes a pair and closes both of its connections.
    pub(crate) fn remove(&mut self, index: usize) {
        if self.slots[index].take().is_some() {
            self.set_timer(index, None);
            self.removed.push(index);
        }
    }

    /// Makes the indexes of removed pairs available again. Call it only after all polled events are handled.
    pub(crate) fn recycle_indexes(&mut self) {
        self.free.append(&mut self.removed);
    }

    pub(crate) fn indexes(&self) -> Vec<usize> {
        (0..self.slots.len()).filter(|index| self.slots[*index].is_some()).collect()
    }

    /// Sets or clears the pair's timer, replacing any previous one.
    pub(crate) fn set_timer(&mut self, index: usize, time: Option<Instant>) {
        if self.deadlines[index] == time {
            return;
        }
        if let Some(old) = std::mem::replace(&mut self.deadlines[index], time) {
            self.timers.remove(&(old, index));
        }
        if let Some(time) = time {
            self.timers.insert((time, index));
        }
    }

    /// Returns the earliest timer deadline.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(time, _)| *time)
    }

    /// Returns the indexes of the pairs whose timers have expired.
    pub(crate) fn due_indexes(&self, now: Instant) -> Vec<usize> {
        self.timers.iter().take_while(|(time, _)| *time <= now).map(|(_, index)| *index).collect()
    }
}
