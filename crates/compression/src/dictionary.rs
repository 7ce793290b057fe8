//! Dictionaries, and the process-wide table in which a frame finds its dictionary.
//!
//! The table lets a frame refer to its dictionary with one byte instead of a pointer, and lets any code that
//! holds a frame decompress it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::frame::VALUE_BYTES_MAX;
use crate::lz4::{self, Index, STREAM_BYTES};

/// The capacity for a decompressed value. LZ4 uses its fast loop only while 64 bytes of capacity remain.
const OUTPUT_BYTES: usize = VALUE_BYTES_MAX + 64;

/// For each ID, the dictionary's content followed by `OUTPUT_BYTES`, or nothing if the ID is free. A dictionary is
/// used by one thread, so the locks are not contended.
static WINDOWS: [Mutex<Vec<u8>>; 256] = [const { Mutex::new(Vec::new()) }; 256];

/// Identifies a dictionary among those that currently exist in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DictionaryId(pub(crate) u8);

impl DictionaryId {
    /// Calls `read` with the decompressed block, or with `None` if it is invalid.
    #[inline]
    pub(crate) fn decompress<R>(self, block: &[u8], read: impl FnOnce(Option<&[u8]>) -> R) -> R {
        let mut window = self.window();
        let start = window.len().saturating_sub(OUTPUT_BYTES);
        let length = lz4::decompress(block, &mut window, start);
        read(length.map(|length| &window[start..start + length]))
    }

    fn window(self) -> MutexGuard<'static, Vec<u8>> {
        WINDOWS[usize::from(self.0)].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Bytes that compressed values can refer to. The owner must keep a dictionary for as long as its frames
/// are read, because dropping it frees its ID for another dictionary.
pub struct Dictionary {
    id: DictionaryId,
    index: Index,
}

impl Dictionary {
    /// Returns a dictionary with this content, or `None` if all IDs are in use. With empty content, a value can
    /// refer only to itself.
    pub fn new(content: Vec<u8>) -> Option<Self> {
        let (id, mut window) = (0..=u8::MAX)
            .map(|id| (DictionaryId(id), DictionaryId(id).window()))
            .find(|(_, window)| window.is_empty())?;
        *window = vec![0; content.len() + OUTPUT_BYTES];
        window[..content.len()].copy_from_slice(&content);
        Some(Self { id, index: Index::new(content) })
    }

    pub fn id(&self) -> DictionaryId {
        self.id
    }

    /// Whether the dictionary has no content.
    pub fn is_empty(&self) -> bool {
        self.index.content_len() == 0
    }

    /// Returns the heap memory that the dictionary uses.
    pub fn memory_bytes(&self) -> usize {
        2 * self.index.content_len() + STREAM_BYTES + OUTPUT_BYTES
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }
}

impl Drop for Dictionary {
    fn drop(&mut self) {
        *self.id.window() = Vec::new();
    }
}
