//! A slab of connection pairs, addressed by index, with a timer queue.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::pair::Pair;

#[derive(Debug, Default)]
pub struct Pairs {
    places: Vec<Option<Pair>>,
    free: Vec<usize>,
    /// Indexes removed since the last [`Pairs::reuse`]. They cannot be reused yet, because already polled
    /// events may refer to them.
    ended: Vec<usize>,
    times: BTreeSet<(Instant, usize)>,
    time_of: Vec<Option<Instant>>,
}

impl Pairs {
    pub fn len(&self) -> usize {
        self.places.len() - self.free.len() - self.ended.len()
    }

    pub fn add(&mut self, pair: Pair) -> usize {
        let number = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.time_of.push(None);
            self.places.len() - 1
        });
        self.places[number] = Some(pair);
        number
    }

    pub fn get(&mut self, number: usize) -> Option<&mut Pair> {
        self.places.get_mut(number)?.as_mut()
    }

    /// Removes a pair and closes both of its connections.
    pub fn remove(&mut self, number: usize) {
        if self.places[number].take().is_some() {
            self.wake_at(number, None);
            self.ended.push(number);
        }
    }

    /// Makes the indexes of removed pairs available again. Call it only after all polled events are handled.
    pub fn reuse(&mut self) {
        self.free.append(&mut self.ended);
    }

    pub fn numbers(&self) -> Vec<usize> {
        (0..self.places.len()).filter(|number| self.places[*number].is_some()).collect()
    }

    /// Sets or clears the pair's timer, replacing any previous one.
    pub fn wake_at(&mut self, number: usize, time: Option<Instant>) {
        if self.time_of[number] == time {
            return;
        }
        if let Some(old) = std::mem::replace(&mut self.time_of[number], time) {
            self.times.remove(&(old, number));
        }
        if let Some(time) = time {
            self.times.insert((time, number));
        }
    }

    /// Returns the earliest timer deadline.
    pub fn next_time(&self) -> Option<Instant> {
        self.times.first().map(|(time, _)| *time)
    }

    /// Returns the indexes of the pairs whose timers have expired.
    pub fn due(&self, now: Instant) -> Vec<usize> {
        self.times.iter().take_while(|(time, _)| *time <= now).map(|(_, number)| *number).collect()
    }
}
