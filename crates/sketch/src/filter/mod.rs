//! Bloom and cuckoo filters. Both consist of a [`Layout`] and one byte array per sub-filter, so they share
//! the code that allocates, copies, dumps and loads them.

mod bloom;
mod bloom_layout;
mod cuckoo;
mod cuckoo_layout;
mod layout;
mod loader;
mod storage;
#[cfg(test)]
mod tests;

pub use bloom_layout::BloomLayout;
pub use cuckoo_layout::CuckooLayout;
pub use layout::{Layout, Number};
pub use loader::FilterLoader;
pub use storage::Storage;

/// The last bytes of a filter that awaits its last chunk, which overwrites them. As part of the data, the
/// marker reaches files and replicas without a change of their formats.
const INCOMPLETE_MARKER: [u8; 8] = *b"\xe9\x17partl\xd3";

/// A filter with the layout `L`, whose sub-filters are stored in arrays of type `S`.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter<L, S> {
    layout: L,
    arrays: Vec<S>,
    /// The memory usage of `arrays`.
    array_bytes: usize,
}

/// The result of adding an item. Only `Added` changes the filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Insertion {
    Added,
    /// The item, or an item with the same hashes, had been added before.
    Present,
    /// The item does not fit, and the filter was created without expansion.
    Full,
    /// The item fits after [`Filter::expand`]. The caller decides whether the memory is available.
    NeedsExpansion,
}

impl<L: Layout, S: Storage> Filter<L, S> {
    /// Creates a filter whose arrays are zeroed.
    pub fn new(layout: L) -> Self {
        let mut filter = Self::from_arrays(layout.clone(), Vec::new());
        filter.expand(layout);
        filter
    }

    fn from_arrays(layout: L, arrays: Vec<S>) -> Self {
        Self { array_bytes: Self::array_bytes_for(&layout), layout, arrays }
    }

    /// Returns the memory that the arrays of a filter with this layout use.
    pub fn array_bytes_for(layout: &L) -> usize {
        layout.array_lengths().map(|length| size_of::<S>() + S::memory_bytes(length)).sum()
    }

    pub fn layout(&self) -> &L {
        &self.layout
    }

    /// Returns the arrays of the sub-filters, oldest first.
    pub fn arrays(&self) -> &[S] {
        &self.arrays
    }

    pub fn arrays_mut(&mut self) -> &mut [S] {
        &mut self.arrays
    }

    /// Returns the memory usage in bytes, including `Self`, in constant time.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.layout.heap_bytes() + self.array_bytes
    }

    /// Adds a sub-filter. `layout` must be the result of [`Layout::expanded`] for the current layout.
    pub fn expand(&mut self, layout: L) {
        self.arrays.reserve_exact(layout.array_count() - self.arrays.len());
        self.arrays.extend(layout.array_lengths().skip(self.arrays.len()).map(S::zeroed));
        self.array_bytes = Self::array_bytes_for(&layout);
        self.layout = layout;
    }

    /// Returns a copy of the filter, whose arrays are created by `copy`.
    pub fn copy_with(&self, copy: impl Fn(&S) -> S) -> Self {
        Self::from_arrays(self.layout.clone(), self.arrays.iter().map(copy).collect())
    }

    /// Returns up to `bytes_max` bytes at `position` in the concatenation of the arrays. A chunk ends with
    /// its array at the latest. Returns `None` after the last array.
    pub fn read_chunk(&self, position: u64, bytes_max: usize) -> Option<Vec<u8>> {
        let (index, offset) = self.locate(position)?;
        let array = &self.arrays[index];
        Some(array.slices(offset..array.length().min(offset + bytes_max)).collect::<Vec<_>>().concat())
    }

    /// Overwrites the bytes at `position` in the concatenation of the arrays. Returns false, and changes
    /// nothing, unless the chunk lies within one array.
    pub fn write_chunk(&mut self, position: u64, chunk: &[u8]) -> bool {
        let Some((index, offset)) = self.locate(position) else { return false };
        let fits = chunk.len() <= self.arrays[index].length() - offset;
        if fits {
            self.arrays[index].write(offset, chunk);
        }
        fits
    }

    /// Marks a new filter as incomplete, until [`Self::write_chunk`] has written its last bytes. Does nothing
    /// if the last array is shorter than the marker.
    pub fn mark_incomplete(&mut self) {
        if let Some(array) = self.arrays.last_mut()
            && let Some(start) = array.length().checked_sub(INCOMPLETE_MARKER.len())
        {
            array.write(start, &INCOMPLETE_MARKER);
        }
    }

    /// Returns whether the filter awaits its last chunk.
    #[inline]
    pub fn is_incomplete(&self) -> bool {
        let Some(array) = self.arrays.last() else { return false };
        let Some(start) = array.length().checked_sub(INCOMPLETE_MARKER.len()) else { return false };
        (start..).zip(INCOMPLETE_MARKER).all(|(offset, byte)| array.byte(offset) == byte)
    }

    /// Converts a position in the concatenation of the arrays to an array's index and an offset in it.
    pub fn locate(&self, position: u64) -> Option<(usize, usize)> {
        let mut offset = usize::try_from(position).ok()?;
        for (index, array) in self.arrays.iter().enumerate() {
            match offset.checked_sub(array.length()) {
                Some(rest) => offset = rest,
                None => return Some((index, offset)),
            }
        }
        None
    }
}
