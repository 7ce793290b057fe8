//! A table of values with small, reused IDs.

use std::collections::BTreeSet;

use pycluster_vector::prefetch;

const CHUNK_LEN: usize = 256;

/// A table that allocates the lowest free ID. It grows by chunks, and frees a chunk when it becomes empty.
pub(crate) struct Slab<T> {
    chunks: Vec<Chunk<T>>,
    /// The positions of the chunks that have a free ID.
    open_chunks: BTreeSet<u32>,
    len: usize,
    capacity: usize,
}

struct Chunk<T> {
    values: Vec<Option<T>>,
    len: u16,
    /// No position below this one is free.
    first_free: u16,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), open_chunks: BTreeSet::new(), len: 0, capacity: 0 }
    }
}

impl<T> Slab<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// All IDs are below this number.
    pub(crate) fn id_limit(&self) -> usize {
        self.chunks.len() * CHUNK_LEN
    }

    /// The memory of the table, without what the values own.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.capacity * size_of::<Option<T>>() + self.chunks.capacity() * size_of::<Chunk<T>>()
    }

    pub(crate) fn get(&self, id: u32) -> Option<&T> {
        self.chunks.get(id as usize / CHUNK_LEN)?.values.get(id as usize % CHUNK_LEN)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        self.chunks.get_mut(id as usize / CHUNK_LEN)?.values.get_mut(id as usize % CHUNK_LEN)?.as_mut()
    }

    /// Starts loading a value into the CPU cache.
    pub(crate) fn prefetch(&self, id: u32) {
        let chunk = self.chunks.get(id as usize / CHUNK_LEN);
        if let Some(slot) = chunk.and_then(|chunk| chunk.values.get(id as usize % CHUNK_LEN)) {
            prefetch(std::slice::from_ref(slot));
        }
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        let chunk_index = self.open_chunks.first().copied().unwrap_or(self.chunks.len() as u32);
        if chunk_index as usize == self.chunks.len() {
            self.chunks.push(Chunk { values: Vec::new(), len: 0, first_free: 0 });
            self.open_chunks.insert(chunk_index);
        }
        let chunk = &mut self.chunks[chunk_index as usize];
        let is_free = |&position: &usize| chunk.values[position].is_none();
        let position =
            (chunk.first_free.into()..chunk.values.len()).find(is_free).unwrap_or(chunk.values.len());
        if position == chunk.values.len() {
            self.capacity -= chunk.values.capacity();
            chunk.values.push(None);
            self.capacity += chunk.values.capacity();
        }
        chunk.values[position] = Some(value);
        chunk.first_free = position as u16 + 1;
        chunk.len += 1;
        self.len += 1;
        if usize::from(chunk.len) == CHUNK_LEN {
            self.open_chunks.remove(&chunk_index);
        }
        chunk_index * CHUNK_LEN as u32 + position as u32
    }

    pub(crate) fn remove(&mut self, id: u32) -> Option<T> {
        let (chunk_index, position) = (id as usize / CHUNK_LEN, id as usize % CHUNK_LEN);
        let chunk = self.chunks.get_mut(chunk_index)?;
        let value = chunk.values.get_mut(position)?.take()?;
        if usize::from(chunk.len) == CHUNK_LEN {
            self.open_chunks.insert(chunk_index as u32);
        }
        chunk.first_free = chunk.first_free.min(position as u16);
        chunk.len -= 1;
        self.len -= 1;
        if chunk.len == 0 {
            self.capacity -= std::mem::take(&mut chunk.values).capacity();
            chunk.first_free = 0;
        }
        if self.len == 0 {
            *self = Self::default();
        }
        Some(value)
    }

    /// The entries in ascending order of ID.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.chunks.iter().zip((0..).step_by(CHUNK_LEN)).flat_map(|(chunk, first_id)| {
            chunk.values.iter().zip(first_id..).filter_map(|(value, id)| Some((id, value.as_ref()?)))
        })
    }

    /// Removes any value. After this call, the table may only be drained further or dropped.
    pub(crate) fn drain_one(&mut self) -> Option<T> {
        loop {
            match self.chunks.last_mut()?.values.pop() {
                Some(Some(value)) => return Some(value),
                Some(None) => {}
                None => drop(self.chunks.pop()),
            }
        }
    }
}
