//! The keyed hash function for key names.

use std::hash::{BuildHasher, Hasher};

use ahash::RandomState;
use pycluster_resp::slot::{SlotIndex, key_slot};

use super::value::HashedKey;

/// Hashes keys with a per-process secret, so that clients cannot craft collisions (hash flooding).
#[derive(Clone, Debug)]
pub struct KeyHasher(RandomState);

impl KeyHasher {
    /// Creates a hasher keyed by `seeds`, which should be random.
    pub fn new(seeds: [u64; 4]) -> Self {
        let [a, b, c, d] = seeds;
        Self(RandomState::with_seeds(a, b, c, d))
    }

    /// Returns the hash of a key, or of a collection's member or field name.
    #[inline]
    pub fn hash(&self, bytes: &[u8]) -> u64 {
        let mut hasher = self.0.build_hasher();
        hasher.write(bytes);
        hasher.finish()
    }

    /// Computes the slot and hash of a key.
    #[inline(always)]
    pub fn hash_key<'a>(&self, bytes: &'a [u8]) -> HashedKey<'a> {
        self.hash_key_in_slot(bytes, key_slot(bytes))
    }

    /// Computes the hash of a key whose slot is already known.
    #[inline]
    pub fn hash_key_in_slot<'a>(&self, bytes: &'a [u8], slot: SlotIndex) -> HashedKey<'a> {
        HashedKey { bytes, slot, hash: self.hash(bytes) }
    }
}
