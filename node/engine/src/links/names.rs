//! A hash table of names, split into many small segments so that no step of growing, iterating or dropping it
//! takes long.
//!
//! The tables in `segmented/` serve the same purpose, but their segments hold thousands of entries even when
//! the table is small. Subscriptions are announced one segment at a time, and a segment must fit in one
//! message even with long names, so these segments are smaller.

use hashbrown::HashTable;

use crate::clock::random_seeds;
use crate::keyspace::KeyHasher;

/// Number of segments. A million names give about a thousand per segment.
pub const PARTS: usize = 1_024;

#[derive(Debug)]
struct Entry<T> {
    hash: u64,
    name: Box<[u8]>,
    value: T,
}

/// A map from names to values. A new table does not allocate.
#[derive(Debug)]
pub struct NameTable<T> {
    parts: Vec<HashTable<Entry<T>>>,
    len: usize,
}

impl<T> Default for NameTable<T> {
    fn default() -> Self {
        Self { parts: Vec::new(), len: 0 }
    }
}

fn part_of(hash: u64) -> usize {
    // Use the middle bits, because `HashTable` uses the lowest and highest ones.
    (hash >> 32) as usize % PARTS
}

impl<T> NameTable<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value for `name`. `hash` is the hash of `name`, and must always come from the same hasher.
    #[inline]
    pub fn get(&self, hash: u64, name: &[u8]) -> Option<&T> {
        let part = self.parts.get(part_of(hash))?;
        part.find(hash, |entry| *entry.name == *name).map(|entry| &entry.value)
    }

    /// Inserts a name, replacing any previous value.
    pub fn insert(&mut self, hash: u64, name: &[u8], value: T) {
        if self.parts.is_empty() {
            self.parts.resize_with(PARTS, HashTable::new);
        }
        let part = &mut self.parts[part_of(hash)];
        if let Some(entry) = part.find_mut(hash, |entry| *entry.name == *name) {
            entry.value = value;
        } else {
            part.insert_unique(hash, Entry { hash, name: name.into(), value }, |entry| entry.hash);
            self.len += 1;
        }
    }

    /// Removes a name. Returns false if it was not present.
    pub fn remove(&mut self, hash: u64, name: &[u8]) -> bool {
        let Some(part) = self.parts.get_mut(part_of(hash)) else { return false };
        let Ok(found) = part.find_entry(hash, |entry| *entry.name == *name) else { return false };
        found.remove();
        self.len -= 1;
        true
    }

    /// Iterates over the names in one of the [`PARTS`] segments.
    pub fn part(&self, index: usize) -> impl Iterator<Item = &[u8]> {
        self.parts.get(index).into_iter().flatten().map(|entry| &*entry.name)
    }

    /// Retains the names in one segment whose value satisfies `keep`.
    pub fn retain_in_part(&mut self, index: usize, keep: impl Fn(&T) -> bool) {
        if let Some(part) = self.parts.get_mut(index) {
            let before = part.len();
            part.retain(|entry| keep(&entry.value));
            self.len -= before - part.len();
        }
    }

    /// Drops one segment with all its names. Returns false if none was left.
    pub fn drop_part(&mut self) -> bool {
        let part = self.parts.pop();
        self.len -= part.as_ref().map_or(0, HashTable::len);
        part.is_some()
    }
}

/// Returns a randomly seeded hasher, so that clients cannot force collisions.
pub fn name_hasher() -> KeyHasher {
    KeyHasher::new(random_seeds())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_can_be_found_iterated_and_dropped() {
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
        let mut walked: Vec<&[u8]> = (0..PARTS).flat_map(|part| table.part(part)).collect();
        walked.sort_unstable();
        assert_eq!((walked.len(), walked[0]), (4_999, &b"name:0"[..]));
        (0..PARTS).for_each(|part| table.retain_in_part(part, |number| *number < 100));
        assert_eq!(table.len(), 99);
        while table.drop_part() {}
        assert!(table.is_empty() && table.get(hasher.hash(b"name:1"), b"name:1").is_none());
    }
}
