//! Validated vectors, from blobs and from numbers.

use crate::{ElementType, VectorError, VectorParams};

/// A vector with finite elements.
#[derive(Clone, Debug, PartialEq)]
pub struct Vector(pub(crate) Vec<f64>);

impl VectorParams {
    /// Read a vector from its little-endian elements.
    pub fn decode(&self, blob: &[u8]) -> Result<Vector, VectorError> {
        if blob.len() != self.blob_bytes() {
            return Err(VectorError::WrongBlobSize {
                actual_bytes: blob.len(),
                expected_bytes: self.blob_bytes(),
            });
        }
        let read = |b: &[u8]| match self.element_type {
            ElementType::Float16 => {
                let bits = u32::from(u16::from_le_bytes([b[0], b[1]]));
                f64::from(f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13)) * 2f64.powi(112)
            }
            ElementType::BFloat16 => f32::from_le_bytes([0, 0, b[0], b[1]]).into(),
            ElementType::Float32 => f32::from_le_bytes([b[0], b[1], b[2], b[3]]).into(),
            ElementType::Float64 => f64::from_le_bytes(std::array::from_fn(|i| b[i])),
            ElementType::Int8 => (b[0] as i8).into(),
            ElementType::Uint8 => b[0].into(),
        };
        self.convert(&blob.chunks(self.element_type.size_bytes()).map(read).collect::<Vec<_>>())
    }

    /// Build a vector from numbers, such as those of a JSON array.
    pub fn convert(&self, numbers: &[f64]) -> Result<Vector, VectorError> {
        if numbers.len() != self.dimensions {
            return Err(VectorError::WrongDimensions { actual: numbers.len(), expected: self.dimensions });
        }
        if numbers.iter().all(|x| x.is_finite()) {
            Ok(Vector(numbers.to_vec()))
        } else {
            Err(VectorError::NotFinite)
        }
    }
}
