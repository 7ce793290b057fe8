//! The exact distance between two rows.

use crate::kernels::{Kernels, scalar};
use crate::vector::split_row;
use crate::{ElementType, Metric, VectorParams};

/// A 32-bit sum below this magnitude may have lost terms to underflow.
const RELIABLE_SUM_MIN: f64 = 1e-30;
/// An upper bound of the rounding error in the cosine distance of a vector to itself.
const COSINE_ERROR_MAX: f64 = 1e-3;

/// A metric with the kernels for an element type. Distances are always finite.
#[derive(Clone, Copy)]
pub(crate) struct Distance {
    pub metric: Metric,
    pub element_type: ElementType,
    kernels: Kernels,
}

impl Distance {
    pub(crate) fn new(params: &VectorParams) -> Self {
        let VectorParams { metric, element_type, .. } = *params;
        Self { metric, element_type, kernels: Kernels::fastest(element_type) }
    }

    #[inline]
    pub(crate) fn between(&self, a_row: &[u8], b_row: &[u8]) -> f64 {
        match self.metric {
            Metric::L2 => self.squared_l2(a_row, b_row),
            Metric::InnerProduct => 1.0 - self.dot(a_row, b_row),
            Metric::Cosine => {
                let scale = split_row(a_row).1 * split_row(b_row).1;
                let distance = (1.0 - self.dot(a_row, b_row) * scale).clamp(0.0, 2.0);
                if (distance < COSINE_ERROR_MAX || scale == 0.0) && a_row == b_row { 0.0 } else { distance }
            }
        }
    }

    /// The squared Euclidean distance after mapping each vector `x` to `x / |x|^2`.
    pub(crate) fn inverted_l2(&self, a_row: &[u8], b_row: &[u8]) -> f64 {
        let squared_l2 = self.squared_l2(a_row, b_row);
        let scale = split_row(a_row).1 * split_row(b_row).1;
        // The mapping takes a zero vector to infinity.
        if scale == 0.0 && squared_l2 > 0.0 { f64::MAX } else { (squared_l2 * scale * scale).min(f64::MAX) }
    }

    #[inline]
    fn squared_l2(&self, a_row: &[u8], b_row: &[u8]) -> f64 {
        let (a, b) = (split_row(a_row).0, split_row(b_row).0);
        let sum = self.kernels.squared_l2(a, b);
        if sum.is_finite() && (sum > RELIABLE_SUM_MIN || a == b) {
            sum
        } else {
            scalar::squared_l2(self.element_type, a, b)
        }
    }

    #[inline]
    fn dot(&self, a_row: &[u8], b_row: &[u8]) -> f64 {
        let ((a, a_inverse_norm), (b, b_inverse_norm)) = (split_row(a_row), split_row(b_row));
        let sum = self.kernels.dot(a, b);
        if sum.is_finite() && a_inverse_norm * b_inverse_norm < 1.0 / RELIABLE_SUM_MIN {
            sum
        } else {
            scalar::dot(self.element_type, a, b)
        }
    }
}
