//! Portable kernels that sum in `f64`: for CPUs without SIMD, for extreme values, and for the last elements.

use super::Kernels;
use crate::ElementType;

pub(crate) fn kernels(element_type: ElementType) -> Kernels {
    macro_rules! specialized {
        ($($variant:ident),*) => {
            match element_type {
                $(ElementType::$variant => Kernels {
                    dot: |a, b| dot(ElementType::$variant, a, b),
                    squared_l2: |a, b| squared_l2(ElementType::$variant, a, b),
                },)*
            }
        };
    }
    specialized!(Float16, BFloat16, Float32, Float64, Int8, Uint8)
}

#[inline(always)]
pub(crate) fn dot(element_type: ElementType, a: &[u8], b: &[u8]) -> f64 {
    element_type.values(a).zip(element_type.values(b)).map(|(x, y)| x * y).sum()
}

#[inline(always)]
pub(crate) fn squared_l2(element_type: ElementType, a: &[u8], b: &[u8]) -> f64 {
    element_type.values(a).zip(element_type.values(b)).map(|(x, y)| (x - y) * (x - y)).sum()
}
