//! Detects duplicate elements while a small collection is loaded.

use hashbrown::HashTable;

use crate::keyspace::KeyHasher;

/// A hash set that stores the positions of the elements seen so far.
#[derive(Debug, Default)]
pub(super) struct DuplicateDetector(HashTable<u32>);

impl DuplicateDetector {
    #[inline]
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Records the element `element` at position `position`. Returns false if it is a duplicate. `element_at`
    /// returns the element at a position.
    #[inline]
    pub(super) fn add<'w>(
        &mut self,
        hasher: &KeyHasher,
        element: &[u8],
        position: usize,
        element_at: impl Fn(usize) -> &'w [u8],
    ) -> bool {
        let hash = hasher.hash(element);
        if self.0.find(hash, |other| element_at(*other as usize) == element).is_some() {
            return false;
        }
        self.0.insert_unique(hash, position as u32, |other| hasher.hash(element_at(*other as usize)));
        true
    }
}
