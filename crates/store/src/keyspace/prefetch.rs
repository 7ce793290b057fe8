//! Software prefetching of cache lines.

/// Size of a CPU cache line.
pub const CACHE_LINE_BYTES: usize = 64;

/// Prefetches the cache line at `address`. Any address is allowed, even an unmapped one.
#[inline(always)]
pub fn prefetch(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch is only a hint. It has no observable effect and never faults, whatever the address.
    unsafe {
        use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}
