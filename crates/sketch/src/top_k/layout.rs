//! The binary parts of a top-k's RDB form, which are arrays of Redis's C structs.
//!
//! A heap record has six little-endian 32-bit words: the fingerprint, the item's length, two words of a pointer,
//! the count, and padding. Redis ignores the pointer and the padding when it loads a record. The padding of the
//! first record holds the update count, which seeds the random decay.

use super::heap::Heap;
use super::{BUCKET_BYTES, Parameters, TopK, fingerprint};

/// The size of one heap entry, without its item.
pub const HEAP_RECORD_BYTES: usize = 24;
const COUNT_WORD: usize = 4;
const PADDING_WORD: usize = 5;

impl TopK {
    /// Returns the buckets in their RDB form.
    pub fn bucket_bytes(&self) -> &[u8] {
        self.buckets.as_flattened()
    }

    /// Returns the record at a heap position below `k`.
    pub fn heap_record(&self, position: usize) -> [u8; HEAP_RECORD_BYTES] {
        let (item, count) = self.heap.get(position);
        let fingerprint = if count == 0 { 0 } else { fingerprint(item) };
        let padding = if position == 0 { self.update_count } else { 0 };
        let words = [fingerprint, item.len() as u32, 0, 0, count, padding].map(u32::to_le_bytes);
        words.as_flattened().try_into().expect("a record has six words")
    }

    /// Returns the item at a heap position below `k`. It is empty if the position is unused.
    pub fn heap_item(&self, position: usize) -> &[u8] {
        self.heap.get(position).0
    }
}

/// Recreates a [`TopK`] from untrusted strings: the buckets, the heap records, and each item with a trailing
/// NUL byte. It allocates memory only for data that it has received.
#[derive(Debug)]
pub struct TopKBuilder {
    parameters: Parameters,
    buckets: Option<Box<[[u8; BUCKET_BYTES]]>>,
    /// The heap, and the counts of its positions.
    heap: Option<(Heap, Vec<u32>)>,
    update_count: u32,
    item_count: usize,
}

impl TopKBuilder {
    pub fn new(parameters: Parameters) -> Self {
        Self { parameters, buckets: None, heap: None, update_count: 0, item_count: 0 }
    }

    /// Consumes the next string.
    ///
    /// # Errors
    /// Describes a string that does not match the parameters.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        if self.buckets.is_none() {
            if bytes.len() != self.parameters.grid.cell_count() * BUCKET_BYTES {
                return Err("the buckets of a top-k do not match its dimensions");
            }
            self.buckets = Some(bytes.as_chunks().0.into());
            return Ok(());
        }
        let Some((heap, counts)) = &mut self.heap else { return self.push_records(bytes) };
        let count = *counts.get(self.item_count).ok_or("a top-k has more than k items")?;
        let item = bytes.strip_suffix(b"\0").ok_or("an item of a top-k is not terminated")?;
        // Some versions of Redis truncate an item at its first NUL byte, which can produce duplicates.
        if count > 0 && !heap.contains(item) {
            heap.replace(self.item_count, item, count);
        }
        self.item_count += 1;
        Ok(())
    }

    /// Returns the sketch, or `None` if strings are missing.
    pub fn finish(self) -> Option<TopK> {
        let Self { parameters, buckets, heap, update_count, item_count } = self;
        (item_count == parameters.k).then_some(TopK {
            parameters,
            buckets: buckets?,
            heap: heap?.0,
            update_count,
        })
    }

    fn push_records(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        if bytes.len() != self.parameters.k * HEAP_RECORD_BYTES {
            return Err("the heap of a top-k does not have k entries");
        }
        let word = |record: &[u8], index: usize| u32::from_le_bytes(record.as_chunks().0[index]);
        let counts = bytes.chunks(HEAP_RECORD_BYTES).map(|record| word(record, COUNT_WORD)).collect();
        self.update_count = word(bytes, PADDING_WORD);
        self.heap = Some((Heap::new(self.parameters.k), counts));
        Ok(())
    }
}
