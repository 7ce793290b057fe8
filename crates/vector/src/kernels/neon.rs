//! Kernels for little-endian AArch64 CPUs.

use std::arch::aarch64::*;

use super::Kernels;
use super::simd::simd_kernels;
use crate::ElementType;

pub(super) fn kernels(element_type: ElementType) -> Option<Kernels> {
    if !std::arch::is_aarch64_feature_detected!("neon") {
        return None;
    }
    // All loads are of bytes, because the blobs are not aligned for their elements.
    Some(match element_type {
        ElementType::Float16 => {
            simd_kernels!("neon", Float16, floats, 8, |at| vcvt_f32_f16(vreinterpret_f16_u8(vld1_u8(at))))
        }
        ElementType::BFloat16 => simd_kernels!("neon", BFloat16, floats, 8, |at| {
            vreinterpretq_f32_u32(vshll_n_u16::<16>(vreinterpret_u16_u8(vld1_u8(at))))
        }),
        ElementType::Float32 => {
            simd_kernels!("neon", Float32, floats, 16, |at| vreinterpretq_f32_u8(vld1q_u8(at)))
        }
        ElementType::Float64 => {
            simd_kernels!("neon", Float64, doubles, 16, |at| vreinterpretq_f64_u8(vld1q_u8(at)))
        }
        ElementType::Int8 => simd_kernels!("neon", Int8, integers, 8, |at| vmovl_s8(vld1_s8(at.cast()))),
        ElementType::Uint8 => {
            simd_kernels!("neon", Uint8, integers, 8, |at| vreinterpretq_s16_u16(vmovl_u8(vld1_u8(at))))
        }
    })
}

mod floats {
    use std::arch::aarch64::*;
    pub(super) use std::arch::aarch64::{vaddq_f32 as add, vaddvq_f32 as total, vsubq_f32 as sub};

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn zero() -> float32x4_t {
        vdupq_n_f32(0.0)
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn mul_add(x: float32x4_t, y: float32x4_t, sum: float32x4_t) -> float32x4_t {
        vfmaq_f32(sum, x, y)
    }
}

mod doubles {
    use std::arch::aarch64::*;
    pub(super) use std::arch::aarch64::{vaddq_f64 as add, vaddvq_f64 as total, vsubq_f64 as sub};

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn zero() -> float64x2_t {
        vdupq_n_f64(0.0)
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn mul_add(x: float64x2_t, y: float64x2_t, sum: float64x2_t) -> float64x2_t {
        vfmaq_f64(sum, x, y)
    }
}

/// 16-bit elements and 32-bit sums.
mod integers {
    use std::arch::aarch64::*;
    pub(super) use std::arch::aarch64::{vaddq_s32 as add, vaddvq_s32 as total, vsubq_s16 as sub};

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn zero() -> int32x4_t {
        vdupq_n_s32(0)
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn mul_add(x: int16x8_t, y: int16x8_t, sum: int32x4_t) -> int32x4_t {
        vmlal_high_s16(vmlal_s16(sum, vget_low_s16(x), vget_low_s16(y)), x, y)
    }
}
