//! A hash table of names, split into many small segments. As a result, growing, iterating or dropping the
//! table takes only short steps.
//!
//! The tables in `pycluster_store::segmented` serve the same purpose, but their segments hold thousands of
//! entries even when the table is small. Subscriptions are announced one segment at a time, and a segment
//! must fit in one message even with long names, so these segments are smaller.

use hashbrown::HashTable;
use pycluster_store::keyspace::KeyHasher;
use pycluster_system::clock::random_seeds;

/// Number of segments. A million names give about a thousand per segment.
pub(crate) const SEGMENT_COUNT: usize = 1_024;

#[derive(Debug)]
struct Entry<T> {
    hash: u64,
    name: Box<[u8]>,
    value: T,
}

/// A map from names to values. A new table does not allocate.
#[derive(Debug)]
pub(crate) struct NameTable<T> {
    segments: Vec<HashTable<Entry<T>>>,
    len: usize,
}

impl<T> Default for NameTable<T> {
    fn default() -> Self {
        Self { segments: Vec::new(), len: 0 }
    }
}

fn segment_of(hash: u64) -> usize {
    // Use the middle bits, because `HashTable` uses the lowest and highest bits.
    (hash >> 32) as usize % SEGMENT_COUNT
}

impl<T> NameTable<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the value for `name`. `hash` is the hash of `name`, and must always come from the same hasher.
    #[inline]
    pub(crate) fn get(&self, hash: u64, name: &[u8]) -> Option<&T> {
        let segment = self.segments.get(segment_of(hash))?;
        segment.find(hash, |entry| *entry.name == *name).map(|entry| &entry.value)
    }

    /// Inserts a name, replacing any previous value.
    pub(crate) fn insert(&mut self, hash: u64, name: &[u8], value: T) {
        if self.segments.is_empty() {
            self.segments.resize_with(SEGMENT_COUNT, HashTable::new);
        }
        let segment = &mut self.segments[segment_of(hash)];
        if let Some(entry) = segment.find_mut(hash, |entry| *entry.name == *name) {
            entry.value = value;
        } else {
            segment.insert_unique(hash, Entry { hash, name: name.into(), value }, |entry| entry.hash);
            self.len += 1;
        }
    }

    /// Removes a name. Returns false if it was not present.
    pub(crate) fn remove(&mut self, hash: u64, name: &[u8]) -> bool {
        let Some(segment) = self.segments.get_mut(segment_of(hash)) else { return false };
        let Ok(found) = segment.find_entry(hash, |entry| *entry.name == *name) else { return false };
        found.remove();
        self.len -= 1;
        true
    }

    /// Iterates over the names in one of the [`SEGMENT_COUNT`] segments.
    pub(crate) fn names_in_segment(&self, index: usize) -> impl Iterator<Item = &[u8]> {
        self.segments.get(index).into_iter().flatten().map(|entry| &*entry.name)
    }

    /// Retains the names in one segment whose value satisfies `keep`.
    pub(crate) fn retain_in_segment(&mut self, index: usize, keep: impl Fn(&T) -> bool) {
        if let Some(segment) = self.segments.get_mut(index) {
            let before = segment.len();
            segment.retain(|entry| keep(&entry.value));
            self.len -= before - segment.len();
        }
    }

    /// Drops one segment with all its names. Returns false if none was left.
    pub(crate) fn drop_segment(&mut self) -> bool {
        let segment = self.segments.pop();
        self.len -= segment.as_ref().map_or(0, HashTable::len);
        segment.is_some()
    }
}

/// Returns a randomly seeded hasher, so that clients cannot force collisions.
pub(crate) fn name_hasher() -> KeyHasher {
    KeyHasher::new(random_seeds())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_table_supports_lookup_iteration_and_removal() {
        let (mut table, hasher) = (NameTable::default(), name_hasher());
        let names: Vec<Vec<u8>> = (0..5_000).map(|number| format!("name:{number}").into_bytes()).collect();
        for (number, name) in names.iter().enumerate() {
            table.insert(hasher.hash(name), name, 0);
            table.insert(hasher.hash(name), name, number);
        }
        assert_eq!((table.len(), table.get(hasher.hash(b"name:7"), b"name:7")), (5_000, Some(&7)));
        assert!(
            table.remove(hasher.hash(b"name:7"), b"name:7")
                && !table.remove(hasher.hash(b"name:7"), b"name:7")
        );
        let mut iterated: Vec<&[u8]> =
            (0..SEGMENT_COUNT).flat_map(|segment| table.names_in_segment(segment)).collect();
        iterated.sort_unstable();
        assert_eq!((iterated.len(), iterated[0]), (4_999, &b"name:0"[..]));
        (0..SEGMENT_COUNT).for_each(|segment| table.retain_in_segment(segment, |number| *number < 100));
        assert_eq!(table.len(), 99);
        while table.drop_segment() {}
        assert!(table.len() == 0 && table.get(hasher.hash(b"name:1"), b"name:1").is_none());
    }
}
