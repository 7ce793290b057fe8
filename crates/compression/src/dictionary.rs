//! Dictionaries, and the process-wide table in which a frame finds its dictionary.
//!
//! The table lets a frame refer to its dictionary with one byte instead of a pointer, and lets any code that
//! holds a frame decompress it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::encoder::{Encoder, Index};
use crate::window::Window;

/// For each ID, the dictionary's window, or `None` if the ID is free. A dictionary is used by one thread, so the locks
/// are not contended.
static WINDOWS: [Mutex<Option<Window>>; 256] = [const { Mutex::new(None) }; 256];

/// Identifies a dictionary among those that currently exist in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DictionaryId(pub(crate) u8);

impl DictionaryId {
    /// Calls `read` with the decompressed block, or with `None` if it is invalid.
    #[inline]
    pub(crate) fn decompress<R>(self, block: &[u8], read: impl FnOnce(Option<&[u8]>) -> R) -> R {
        read(self.window().as_mut().and_then(|window| window.decompress(block)))
    }

    fn with_window<R>(self, action: impl FnOnce(&mut Window) -> R) -> R {
        action(self.window().as_mut().expect("a window exists for as long as its dictionary"))
    }

    fn window(self) -> MutexGuard<'static, Option<Window>> {
        WINDOWS[usize::from(self.0)].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Bytes that compressed values can refer to. The owner must keep a dictionary for as long as its frames
/// are read, because dropping it frees its ID for another dictionary.
pub struct Dictionary {
    id: DictionaryId,
    index: Index,
    content_bytes: usize,
}

impl Dictionary {
    /// The heap memory that a dictionary uses.
    pub const MEMORY_BYTES: usize = Window::MEMORY_BYTES + Index::MEMORY_BYTES;

    /// Returns a dictionary with a result of [`select_content`](crate::select_content), or `None` if all IDs are in use.
    /// With empty content, a value can refer only to itself. Other content helps only after [`index_step`](Self::index_step).
    pub fn new(content: &[u8]) -> Option<Self> {
        let (id, mut slot) = (0..=u8::MAX)
            .map(|id| (DictionaryId(id), DictionaryId(id).window()))
            .find(|(_, slot)| slot.is_none())?;
        *slot = Some(Window::new(content));
        Some(Self { id, index: Index::new(), content_bytes: content.len() })
    }

    /// Indexes a part of the dictionary, which takes about 0.2 ms. Returns false once nothing was left to index.
    pub fn index_step(&mut self) -> bool {
        self.id.with_window(|window| self.index.fill_next_table(window, self.content_bytes))
    }

    pub fn id(&self) -> DictionaryId {
        self.id
    }

    /// Whether the dictionary has no content.
    pub fn is_empty(&self) -> bool {
        self.content_bytes == 0
    }

    /// Compresses `value` into one block and returns its length, or `None` if it does not fit into `target`.
    pub(crate) fn compress(&self, encoder: &mut Encoder, value: &[u8], target: &mut [u8]) -> Option<usize> {
        self.id.with_window(|window| encoder.compress(window, &self.index, value, target))
    }
}

impl Drop for Dictionary {
    fn drop(&mut self) {
        *self.id.window() = None;
    }
}
