//! Asking the processor for a cache line before it is needed.

/// Bytes of a cache line.
pub const LINE_BYTES: usize = 64;

/// Start to load the cache line at `address`. Any address will do, also one that is not mapped.
#[inline(always)]
pub fn prefetch(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: prefetching reads nothing that the program could see, and never faults.
    unsafe {
        use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}
