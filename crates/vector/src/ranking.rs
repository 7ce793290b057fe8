//! Ordering by distance.

use std::collections::BinaryHeap;

/// A label, a position or another identifier with its distance. Ordered by distance, and then by identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ranked<T = u32> {
    /// The distance's bits, transformed so that integers compare as the floats do.
    key: i64,
    pub id: T,
}

impl<T> Ranked<T> {
    #[inline]
    pub(crate) fn new(id: T, distance: f64) -> Self {
        // Adding zero turns -0 into +0.
        Self { key: flip_if_negative((distance + 0.0).to_bits() as i64), id }
    }

    #[inline]
    pub(crate) fn distance(&self) -> f64 {
        f64::from_bits(flip_if_negative(self.key) as u64)
    }
}

#[inline]
fn flip_if_negative(bits: i64) -> i64 {
    bits ^ ((bits >> 63) as u64 >> 1) as i64
}

/// The `capacity` nearest of the items offered. Memory grows with the items, not with the capacity.
pub(crate) struct Nearest {
    heap: BinaryHeap<Ranked>,
    capacity: usize,
}

impl Nearest {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { heap: BinaryHeap::with_capacity(capacity.min(256)), capacity }
    }

    /// The distance beyond which an item is certain to be rejected.
    #[inline]
    pub(crate) fn bound(&self) -> f64 {
        match self.heap.peek() {
            Some(farthest) if self.heap.len() == self.capacity => farthest.distance(),
            _ => f64::INFINITY,
        }
    }

    #[inline]
    pub(crate) fn offer(&mut self, item: Ranked) {
        if self.heap.len() < self.capacity {
            self.heap.push(item);
        } else if let Some(mut farthest) = self.heap.peek_mut()
            && item < *farthest
        {
            *farthest = item;
        }
    }

    /// The retained items, nearest first.
    pub(crate) fn into_sorted(self) -> Vec<Ranked> {
        let mut items = self.heap.into_vec();
        items.sort_unstable();
        items
    }
}
