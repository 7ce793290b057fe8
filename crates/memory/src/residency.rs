//! The state that the heap and the slabs share to bound the resident memory of the process.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The limit of the cached pages while there is memory to spare. It holds the largest heap block.
pub const CACHE_BYTES_DEFAULT: u64 = 32 << 20;

static CACHE_LIMIT_BYTES: AtomicUsize = AtomicUsize::new(CACHE_BYTES_DEFAULT as usize);
static GROWN_BYTES: AtomicU64 = AtomicU64::new(0);

/// Sets how much free memory the heap keeps resident for reuse. Each set of slabs keeps up to an eighth of it, and
/// so does the heap while the slabs grow.
pub fn set_cache_limit(bytes: u64) {
    CACHE_LIMIT_BYTES.store(bytes as usize, Ordering::Relaxed);
}

/// Returns the total memory that allocations have made resident. Releasing memory does not reduce it.
#[inline]
pub fn grown_bytes() -> u64 {
    GROWN_BYTES.load(Ordering::Relaxed)
}

pub(crate) fn cache_limit_bytes() -> usize {
    CACHE_LIMIT_BYTES.load(Ordering::Relaxed)
}

pub(crate) fn slab_cache_limit_bytes() -> usize {
    cache_limit_bytes() / 8
}

pub(crate) fn record_growth(bytes: usize) {
    GROWN_BYTES.fetch_add(bytes as u64, Ordering::Relaxed);
}
