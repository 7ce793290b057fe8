//! Kernels for x86-64 CPUs with AVX-512.

// The build script includes this module only if the compiler has these intrinsics.
#![allow(clippy::incompatible_msrv)]

use std::arch::x86_64::*;

use super::Kernels;
use super::simd::simd_kernels;
use crate::ElementType;

pub(super) fn kernels(element_type: ElementType) -> Option<Kernels> {
    if !(is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw")) {
        return None;
    }
    Some(match element_type {
        ElementType::Float16 => simd_kernels!("avx512f", Float16, floats, 32, |at| {
            _mm512_cvtph_ps(_mm256_loadu_si256(at.cast()))
        }),
        ElementType::BFloat16 => simd_kernels!("avx512f", BFloat16, floats, 32, |at| {
            _mm512_castsi512_ps(_mm512_slli_epi32::<16>(_mm512_cvtepu16_epi32(_mm256_loadu_si256(at.cast()))))
        }),
        ElementType::Float32 => {
            simd_kernels!("avx512f", Float32, floats, 64, |at| _mm512_loadu_ps(at.cast()))
        }
        ElementType::Float64 => {
            simd_kernels!("avx512f", Float64, doubles, 64, |at| _mm512_loadu_pd(at.cast()))
        }
        ElementType::Int8 => simd_kernels!("avx512bw", Int8, integers, 32, |at| {
            _mm512_cvtepi8_epi16(_mm256_loadu_si256(at.cast()))
        }),
        ElementType::Uint8 => simd_kernels!("avx512bw", Uint8, integers, 32, |at| {
            _mm512_cvtepu8_epi16(_mm256_loadu_si256(at.cast()))
        }),
    })
}

mod floats {
    pub(super) use std::arch::x86_64::{
        _mm512_add_ps as add, _mm512_fmadd_ps as mul_add, _mm512_reduce_add_ps as total,
        _mm512_setzero_ps as zero, _mm512_sub_ps as sub,
    };
}

mod doubles {
    pub(super) use std::arch::x86_64::{
        _mm512_add_pd as add, _mm512_fmadd_pd as mul_add, _mm512_reduce_add_pd as total,
        _mm512_setzero_pd as zero, _mm512_sub_pd as sub,
    };
}

/// 16-bit elements and 32-bit sums.
mod integers {
    use std::arch::x86_64::*;
    pub(super) use std::arch::x86_64::{
        _mm512_add_epi32 as add, _mm512_reduce_add_epi32 as total, _mm512_setzero_si512 as zero,
        _mm512_sub_epi16 as sub,
    };

    #[inline]
    #[target_feature(enable = "avx512bw")]
    pub(super) fn mul_add(x: __m512i, y: __m512i, sum: __m512i) -> __m512i {
        add(sum, _mm512_madd_epi16(x, y))
    }
}
