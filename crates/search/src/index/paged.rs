//! An array that grows without moving its elements.

use pycluster_vector::prefetch;

use super::allocation_bytes;

const PAGE_LEN: usize = 256;

/// An array in small pages. An element that was never set has the default value.
#[derive(Default)]
pub(super) struct Paged<T> {
    pages: Vec<Box<[T; PAGE_LEN]>>,
}

impl<T: Copy + Default> Paged<T> {
    #[inline]
    pub(super) fn get(&self, index: usize) -> T {
        self.pages.get(index / PAGE_LEN).map_or_else(T::default, |page| page[index % PAGE_LEN])
    }

    /// Starts loading an element into the CPU cache.
    pub(super) fn prefetch(&self, index: usize) {
        if let Some(page) = self.pages.get(index / PAGE_LEN) {
            prefetch(std::slice::from_ref(&page[index % PAGE_LEN]));
        }
    }

    /// Sets an element, and returns its previous value.
    pub(super) fn replace(&mut self, index: usize, value: T) -> T {
        while self.pages.len() <= index / PAGE_LEN {
            self.pages.push(Box::new([T::default(); PAGE_LEN]));
        }
        std::mem::replace(&mut self.pages[index / PAGE_LEN][index % PAGE_LEN], value)
    }

    /// Frees the pages that the first `len` elements do not need.
    pub(super) fn truncate(&mut self, len: usize) {
        self.pages.truncate(len.div_ceil(PAGE_LEN));
        if len == 0 {
            self.pages = Vec::new();
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.pages.len() * allocation_bytes(size_of::<[T; PAGE_LEN]>())
            + allocation_bytes(self.pages.capacity() * size_of::<usize>())
    }

    /// Frees a number of pages that is proportional to `budget`. Returns true if none remains.
    pub(super) fn free_step(&mut self, budget: usize) -> bool {
        self.pages.truncate(self.pages.len().saturating_sub(1 + budget / 8));
        self.pages.is_empty()
    }
}
