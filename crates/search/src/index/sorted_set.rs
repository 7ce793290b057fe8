//! An ordered set in small blocks, for posting lists and ordered indexes.

use std::collections::BTreeMap;
use std::ops::Bound;

use pycluster_vector::prefetch;

use super::allocation_bytes;

/// No operation moves or reallocates more elements than this.
const BLOCK_LEN_MAX: usize = 128;
/// The estimated cost of a block in addition to its elements: its B-tree entry and the allocator's header.
const BLOCK_OVERHEAD_BYTES: usize = 72;

/// An ordered set whose updates take logarithmic time, and whose memory shrinks with its length.
/// `T::default()` must be the smallest value.
#[derive(Debug, Default)]
pub(crate) enum SortedSet<T> {
    #[default]
    Empty,
    /// Most posting lists have one element, which needs no allocation.
    One(T),
    Small(Vec<T>),
    Large(Box<Blocks<T>>),
}

#[derive(Debug)]
pub(crate) struct Blocks<T> {
    /// All blocks but the last. Each key is a lower bound of its block, and the first key is `T::default()`.
    blocks: BTreeMap<T, Vec<T>>,
    /// The last block, which may be empty. A new document usually has the highest ID, and then needs no search.
    tail: Vec<T>,
    tail_key: T,
    len: usize,
    capacity: usize,
}

impl<T: Copy + Ord + Default> SortedSet<T> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Large(large) => large.len,
            _ => self.tail().len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Starts loading the memory that [`Self::prefetch_end`] reads into the CPU cache.
    pub(crate) fn prefetch_header(&self) {
        if let Self::Large(large) = self {
            prefetch(std::slice::from_ref::<Blocks<T>>(large));
        }
    }

    /// Starts loading the largest element into the CPU cache.
    pub(crate) fn prefetch_end(&self) {
        let tail = self.tail();
        prefetch(&tail[tail.len().saturating_sub(1)..]);
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Empty | Self::One(_) => 0,
            Self::Small(block) => allocation_bytes(block.capacity() * size_of::<T>()),
            Self::Large(large) => {
                allocation_bytes(size_of::<Blocks<T>>())
                    + large.capacity * size_of::<T>()
                    + large.blocks.len() * BLOCK_OVERHEAD_BYTES
            }
        }
    }

    pub(crate) fn insert(&mut self, value: T) {
        match self {
            Self::Empty => *self = Self::One(value),
            Self::One(only) if *only == value => {}
            Self::One(only) => *self = Self::Small(vec![value.min(*only), value.max(*only)]),
            Self::Small(block) if block.len() < BLOCK_LEN_MAX => insert_into(block, value),
            Self::Small(block) => {
                let (len, capacity) = (block.len(), block.capacity());
                let (blocks, tail, tail_key) = (BTreeMap::new(), std::mem::take(block), T::default());
                *self = Self::Large(Box::new(Blocks { blocks, tail, tail_key, len, capacity }));
                self.insert(value);
            }
            Self::Large(large) => large.insert(value),
        }
    }

    pub(crate) fn remove(&mut self, value: T) {
        match self {
            Self::One(only) if *only == value => *self = Self::Empty,
            Self::Empty | Self::One(_) => {}
            Self::Small(block) => {
                remove_from(block, value);
                if let [only] = block[..] {
                    *self = Self::One(only);
                }
            }
            Self::Large(large) => {
                large.remove(value);
                if large.len <= BLOCK_LEN_MAX / 4 {
                    *self =
                        Self::Small(large.blocks.values().flatten().chain(&large.tail).copied().collect());
                }
            }
        }
    }

    /// The elements in ascending order, as slices.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = &[T]> {
        self.blocks_from(T::default())
    }

    /// The elements from `min` to `max`, both included, in ascending order and as slices.
    pub(crate) fn range(&self, min: T, max: T) -> impl Iterator<Item = &[T]> {
        let blocks = self.blocks_from(min).take_while(move |block| block[0] <= max);
        blocks.map(move |block| {
            let block = if block[0] < min { &block[block.partition_point(|&v| v < min)..] } else { block };
            if block.last() > Some(&max) { &block[..block.partition_point(|&v| v <= max)] } else { block }
        })
    }

    /// Frees up to `budget` blocks, and returns the number freed. The set may then only be dropped.
    pub(crate) fn free_blocks(&mut self, budget: usize) -> usize {
        let Self::Large(large) = self else { return 0 };
        (0..budget).map_while(|_| large.blocks.pop_last()).count()
    }

    /// The non-empty blocks, starting with the one where `min` belongs.
    fn blocks_from(&self, min: T) -> impl Iterator<Item = &[T]> {
        let blocks = match self {
            Self::Large(large) if min < large.tail_key => large.blocks.range(large.key_of(min)..),
            _ => Default::default(),
        };
        blocks.map(|(_, block)| &block[..]).chain([self.tail()]).filter(|block| !block.is_empty())
    }

    /// The last block, or the only one.
    fn tail(&self) -> &[T] {
        match self {
            Self::Empty => &[],
            Self::One(only) => std::slice::from_ref(only),
            Self::Small(block) => block,
            Self::Large(large) => &large.tail,
        }
    }
}

impl<T: Copy + Ord + Default> Blocks<T> {
    fn key_of(&self, value: T) -> T {
        self.blocks.range(..=value).next_back().map_or_else(T::default, |(&key, _)| key)
    }

    fn insert(&mut self, value: T) {
        if value >= self.tail_key && self.tail.len() == BLOCK_LEN_MAX {
            self.split_tail(value);
        }
        let block = if value >= self.tail_key {
            &mut self.tail
        } else {
            let Some((_, block)) = self.blocks.range_mut(..=value).next_back() else { return };
            block
        };
        if block.len() < BLOCK_LEN_MAX {
            self.len -= block.len();
            self.capacity -= block.capacity();
            insert_into(block, value);
            self.len += block.len();
            self.capacity += block.capacity();
        } else if block.binary_search(&value).is_err() {
            self.capacity -= block.capacity();
            let upper = block.split_off(BLOCK_LEN_MAX / 2);
            block.shrink_to_fit();
            self.capacity += block.capacity() + upper.capacity();
            self.blocks.insert(upper[0], upper);
            self.insert(value);
        }
    }

    /// Moves the start of the full tail to a new block before `value` is inserted. The tail keeps its allocation.
    fn split_tail(&mut self, value: T) {
        // Ascending insertions leave nearly full blocks.
        let is_append = self.tail.last().is_some_and(|last| *last < value);
        let count = if is_append { BLOCK_LEN_MAX * 7 / 8 } else { BLOCK_LEN_MAX / 2 };
        let block: Vec<T> = self.tail.drain(..count).collect();
        self.capacity += block.capacity();
        self.blocks.insert(std::mem::replace(&mut self.tail_key, self.tail[0]), block);
    }

    fn remove(&mut self, value: T) {
        let (key, block) = if value >= self.tail_key {
            (None, &mut self.tail)
        } else {
            let Some((&key, block)) = self.blocks.range_mut(..=value).next_back() else { return };
            (Some(key), block)
        };
        self.len -= block.len();
        self.capacity -= block.capacity();
        remove_from(block, value);
        self.len += block.len();
        self.capacity += block.capacity();
        if let Some(key) = key.filter(|_| block.len() < BLOCK_LEN_MAX / 8) {
            self.merge_into_previous(key);
        }
    }

    fn merge_into_previous(&mut self, key: T) {
        let mut pair = self.blocks.range_mut((Bound::Unbounded, Bound::Included(key))).rev();
        let (Some((_, block)), Some((_, previous))) = (pair.next(), pair.next()) else { return };
        if previous.len() + block.len() <= BLOCK_LEN_MAX {
            self.capacity -= previous.capacity() + block.capacity();
            previous.reserve_exact(block.len());
            previous.append(block);
            self.capacity += previous.capacity();
            self.blocks.remove(&key);
        }
    }
}

fn insert_into<T: Ord>(block: &mut Vec<T>, value: T) {
    let is_last = block.last().is_some_and(|last| *last < value);
    if let Err(position) = if is_last { Err(block.len()) } else { block.binary_search(&value) } {
        if block.len() == block.capacity() {
            block.reserve_exact(block.len().clamp(2, BLOCK_LEN_MAX / 8));
        }
        block.insert(position, value);
    }
}

fn remove_from<T: Ord>(block: &mut Vec<T>, value: T) {
    if let Ok(position) = block.binary_search(&value) {
        block.remove(position);
        if block.len() * 2 < block.capacity() {
            block.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::Random;

    #[test]
    fn set_agrees_with_a_btree_while_it_grows_and_shrinks() {
        let mut random = Random::new(1);
        let (mut set, mut model) = (SortedSet::<u32>::default(), BTreeSet::new());
        for step in 0..60_000_usize {
            let value = if step < 1_000 { step } else { random.below(2_000) } as u32;
            if step / 15_000 % 2 == 0 && random.below(5) > 0 {
                set.insert(value);
                model.insert(value);
            } else {
                set.remove(value);
                model.remove(&value);
            }
            assert_eq!(set.len(), model.len());
            if step % 50 == 0 {
                let max = value + random.below(600) as u32;
                assert!(set.range(value, max).flatten().eq(model.range(value..=max)));
                assert!(set.blocks().all(|block| block.len() <= BLOCK_LEN_MAX));
                assert!(set.heap_bytes() <= 200 + 16 * set.len());
            }
        }
        model.iter().for_each(|&value| set.remove(value));
        assert!(matches!(set, SortedSet::Empty));
    }

    #[test]
    fn set_agrees_with_a_btree_while_its_tail_fills_and_empties() {
        let (mut set, mut model) = (SortedSet::<u32>::default(), BTreeSet::new());
        for len in [128, 129, 100, 400, 130, 241, 240, 600, 33, 32, 300] {
            while model.len() != len {
                if model.len() < len {
                    let value = model.last().map_or(0, |last| last + 1 + len as u32 % 3);
                    model.insert(value);
                    // The second insertion has no effect, even if the block is full.
                    set.insert(value);
                    set.insert(value);
                } else {
                    set.remove(model.pop_last().unwrap());
                }
                assert_eq!(set.len(), model.len());
                assert!(set.blocks().flatten().eq(&model));
                let min = model.last().unwrap().saturating_sub(20);
                assert!(set.range(min, u32::MAX).flatten().eq(model.range(min..)));
            }
        }
    }
}
