//! Detects duplicate elements while a small collection is loaded.

use hashbrown::HashTable;

use crate::keyspace::KeyHasher;

/// A hash set that stores the positions of the elements seen so far.
#[derive(Debug, Default)]
pub struct Distinct(HashTable<u32>);

impl Distinct {
    #[inline]
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Records the element `word` at position `place`. Returns false if it is a duplicate. `word_at` returns
    /// the element at a position.
    #[inline]
    pub fn add<'w>(
        &mut self,
        hasher: &KeyHasher,
        word: &[u8],
        place: usize,
        word_at: impl Fn(usize) -> &'w [u8],
    ) -> bool {
        let hash = hasher.hash(word);
        if self.0.find(hash, |other| word_at(*other as usize) == word).is_some() {
            return false;
        }
        self.0.insert_unique(hash, place as u32, |other| hasher.hash(word_at(*other as usize)));
        true
    }
}
