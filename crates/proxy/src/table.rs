//! A table of connections, whose keys become invalid when their entry is removed.

/// Identifies an entry of a [`Table`]. The default key identifies no entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Key {
    index: u32,
    generation: u32,
}

impl Key {
    /// Encodes the key in the lower 63 bits.
    pub(crate) fn to_bits(self) -> u64 {
        u64::from(self.index) << 32 | u64::from(self.generation)
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self { index: (bits >> 32) as u32, generation: bits as u32 }
    }
}

/// Stores boxed values in reusable positions. A reply for a removed client finds no entry, even if another
/// client has taken its position.
pub(crate) struct Table<T> {
    entries: Vec<(u32, Option<Box<T>>)>,
    free: Vec<u32>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), free: Vec::new() }
    }
}

impl<T> Table<T> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Inserts the value that `create` builds for its key.
    pub(crate) fn insert<E>(&mut self, create: impl FnOnce(Key) -> Result<T, E>) -> Result<Key, E> {
        if self.free.is_empty() {
            self.free.push(self.entries.len() as u32);
            self.entries.push((0, None));
        }
        let index = self.free[self.free.len() - 1];
        let entry = &mut self.entries[index as usize];
        let key = Key { index, generation: entry.0.wrapping_add(1).max(1) };
        *entry = (key.generation, Some(Box::new(create(key)?)));
        self.free.pop();
        Ok(key)
    }

    #[inline]
    pub(crate) fn get(&self, key: Key) -> Option<&T> {
        self.entries.get(key.index as usize).filter(|entry| entry.0 == key.generation)?.1.as_deref()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: Key) -> Option<&mut T> {
        self.entries.get_mut(key.index as usize).filter(|entry| entry.0 == key.generation)?.1.as_deref_mut()
    }

    pub(crate) fn remove(&mut self, key: Key) -> Option<Box<T>> {
        let value =
            self.entries.get_mut(key.index as usize).filter(|entry| entry.0 == key.generation)?.1.take()?;
        self.free.push(key.index);
        Some(value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut().filter_map(|entry| entry.1.as_deref_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_a_removed_entry_does_not_find_its_successor() {
        let mut table = Table::default();
        let first = table.insert(|_| Ok::<_, ()>("first")).unwrap();
        assert_eq!(table.insert(|_| Err(())), Err(()));
        assert_eq!(table.remove(first).as_deref(), Some(&"first"));
        let second = table.insert(|_| Ok::<_, ()>("second")).unwrap();
        assert_eq!((table.get(first), table.get(Key::default()), table.len()), (None, None, 1));
        assert_eq!(table.get(Key::from_bits(second.to_bits())), Some(&"second"));
    }
}
