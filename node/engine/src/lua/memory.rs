//! The memory of scripts: counted, and limited.

use std::alloc::{Layout, alloc, dealloc, realloc};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr;

use super::context::Context;
use crate::memory::chunk_bytes;

/// Lua's values need no more than this.
const ALIGN_BYTES: usize = 16;

/// How much memory a state of Lua's uses, and may use.
#[derive(Debug)]
pub struct Memory {
    used_bytes: Cell<usize>,
    limit_bytes: Cell<usize>,
    /// While a function of ours runs, it gets what it asks for: Lua would leave the function by a jump otherwise, and
    /// nothing would be dropped. What is too much is noticed when it returns.
    is_unlimited: Cell<bool>,
}

impl Memory {
    /// No memory yet; a state that begins is given what it needs.
    pub fn new(limit_bytes: usize) -> Self {
        Self { used_bytes: Cell::new(0), limit_bytes: Cell::new(limit_bytes), is_unlimited: Cell::new(true) }
    }

    /// Bytes in use, with the allocator's overhead.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    /// Change the limit.
    pub fn set_limit(&self, bytes: usize) {
        self.limit_bytes.set(bytes);
    }

    /// Whether more is in use than may be.
    #[inline]
    pub fn is_exceeded(&self) -> bool {
        self.used_bytes.get() > self.limit_bytes.get()
    }

    /// Refuse nothing, or what is too much; what was the case before.
    #[inline]
    pub fn set_unlimited(&self, is_unlimited: bool) -> bool {
        self.is_unlimited.replace(is_unlimited)
    }

    #[inline]
    fn allows(&self, more_bytes: usize) -> bool {
        self.is_unlimited.get()
            || self
                .used_bytes
                .get()
                .checked_add(more_bytes)
                .is_some_and(|bytes| bytes <= self.limit_bytes.get())
    }
}

/// Lua's only way to memory.
///
/// # Safety
/// `context` is the [`Context`] of the state, `block` a block of `old_bytes` from here, or null.
pub unsafe extern "C" fn allocate(
    context: *mut c_void,
    block: *mut c_void,
    old_bytes: usize,
    new_bytes: usize,
) -> *mut c_void {
    // SAFETY: the context outlives the state, which was given this pointer together with this function.
    let memory = unsafe { &(*context.cast::<Context>()).memory };
    let old_bytes = if block.is_null() { 0 } else { old_bytes };
    if new_bytes > old_bytes && !memory.allows(new_bytes - old_bytes) {
        return ptr::null_mut();
    }
    let Ok(new_layout) = Layout::from_size_align(new_bytes, ALIGN_BYTES) else { return ptr::null_mut() };
    // SAFETY: `block` was allocated here with `old_bytes` and the same alignment, or is null; a size of zero is never
    // allocated.
    let new_block = unsafe {
        let old_layout = Layout::from_size_align_unchecked(old_bytes, ALIGN_BYTES);
        match (old_bytes, new_bytes) {
            (0, 0) => ptr::null_mut(),
            (0, _) => alloc(new_layout),
            (_, 0) => {
                dealloc(block.cast(), old_layout);
                ptr::null_mut()
            }
            _ => realloc(block.cast(), old_layout, new_bytes),
        }
    };
    if new_block.is_null() && new_bytes > 0 {
        return ptr::null_mut();
    }
    let occupied = |bytes| if bytes == 0 { 0 } else { chunk_bytes(bytes) };
    memory.used_bytes.set(memory.used_bytes.get() - occupied(old_bytes) + occupied(new_bytes));
    new_block.cast()
}
