//! The vectors of a set, and the cosine distances between them, which range from 0 to 2.
//!
//! Two distances exist. The *reported* distance is the one that Redis computes. The *linking* distance is the
//! same on every CPU and exactly 0 for equal vectors.

use super::quantization::{Embedding, Quantization, STEPS, floats, quantize};
use super::signature::{SIGNATURE_DIMENSIONS_MIN, Signature};
use crate::ElementType;
use crate::hnsw::{Distances, Space};
use crate::kernels::Kernels;
use crate::storage::Rows;

/// Shorter float vectors span so few cache lines that 8-bit copies gain nothing.
const CODE_DIMENSIONS_MIN: usize = 64;
/// An 8-bit copy is used only if the squared distance is this many times the squared quantization error.
const SIGNAL_TO_NOISE_MIN: f64 = 64.0;
/// An upper bound of the rounding error in the distance of a vector to itself.
const COSINE_ERROR_MAX: f64 = 1e-3;
/// An 8-bit row ends with its range and the inverse of its integer components' length.
const TRAILER_BYTES: usize = 2 * size_of::<f32>();
const LOOKAHEAD_ROWS: usize = 4;

#[derive(Clone)]
pub(super) struct Vectors {
    quantization: Quantization,
    dimensions: usize,
    rows: Rows<u8>,
    /// 8-bit rows for float vectors, from which a graph search estimates distances.
    codes: Option<Rows<u8>>,
    signatures: Option<Rows<Signature>>,
    norms: Rows<f32>,
    float_kernels: Kernels,
    integer_kernels: Kernels,
}

/// A vector in the form in which [`Vectors`] stores it.
pub(super) struct Encoded {
    row: Vec<u8>,
    code: Option<Vec<u8>>,
    signature: Option<Signature>,
}

/// The distances from one vector to the stored vectors: linking distances or reported ones.
#[derive(Clone, Copy)]
pub(super) struct Probe<'a, const IS_LINKING: bool> {
    vectors: &'a Vectors,
    row: &'a [u8],
    /// Present if distances may be estimated.
    code: Option<&'a [u8]>,
    signature: Option<&'a Signature>,
}

impl Vectors {
    pub(super) fn new(quantization: Quantization, dimensions: usize) -> Self {
        let trailer_bytes = if quantization == Quantization::Int8 { TRAILER_BYTES } else { 0 };
        let has_codes = quantization == Quantization::Float32 && dimensions >= CODE_DIMENSIONS_MIN;
        let has_signatures = quantization != Quantization::Binary && dimensions >= SIGNATURE_DIMENSIONS_MIN;
        Self {
            quantization,
            dimensions,
            rows: Rows::new(quantization.size_bytes(dimensions) + trailer_bytes),
            codes: has_codes.then(|| Rows::new(dimensions + TRAILER_BYTES)),
            signatures: has_signatures.then(|| Rows::new(1)),
            norms: Rows::new(1),
            float_kernels: Kernels::fastest(ElementType::Float32),
            integer_kernels: Kernels::fastest(ElementType::Int8),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.rows.memory_bytes()
            + self.codes.as_ref().map_or(0, Rows::memory_bytes)
            + self.signatures.as_ref().map_or(0, Rows::memory_bytes)
            + self.norms.memory_bytes()
    }

    pub(super) fn embedding(&self, position: u32) -> Embedding<'_> {
        let (row, norm) = (self.rows.get(position), self.norms.get(position)[0]);
        if self.quantization != Quantization::Int8 {
            return Embedding { bytes: row, norm, range: 0.0 };
        }
        let (bytes, range, _) = split_code(row);
        Embedding { bytes, norm, range }
    }

    pub(super) fn encode(&self, embedding: Embedding<'_>) -> Encoded {
        let mut row = Vec::with_capacity(self.rows.width());
        row.extend(embedding.bytes);
        if self.quantization == Quantization::Int8 {
            self.append_trailer(&mut row, embedding.range);
        }
        let code = self.codes.as_ref().map(|codes| {
            let mut code = Vec::with_capacity(codes.width());
            let range = quantize(&floats(&row).collect::<Vec<_>>(), &mut code);
            self.append_trailer(&mut code, range);
            code
        });
        let signature =
            self.signatures.as_ref().map(|_| Signature::new(split_code(code.as_ref().unwrap_or(&row)).0));
        Encoded { row, code, signature }
    }

    pub(super) fn push(&mut self, embedding: Embedding<'_>) {
        let Encoded { row, code, signature } = self.encode(embedding);
        self.rows.push().copy_from_slice(&row);
        self.norms.push()[0] = embedding.norm;
        if let (Some(codes), Some(code)) = (&mut self.codes, code) {
            codes.push().copy_from_slice(&code);
        }
        if let (Some(signatures), Some(signature)) = (&mut self.signatures, signature) {
            signatures.push()[0] = signature;
        }
    }

    pub(super) fn swap_remove(&mut self, position: u32) {
        self.rows.swap_remove(position);
        self.norms.swap_remove(position);
        self.codes.iter_mut().for_each(|codes| codes.swap_remove(position));
        self.signatures.iter_mut().for_each(|signatures| signatures.swap_remove(position));
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.rows.truncate(len);
        self.norms.truncate(len);
        self.codes.iter_mut().for_each(|codes| codes.truncate(len));
        self.signatures.iter_mut().for_each(|signatures| signatures.truncate(len));
    }

    /// The reported distances from a stored vector.
    pub(super) fn stored_probe(&self, position: u32) -> Probe<'_, false> {
        Probe { vectors: self, row: self.rows.get(position), code: None, signature: None }
    }

    /// The reported distances from `query`.
    pub(super) fn exact_probe<'a>(&'a self, query: &'a Encoded) -> Probe<'a, false> {
        Probe { vectors: self, row: &query.row, code: None, signature: query.signature.as_ref() }
    }

    /// Estimates of the reported distances from `query`, if they are cheaper than the exact ones.
    pub(super) fn estimating_probe<'a>(&'a self, query: &'a Encoded) -> Option<Probe<'a, false>> {
        Some(Probe { code: Some(query.code.as_ref()?), ..self.exact_probe(query) })
    }

    fn append_trailer(&self, code: &mut Vec<u8>, range: f32) {
        let squared_length = self.integer_kernels.dot(code, code);
        let inverse_length = if squared_length == 0.0 { 0.0 } else { squared_length.sqrt().recip() as f32 };
        code.extend([range, inverse_length].map(f32::to_le_bytes).as_flattened());
    }

    /// The cosine distance of two 8-bit rows, and the sum of their squared ranges.
    #[inline]
    fn code_distance(&self, a_code: &[u8], b_code: &[u8]) -> (f64, f32) {
        let ((a, a_range, a_inverse), (b, b_range, b_inverse)) = (split_code(a_code), split_code(b_code));
        let distance = 1.0 - self.integer_kernels.dot(a, b) * f64::from(a_inverse * b_inverse);
        let is_equal = (distance < COSINE_ERROR_MAX || a_inverse == 0.0) && a == b;
        (if is_equal { 0.0 } else { distance.max(0.0) }, a_range * a_range + b_range * b_range)
    }

    #[inline]
    fn reported_distance(&self, a: &[u8], b: &[u8]) -> f64 {
        let distance = match self.quantization {
            Quantization::Float32 => 1.0 - self.float_kernels.dot(a, b) as f32,
            Quantization::Int8 => {
                let ((a, a_range, _), (b, b_range, _)) = (split_code(a), split_code(b));
                1.0 - self.integer_kernels.dot(a, b) as f32 * ((a_range / STEPS) * (b_range / STEPS))
            }
            Quantization::Binary => {
                let words = a.as_chunks().0.iter().zip(b.as_chunks().0);
                let differences = words.map(|(a, b)| u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b));
                (2 * differences.map(u64::count_ones).sum::<u32>()) as f32 / self.dimensions as f32
            }
        };
        clamp(distance)
    }

    #[inline]
    fn linking_distance(&self, a: &[u8], b: &[u8]) -> f64 {
        match self.quantization {
            Quantization::Float32 => match clamp(1.0 - portable_sum(a, b, |x, y| x * y)) {
                // The subtraction from 1 cannot resolve small distances.
                ..COSINE_ERROR_MAX => clamp(portable_sum(a, b, |x, y| (x - y) * (x - y)) / 2.0),
                1.0 if a == b => 0.0,
                distance => distance,
            },
            Quantization::Int8 => self.code_distance(a, b).0,
            Quantization::Binary => self.reported_distance(a, b),
        }
    }
}

impl Space for Vectors {
    fn len(&self) -> usize {
        self.rows.len()
    }

    #[inline]
    fn linking_probe(&self, position: u32) -> impl Distances {
        let code = self.codes.as_ref().map(|codes| codes.get(position));
        let signature = self.signatures.as_ref().map(|signatures| &signatures.get(position)[0]);
        Probe::<true> { vectors: self, row: self.rows.get(position), code, signature }
    }
}

impl<const IS_LINKING: bool> Distances for Probe<'_, IS_LINKING> {
    #[inline]
    fn distance(&self, position: u32) -> f64 {
        let vectors = self.vectors;
        if let (Some(code), Some(codes)) = (self.code, &vectors.codes) {
            let (estimate, squared_ranges) = vectors.code_distance(code, codes.get(position));
            // Rounding to a step adds a variance of a twelfth of the squared step to each component.
            let squared_error = squared_ranges * vectors.dimensions as f32 * (1.0 / (12.0 * STEPS * STEPS));
            if 2.0 * estimate > SIGNAL_TO_NOISE_MIN * f64::from(squared_error) {
                return estimate;
            }
        }
        let other = vectors.rows.get(position);
        if IS_LINKING {
            vectors.linking_distance(self.row, other)
        } else {
            vectors.reported_distance(self.row, other)
        }
    }

    #[inline]
    fn discard_distant(&self, positions: &mut Vec<u32>, bound: f64) {
        if let (Some(signature), Some(signatures)) = (self.signature, &self.vectors.signatures) {
            signature.discard_distant(signatures, positions, bound);
        }
    }

    #[inline]
    fn for_each_distance(&self, positions: &[u32], mut visit: impl FnMut(u32, f64)) {
        let rows = self.code.and(self.vectors.codes.as_ref()).unwrap_or(&self.vectors.rows);
        rows.for_each_prefetched(positions, LOOKAHEAD_ROWS, |position| {
            visit(position, self.distance(position))
        });
    }
}

/// The components of an 8-bit row, its range, and the inverse of the components' length.
#[inline]
fn split_code(code: &[u8]) -> (&[u8], f32, f32) {
    let (bytes, trailer) = code.split_last_chunk::<TRAILER_BYTES>().expect("a row ends with its trailer");
    let field = |index: usize| f32::from_le_bytes(trailer.as_chunks().0[index]);
    (bytes, field(0), field(1))
}

/// Limit a distance to its range. A vector with NaN counts as orthogonal to all vectors.
#[inline]
fn clamp(distance: f32) -> f64 {
    if distance.is_nan() { 1.0 } else { f64::from(distance.clamp(0.0, 2.0)) }
}

/// Sum `term` over two float rows in a fixed order. The SIMD kernels round differently on different CPUs.
#[inline]
fn portable_sum(a: &[u8], b: &[u8], term: impl Fn(f32, f32) -> f32) -> f32 {
    const LANES: usize = 8;
    let ((a_blocks, a_tail), (b_blocks, b_tail)) =
        (a.as_chunks::<{ 4 * LANES }>(), b.as_chunks::<{ 4 * LANES }>());
    let mut sums = [0.0; LANES];
    for (a, b) in a_blocks.iter().zip(b_blocks) {
        sums.iter_mut().zip(floats(a).zip(floats(b))).for_each(|(sum, (x, y))| *sum += term(x, y));
    }
    sums.into_iter().chain(floats(a_tail).zip(floats(b_tail)).map(|(x, y)| term(x, y))).sum()
}
