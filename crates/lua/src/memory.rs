//! The Lua allocator, which tracks and limits the memory of scripts.
//!
//! Allocations never fail inside a Rust function, because Lua would leave it with `longjmp`. A script that
//! exceeds its limit is aborted when the function returns.

use std::alloc::{Layout, alloc, dealloc, realloc};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr;

use pycluster_memory::chunk_bytes;

use super::context::Context;

/// Sufficient alignment for any Lua value.
const ALIGN_BYTES: usize = 16;

/// The memory usage and limit of a Lua state.
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    used_bytes: Cell<usize>,
    limit_bytes: Cell<usize>,
    /// Disables the limit while Rust code runs. On allocation failure, Lua would jump out of the Rust frame
    /// without running destructors. The limit is checked when the native function returns.
    is_unlimited: Cell<bool>,
}

impl MemoryAccount {
    /// Creates an empty account. The limit starts disabled, so that the state can be initialised.
    pub(crate) fn new(limit_bytes: usize) -> Self {
        Self { used_bytes: Cell::new(0), limit_bytes: Cell::new(limit_bytes), is_unlimited: Cell::new(true) }
    }

    /// Returns the bytes in use, including allocator overhead.
    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit_bytes.set(bytes);
    }

    /// Returns true if the usage exceeds the limit.
    #[inline]
    pub(crate) fn is_exceeded(&self) -> bool {
        self.used_bytes.get() > self.limit_bytes.get()
    }

    /// Disables or enables the limit. Returns the previous setting.
    #[inline]
    pub(crate) fn set_unlimited(&self, is_unlimited: bool) -> bool {
        self.is_unlimited.replace(is_unlimited)
    }

    #[inline]
    fn can_allocate(&self, more_bytes: usize) -> bool {
        self.is_unlimited.get()
            || self
                .used_bytes
                .get()
                .checked_add(more_bytes)
                .is_some_and(|bytes| bytes <= self.limit_bytes.get())
    }
}

/// The `lua_Alloc` callback, through which Lua makes all allocations.
///
/// # Safety
/// `context` must point to the state's [`Context`]. `block` must be null or a block of `old_bytes` bytes
/// returned by this function.
pub(crate) unsafe extern "C" fn allocate(
    context: *mut c_void,
    block: *mut c_void,
    old_bytes: usize,
    new_bytes: usize,
) -> *mut c_void {
    // SAFETY: `context` is the pointer that was passed to `lua_newstate` with this function, and the
    // `Context` outlives the state.
    let memory = unsafe { &(*context.cast::<Context>()).memory };
    let old_bytes = if block.is_null() { 0 } else { old_bytes };
    if new_bytes > old_bytes && !memory.can_allocate(new_bytes - old_bytes) {
        return ptr::null_mut();
    }
    let Ok(new_layout) = Layout::from_size_align(new_bytes, ALIGN_BYTES) else { return ptr::null_mut() };
    // SAFETY: `block` is null or was allocated here with size `old_bytes` and the same alignment, so
    // `old_layout` is valid and matches it. The match never allocates zero bytes.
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
