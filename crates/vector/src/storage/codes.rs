//! 8-bit copies of vectors (scalar quantization), from which a graph search estimates distances.
//!
//! A graph search mostly waits for memory, and a code has a quarter of the size of a `FLOAT32` vector.

use super::Rows;
use crate::distance::Distance;
use crate::kernels::Kernels;
use crate::vector::split_row;
use crate::{Algorithm, ElementType, Metric, VectorParams};

/// Shorter vectors span so few cache lines that codes gain nothing.
const DIMENSIONS_MIN: usize = 64;
/// An estimate is used only if the squared distance is this many times the squared quantization error.
const SIGNAL_TO_NOISE_MIN: f64 = 64.0;
const TRAILER_BYTES: usize = 3 * size_of::<f64>();

/// One code per position: the `INT8` elements, followed by a `Trailer`.
pub(super) struct Codes {
    pub rows: Rows<u8>,
    kernels: Kernels,
}

/// The inner product, the squared Euclidean distance and the squared norms of two quantized vectors.
pub(super) struct Estimate {
    pub dot: f64,
    pub squared_l2: f64,
    pub squared_norms: (f64, f64),
}

struct Trailer {
    /// The value of one quantization step.
    scale: f64,
    /// The squared norm of the quantized vector.
    squared_norm: f64,
    /// The squared distance from the quantized vector to the original.
    squared_error: f64,
}

impl Codes {
    /// Empty codes, or `None` if an index with these parameters would not benefit from them.
    pub(super) fn new(params: &VectorParams) -> Option<Self> {
        let is_useful = params.algorithm != Algorithm::Flat
            && params.element_type.size_bytes() >= 4
            && params.dimensions >= DIMENSIONS_MIN;
        is_useful.then(|| Self {
            rows: Rows::new(params.dimensions + TRAILER_BYTES),
            kernels: Kernels::fastest(ElementType::Int8),
        })
    }

    /// Quantize a row. For the cosine metric, the code represents the normalized vector.
    pub(super) fn encode(&self, distance: &Distance, row: &[u8]) -> Vec<u8> {
        let (elements, inverse_norm) = split_row(row);
        let values = distance.element_type.collect_values(elements);
        let step =
            (values.iter().fold(0.0, |max, value| value.abs().max(max)) / 127.0).max(f64::MIN_POSITIVE);
        let mut code = Vec::with_capacity(self.rows.width());
        let (inverse_step, mut error_in_steps) = (step.recip(), 0.0);
        code.extend(values.iter().map(|value| {
            let steps = value * inverse_step;
            let rounded = (steps + 0.5f64.copysign(steps)) as i8;
            error_in_steps += (steps - f64::from(rounded)).powi(2);
            rounded as u8
        }));
        let scale = if distance.metric == Metric::Cosine { step * inverse_norm } else { step };
        let squared_norm = self.kernels.dot(&code, &code) * scale * scale;
        // A zero vector has no direction, so its distances are never estimated.
        let squared_error = if inverse_norm == 0.0 { f64::INFINITY } else { error_in_steps * scale * scale };
        code.extend([scale, squared_norm, squared_error].map(f64::to_le_bytes).as_flattened());
        code
    }

    /// Compare two codes. Returns `None` if the vectors are too close to each other for 8 bits to resolve.
    #[inline]
    pub(super) fn estimate(&self, a_code: &[u8], b_code: &[u8]) -> Option<Estimate> {
        let ((a_elements, a), (b_elements, b)) = (split_code(a_code), split_code(b_code));
        let dot = self.kernels.dot(a_elements, b_elements) * (a.scale * b.scale);
        let squared_l2 = a.squared_norm + b.squared_norm - 2.0 * dot;
        // The second term covers the rounding error of the subtraction.
        let noise = a.squared_error + b.squared_error + a.squared_norm * f64::EPSILON;
        (squared_l2 > SIGNAL_TO_NOISE_MIN * noise).then_some(Estimate {
            dot,
            squared_l2,
            squared_norms: (a.squared_norm, b.squared_norm),
        })
    }
}

#[inline]
fn split_code(code: &[u8]) -> (&[u8], Trailer) {
    let (elements, trailer) = code.split_last_chunk::<TRAILER_BYTES>().expect("a code ends with its trailer");
    let field = |index: usize| f64::from_le_bytes(trailer.as_chunks().0[index]);
    (elements, Trailer { scale: field(0), squared_norm: field(1), squared_error: field(2) })
}
