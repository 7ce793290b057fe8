//! Inner products and squared Euclidean distances of blobs, with the instruction set selected at run time.
//!
//! The SIMD kernels need unsafe code, because the compiler may neither reorder a floating-point sum nor use
//! instructions beyond the target's baseline.

pub(crate) mod scalar;

use crate::ElementType;

/// The kernels of one instruction set, if this CPU supports it.
type InstructionSet = fn(ElementType) -> Option<Kernels>;

cfg_select! {
    target_arch = "x86_64" => {
        mod avx2;
        mod avx512;
        mod simd;
        const INSTRUCTION_SETS: &[InstructionSet] = &[avx512::kernels, avx2::kernels];
    }
    all(target_arch = "aarch64", target_endian = "little") => {
        mod neon;
        mod simd;
        const INSTRUCTION_SETS: &[InstructionSet] = &[neon::kernels];
    }
    _ => {
        const INSTRUCTION_SETS: &[InstructionSet] = &[];
    }
}

const CACHE_LINE_BYTES: usize = 64;
/// The hardware prefetcher takes over in longer rows.
const PREFETCH_BYTES_MAX: usize = 2_048;

/// A sum over two blobs. The caller must have checked that the CPU supports the function's instructions.
type Kernel = unsafe fn(&[u8], &[u8]) -> f64;

/// The kernels for one element type. A value exists only if the CPU supports its instructions.
///
/// Types narrower than `FLOAT64` are summed in 32 bits, so a sum of extreme floats can overflow.
#[derive(Clone, Copy)]
pub(crate) struct Kernels {
    dot: Kernel,
    squared_l2: Kernel,
}

impl Kernels {
    /// The fastest kernels that this CPU supports.
    pub(crate) fn fastest(element_type: ElementType) -> Self {
        Self::supported(element_type).next().unwrap_or_else(|| scalar::kernels(element_type))
    }

    /// All SIMD kernels that this CPU supports, the fastest first.
    pub(crate) fn supported(element_type: ElementType) -> impl Iterator<Item = Self> {
        INSTRUCTION_SETS.iter().filter_map(move |kernels| kernels(element_type))
    }

    #[inline]
    pub(crate) fn dot(&self, a: &[u8], b: &[u8]) -> f64 {
        // SAFETY: each `kernels` function returns only kernels whose CPU features it has detected.
        unsafe { (self.dot)(a, b) }
    }

    #[inline]
    pub(crate) fn squared_l2(&self, a: &[u8], b: &[u8]) -> f64 {
        // SAFETY: each `kernels` function returns only kernels whose CPU features it has detected.
        unsafe { (self.squared_l2)(a, b) }
    }
}

/// Start loading `row` into the CPU's cache, so that the cache misses of several rows overlap.
#[inline]
pub fn prefetch<T>(row: &[T]) {
    let start = row.as_ptr().cast::<u8>();
    let misalignment = start.addr() % CACHE_LINE_BYTES;
    let line_count = (misalignment + size_of_val(row).min(PREFETCH_BYTES_MAX)).div_ceil(CACHE_LINE_BYTES);
    for line in 0..line_count {
        prefetch_line(start.wrapping_add(line * CACHE_LINE_BYTES));
    }
}

#[inline(always)]
fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: SSE is part of x86-64, and a prefetch never faults, whatever the address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T1 }>(address.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: `prfm` is part of AArch64, changes no register or memory, and never faults.
    unsafe {
        std::arch::asm!("prfm pldl2keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
    let _ = address;
}
