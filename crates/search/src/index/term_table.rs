//! The terms of a dictionary, by ID and by text.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::num::NonZeroU32;
use std::sync::Arc;

use super::allocation_bytes;
use super::paged::Paged;
use super::slab::Slab;

pub(crate) type TermId = u32;

/// The longest text that fits into a [`TermText`] of the size of a `Vec`.
const INLINE_BYTES_MAX: usize = 22;
/// Short chains save cache misses, and a bucket costs only four bytes.
const BUCKETS_PER_TERM: usize = 2;

/// A hash table with chaining and linear hashing: it grows and shrinks by one bucket at a time, so it is never
/// rehashed as a whole.
pub(super) struct TermTable<T> {
    terms: Slab<Term<T>>,
    buckets: Paged<Link>,
    last_bucket: usize,
    hasher: RandomState,
}

pub(super) struct Term<T> {
    pub text: TermText,
    pub value: T,
    hash: TermHash,
    next: Link,
}

/// The hash of a text under the secret key of one table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TermHash(u32);

/// A term's ID plus one, or the end of a chain.
#[derive(Clone, Copy, Default)]
struct Link(Option<NonZeroU32>);

impl Link {
    fn to(id: TermId) -> Self {
        Self(NonZeroU32::new(id + 1))
    }

    fn id(self) -> Option<TermId> {
        self.0.map(|link| link.get() - 1)
    }
}

impl<T> Default for TermTable<T> {
    fn default() -> Self {
        Self { terms: Slab::default(), buckets: Paged::default(), last_bucket: 0, hasher: RandomState::new() }
    }
}

impl<T> TermTable<T> {
    pub(super) fn len(&self) -> usize {
        self.terms.len()
    }

    /// The memory of the table, without what the terms own.
    pub(super) fn heap_bytes(&self) -> usize {
        self.terms.heap_bytes() + self.buckets.heap_bytes()
    }

    pub(super) fn get(&self, id: TermId) -> Option<&Term<T>> {
        self.terms.get(id)
    }

    pub(super) fn value_mut(&mut self, id: TermId) -> Option<&mut T> {
        self.terms.get_mut(id).map(|term| &mut term.value)
    }

    pub(super) fn hash(&self, text: &[u8]) -> TermHash {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(text);
        TermHash(hasher.finish() as u32)
    }

    /// Starts loading the bucket that [`Self::prefetch_chain`] reads into the CPU cache.
    pub(super) fn prefetch_bucket(&self, hash: TermHash) {
        self.buckets.prefetch(self.bucket(hash));
    }

    /// Starts loading the first term that [`Self::find`] reads into the CPU cache.
    pub(super) fn prefetch_chain(&self, hash: TermHash) {
        if let Some(id) = self.buckets.get(self.bucket(hash)).id() {
            self.prefetch(id);
        }
    }

    pub(super) fn prefetch(&self, id: TermId) {
        self.terms.prefetch(id);
    }

    pub(super) fn find(&self, text: &[u8], hash: TermHash) -> Option<TermId> {
        let mut id = self.buckets.get(self.bucket(hash)).id()?;
        loop {
            let term = self.terms.get(id)?;
            if term.hash == hash && term.text.bytes() == text {
                return Some(id);
            }
            id = term.next.id()?;
        }
    }

    /// Adds a term that is not in the table.
    pub(super) fn insert(&mut self, text: TermText, hash: TermHash, value: T) -> TermId {
        for _ in 0..BUCKETS_PER_TERM {
            self.last_bucket += 1;
            self.redistribute(self.last_bucket - (1 << self.last_bucket.ilog2()), None);
        }
        let id = self.terms.insert(Term { text, value, hash, next: Link::default() });
        self.link(id);
        id
    }

    pub(super) fn remove(&mut self, id: TermId) -> Option<Term<T>> {
        self.redistribute(self.bucket(self.terms.get(id)?.hash), Some(id));
        let term = self.terms.remove(id);
        for _ in 0..BUCKETS_PER_TERM {
            self.last_bucket -= 1;
            self.redistribute(self.last_bucket + 1, None);
        }
        self.buckets.truncate(if self.last_bucket == 0 { 0 } else { self.last_bucket + 1 });
        term
    }

    /// Removes any term, and frees some buckets. The table may then only be drained further or dropped.
    pub(super) fn drain_one(&mut self) -> Option<Term<T>> {
        self.last_bucket = self.last_bucket.saturating_sub(BUCKETS_PER_TERM);
        self.buckets.truncate(self.last_bucket);
        self.terms.drain_one()
    }

    fn bucket(&self, TermHash(hash): TermHash) -> usize {
        let mask = (self.last_bucket + 1).next_power_of_two() - 1;
        let bucket = hash as usize & mask;
        if bucket <= self.last_bucket { bucket } else { bucket & (mask >> 1) }
    }

    /// Moves the terms of a bucket, except for `omitted`, to the buckets in which they now belong.
    fn redistribute(&mut self, bucket: usize, omitted: Option<TermId>) {
        let mut next = self.buckets.replace(bucket, Link::default());
        while let Some(id) = next.id() {
            next = self.terms.get(id).map_or_else(Link::default, |term| term.next);
            if Some(id) != omitted {
                self.link(id);
            }
        }
    }

    /// Keeps each chain in ascending order of ID. Frequent terms tend to be old, so they come first.
    fn link(&mut self, id: TermId) {
        let Some(bucket) = self.terms.get(id).map(|term| self.bucket(term.hash)) else { return };
        let (mut previous, mut next) = (None, self.buckets.get(bucket));
        while let Some(older) = next.id().filter(|&other| other < id) {
            previous = Some(older);
            next = self.terms.get(older).map_or_else(Link::default, |term| term.next);
        }
        match previous.and_then(|previous| self.terms.get_mut(previous)) {
            Some(previous) => previous.next = Link::to(id),
            None => _ = self.buckets.replace(bucket, Link::to(id)),
        }
        if let Some(term) = self.terms.get_mut(id) {
            term.next = next;
        }
    }
}

/// The bytes of a term. Most terms are stored inline, so that comparing them follows no pointer.
#[derive(Clone)]
pub(super) enum TermText {
    Inline { len: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Shared(Arc<[u8]>),
}

impl TermText {
    pub(super) fn new(text: &[u8]) -> Self {
        if text.len() > INLINE_BYTES_MAX {
            return Self::Shared(text.into());
        }
        let mut bytes = [0; INLINE_BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text);
        Self::Inline { len: text.len() as u8, bytes }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }

    /// The memory that all clones share, including the two reference counts.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Inline { .. } => 0,
            Self::Shared(bytes) => allocation_bytes(2 * size_of::<usize>() + bytes.len()),
        }
    }
}

impl Borrow<[u8]> for TermText {
    fn borrow(&self) -> &[u8] {
        self.bytes()
    }
}

impl Ord for TermText {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes().cmp(other.bytes())
    }
}

impl PartialOrd for TermText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for TermText {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for TermText {}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;
    use crate::testing::Random;

    #[test]
    fn table_agrees_with_a_hash_map_while_it_grows_and_shrinks() {
        let mut random = Random::new(1);
        let (mut table, mut model) = (TermTable::<()>::default(), HashMap::new());
        for step in 0..40_000_usize {
            let number = random.below(2_000);
            let text = number.to_string().repeat(1 + number % 9).into_bytes();
            let (hash, is_growing) = (table.hash(&text), step / 10_000 % 2 == 0);
            let found = table.find(&text, hash);
            assert_eq!(found, model.get(&text).copied());
            match (found, is_growing && random.below(5) > 0) {
                (None, true) => {
                    let id = table.insert(TermText::new(&text), hash, ());
                    model.insert(text, id);
                }
                (Some(id), false) => {
                    assert_eq!(table.remove(id).unwrap().text.bytes(), text);
                    model.remove(&text);
                }
                _ => {}
            }
        }
        assert!(model.into_values().all(|id| table.remove(id).is_some()));
        assert_eq!((table.len(), table.heap_bytes()), (0, 0));
    }
}
