//! The min-heap of the top items, with an index by item.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;

/// The size of an entry, its place in the heap and its share of the index.
pub(super) const BYTES_PER_ENTRY: usize = size_of::<Entry>() + 4 + 8;

/// A binary heap of a fixed length. Unused entries have the count 0.
#[derive(Clone, Debug)]
pub(super) struct Heap {
    /// An entry's index here, its ID, does not change when the heap is reordered.
    entries: Vec<Entry>,
    /// The IDs in heap order.
    order: Vec<u32>,
    /// The IDs of the used entries.
    index: HashTable<u32>,
    hasher: RandomState,
    item_bytes: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    item: Box<[u8]>,
    count: u32,
    /// The index in `Heap::order`.
    position: u32,
}

impl Heap {
    pub(super) fn new(len: usize) -> Self {
        let positions = 0..len as u32;
        Self {
            entries: positions
                .clone()
                .map(|position| Entry { item: Box::default(), count: 0, position })
                .collect(),
            order: positions.collect(),
            index: HashTable::with_capacity(len),
            hasher: RandomState::new(),
            item_bytes: 0,
        }
    }

    /// Returns the item and the count at a position in heap order.
    pub(super) fn get(&self, position: usize) -> (&[u8], u32) {
        let entry = &self.entries[self.order[position] as usize];
        (&entry.item, entry.count)
    }

    pub(super) fn contains(&self, item: &[u8]) -> bool {
        self.find(item).is_some()
    }

    /// Returns the total length of the items.
    pub(super) fn item_bytes(&self) -> usize {
        self.item_bytes
    }

    /// Stores the item's new count unless it is below the heap's minimum. Returns the displaced item, if any.
    pub(super) fn offer(&mut self, item: &[u8], count: u32) -> Option<Box<[u8]>> {
        if count == 0 || count < self.count_at(0) {
            return None;
        }
        let Some(id) = self.find(item) else {
            let displaced = self.replace(0, item, count);
            self.sift_down(0);
            return displaced;
        };
        let entry = &mut self.entries[id as usize];
        let (position, old_count) = (entry.position as usize, std::mem::replace(&mut entry.count, count));
        if count < old_count {
            self.sift_up(position)
        } else {
            self.sift_down(position)
        }
        None
    }

    /// Stores an item that is not in the heap, with a positive count, without reordering. Returns the item
    /// that was at this position, if any.
    pub(super) fn replace(&mut self, position: usize, item: &[u8], count: u32) -> Option<Box<[u8]>> {
        let Self { entries, order, index, hasher, item_bytes } = self;
        let id = order[position];
        let new = Entry { item: item.into(), count, position: position as u32 };
        let old = std::mem::replace(&mut entries[id as usize], new);
        if let Ok(found) = index.find_entry(hasher.hash_one(&*old.item), |other| *other == id) {
            found.remove();
        }
        index.insert_unique(hasher.hash_one(item), id, |other| {
            hasher.hash_one(&*entries[*other as usize].item)
        });
        *item_bytes = *item_bytes + item.len() - old.item.len();
        (old.count > 0).then_some(old.item)
    }

    /// Frees up to `budget` entries, and returns true if none are left.
    pub(super) fn free_items(&mut self, budget: usize) -> bool {
        self.entries.truncate(self.entries.len().saturating_sub(budget));
        self.entries.is_empty()
    }

    fn find(&self, item: &[u8]) -> Option<u32> {
        self.index.find(self.hasher.hash_one(item), |id| *self.entries[*id as usize].item == *item).copied()
    }

    fn count_at(&self, position: usize) -> u32 {
        self.get(position).1
    }

    fn sift_up(&mut self, mut position: usize) {
        while position > 0 && self.count_at(position) < self.count_at((position - 1) / 2) {
            self.swap(position, (position - 1) / 2);
            position = (position - 1) / 2;
        }
    }

    /// Moves an entry towards the leaves. As in Redis, it passes an equal count only in the first step. This
    /// decides which of several equally frequent items is displaced next.
    fn sift_down(&mut self, start: usize) {
        let (count, mut position) = (self.count_at(start), start);
        loop {
            let children = 2 * position + 1..self.order.len().min(2 * position + 3);
            let Some(child) = children.min_by_key(|child| self.count_at(*child)) else { return };
            if self.count_at(child) > count || (self.count_at(child) == count && position != start) {
                return;
            }
            self.swap(position, child);
            position = child;
        }
    }

    fn swap(&mut self, first: usize, second: usize) {
        self.order.swap(first, second);
        for position in [first, second] {
            self.entries[self.order[position] as usize].position = position as u32;
        }
    }
}
