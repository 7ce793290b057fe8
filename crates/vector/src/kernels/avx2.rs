//! Kernels for x86-64 CPUs with AVX2, FMA and F16C.

use std::arch::x86_64::*;

use super::Kernels;
use super::simd::simd_kernels;
use crate::ElementType;

pub(super) fn kernels(element_type: ElementType) -> Option<Kernels> {
    if !(is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("fma")
        && is_x86_feature_detected!("f16c"))
    {
        return None;
    }
    Some(match element_type {
        ElementType::Float16 => simd_kernels!("avx2,fma,f16c", Float16, floats, 16, |at| {
            _mm256_cvtph_ps(_mm_loadu_si128(at.cast()))
        }),
        ElementType::BFloat16 => simd_kernels!("avx2,fma", BFloat16, floats, 16, |at| {
            _mm256_castsi256_ps(_mm256_slli_epi32::<16>(_mm256_cvtepu16_epi32(_mm_loadu_si128(at.cast()))))
        }),
        ElementType::Float32 => {
            simd_kernels!("avx2,fma", Float32, floats, 32, |at| _mm256_loadu_ps(at.cast()))
        }
        ElementType::Float64 => {
            simd_kernels!("avx2,fma", Float64, doubles, 32, |at| _mm256_loadu_pd(at.cast()))
        }
        ElementType::Int8 => simd_kernels!("avx2", Int8, integers, 16, |at| {
            _mm256_cvtepi8_epi16(_mm_loadu_si128(at.cast()))
        }),
        ElementType::Uint8 => simd_kernels!("avx2", Uint8, integers, 16, |at| {
            _mm256_cvtepu8_epi16(_mm_loadu_si128(at.cast()))
        }),
    })
}

mod floats {
    use std::arch::x86_64::*;
    pub(super) use std::arch::x86_64::{
        _mm256_add_ps as add, _mm256_fmadd_ps as mul_add, _mm256_setzero_ps as zero, _mm256_sub_ps as sub,
    };

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn total(sums: __m256) -> f32 {
        let four = _mm_add_ps(_mm256_castps256_ps128(sums), _mm256_extractf128_ps::<1>(sums));
        let two = _mm_add_ps(four, _mm_movehl_ps(four, four));
        _mm_cvtss_f32(_mm_add_ss(two, _mm_movehdup_ps(two)))
    }
}

mod doubles {
    use std::arch::x86_64::*;
    pub(super) use std::arch::x86_64::{
        _mm256_add_pd as add, _mm256_fmadd_pd as mul_add, _mm256_setzero_pd as zero, _mm256_sub_pd as sub,
    };

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn total(sums: __m256d) -> f64 {
        let two = _mm_add_pd(_mm256_castpd256_pd128(sums), _mm256_extractf128_pd::<1>(sums));
        _mm_cvtsd_f64(_mm_add_sd(two, _mm_unpackhi_pd(two, two)))
    }
}

/// 16-bit elements and 32-bit sums.
mod integers {
    use std::arch::x86_64::*;
    pub(super) use std::arch::x86_64::{
        _mm256_add_epi32 as add, _mm256_setzero_si256 as zero, _mm256_sub_epi16 as sub,
    };

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn mul_add(x: __m256i, y: __m256i, sum: __m256i) -> __m256i {
        add(sum, _mm256_madd_epi16(x, y))
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn total(sums: __m256i) -> i32 {
        let four = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums));
        let two = _mm_add_epi32(four, _mm_unpackhi_epi64(four, four));
        _mm_cvtsi128_si32(two) + _mm_extract_epi32::<1>(two)
    }
}
