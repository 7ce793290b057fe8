//! Keeps the system allocator from returning the memory of large values to the kernel after every request.

use std::hint::black_box;
use std::sync::Once;

/// glibc reuses blocks below this size, and retains twice as much free memory.
const REUSED_BLOCK_BYTES: usize = 8 << 20;

/// Prepares the heap for a stream of large values. Otherwise, page faults take a quarter of their CPU time.
///
/// Freeing a mapped block raises glibc's dynamic thresholds (see `mallopt(3)`). Setting them directly would stop them
/// from adapting to even larger values.
pub fn retain_large_blocks() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| drop(black_box(Vec::<u8>::with_capacity(REUSED_BLOCK_BYTES))));
}
