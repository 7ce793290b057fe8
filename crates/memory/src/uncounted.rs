//! A fixed-size buffer that does not count towards `maxmemory`.

use std::alloc::{GlobalAlloc, Layout, System, handle_alloc_error};
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

/// A zeroed buffer outside the memory accounting, for diagnostics whose allocation must not evict keys.
#[derive(Debug)]
pub struct UncountedBytes {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: the buffer is owned exclusively, like that of a `Box<[u8]>`.
unsafe impl Send for UncountedBytes {}

impl UncountedBytes {
    /// Allocates `len` zero bytes.
    ///
    /// # Panics
    /// If `len` is 0 or exceeds `isize::MAX`.
    pub fn zeroed(len: usize) -> Self {
        assert!(len > 0, "the buffer must not be empty");
        let layout = Layout::array::<u8>(len).expect("the length fits an isize");
        // SAFETY: the layout's size is not zero.
        let start = NonNull::new(unsafe { System.alloc_zeroed(layout) });
        Self { start: start.unwrap_or_else(|| handle_alloc_error(layout)), layout }
    }
}

impl Deref for UncountedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: `start` points to `layout.size()` initialised bytes, which live as long as `self`.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.layout.size()) }
    }
}

impl DerefMut for UncountedBytes {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`, and `&mut self` makes the access exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.layout.size()) }
    }
}

impl Drop for UncountedBytes {
    fn drop(&mut self) {
        // SAFETY: `zeroed` allocated `start` from `System` with this layout.
        unsafe { System.dealloc(self.start.as_ptr(), self.layout) };
    }
}
