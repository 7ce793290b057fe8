//! An array of equally long rows that grows and shrinks in chunks.

use crate::kernels::prefetch;

/// The largest chunk, unless a single row is larger. This bounds both the unused memory and any copy.
const CHUNK_BYTES_MAX: usize = 120 * 1024;

/// Rows of `width` items, at the indexes `0..len`.
#[derive(Clone)]
pub(crate) struct Rows<T> {
    /// All chunks but the last are full, and none is empty.
    chunks: Vec<Vec<T>>,
    width: usize,
    /// The base-2 logarithm of the number of rows in a full chunk.
    shift: u32,
    len: usize,
}

impl<T: Copy + Default> Rows<T> {
    pub(crate) fn new(width: usize) -> Self {
        let shift = (CHUNK_BYTES_MAX / width.saturating_mul(size_of::<T>())).max(1).ilog2();
        Self { chunks: Vec::new(), width, shift, len: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn width(&self) -> usize {
        self.width
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let items = self
            .chunks
            .last()
            .map_or(0, |last| (self.chunks.len() - 1) * self.chunk_items() + last.capacity());
        items * size_of::<T>() + self.chunks.capacity() * size_of::<Vec<T>>()
    }

    #[inline]
    pub(crate) fn get(&self, index: u32) -> &[T] {
        let (chunk, start) = self.locate(index);
        &self.chunks[chunk][start..start + self.width]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, index: u32) -> &mut [T] {
        let (chunk, start) = self.locate(index);
        &mut self.chunks[chunk][start..start + self.width]
    }

    /// Call `visit` with each of `indexes`, while the next `lookahead` rows load.
    #[inline]
    pub(crate) fn for_each_prefetched(&self, indexes: &[u32], lookahead: usize, mut visit: impl FnMut(u32)) {
        // Most rows are in different pages. Requesting the start of each row first overlaps their TLB misses.
        indexes.iter().for_each(|&index| prefetch(&self.get(index)[..1]));
        indexes.iter().take(lookahead).for_each(|&index| prefetch(self.get(index)));
        for (count, &index) in indexes.iter().enumerate() {
            if let Some(&ahead) = indexes.get(count + lookahead) {
                prefetch(self.get(ahead));
            }
            visit(index);
        }
    }

    /// Append a row of default items, and return it.
    pub(crate) fn push(&mut self) -> &mut [T] {
        let (chunk, start) = self.locate(self.len as u32);
        if chunk == self.chunks.len() {
            self.chunks.push(Vec::new());
        }
        // Only the first chunk grows by doubling, which keeps a small index small.
        let capacity =
            if chunk == 0 { (self.len + 1).next_power_of_two() * self.width } else { self.chunk_items() };
        self.len += 1;
        let items = &mut self.chunks[chunk];
        items.reserve_exact(capacity - start);
        items.resize(start + self.width, T::default());
        &mut items[start..]
    }

    /// Remove the row at `index` by moving the last row there.
    pub(crate) fn swap_remove(&mut self, index: u32) {
        let last = self.len - 1;
        let ((from_chunk, from), (to_chunk, to)) = (self.locate(last as u32), self.locate(index));
        match self.chunks.get_disjoint_mut([from_chunk, to_chunk]) {
            Ok([source, target]) => target[to..to + self.width].copy_from_slice(&source[from..]),
            Err(_) => self.chunks[to_chunk].copy_within(from.., to),
        }
        self.truncate(last);
    }

    pub(crate) fn swap(&mut self, a: u32, b: u32) {
        let ((low_chunk, low), (high_chunk, high)) = (self.locate(a.min(b)), self.locate(a.max(b)));
        let (low_items, high_items) = match &mut self.chunks[low_chunk..=high_chunk] {
            [first, .., last] => (&mut first[..], &mut last[high..]),
            [only] if low < high => only.split_at_mut(high),
            _ => return,
        };
        low_items[low..low + self.width].swap_with_slice(&mut high_items[..self.width]);
    }

    /// Keep the first `len` rows, and free the memory of the rest.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
        self.chunks.truncate(self.len.div_ceil(1 << self.shift));
        let full_chunks = self.chunks.len().saturating_sub(1);
        if let Some(last) = self.chunks.last_mut() {
            last.truncate((self.len - (full_chunks << self.shift)) * self.width);
            if full_chunks == 0 {
                shrink_if_sparse(last);
            }
        }
        shrink_if_sparse(&mut self.chunks);
    }

    #[inline]
    fn locate(&self, index: u32) -> (usize, usize) {
        ((index >> self.shift) as usize, (index & ((1 << self.shift) - 1)) as usize * self.width)
    }

    fn chunk_items(&self) -> usize {
        self.width << self.shift
    }
}

/// Halve the capacity of `items`, or more, once three quarters of it are unused.
pub(crate) fn shrink_if_sparse<T>(items: &mut Vec<T>) {
    if items.len() <= items.capacity() / 4 {
        items.shrink_to(items.len() * 2);
    }
}
